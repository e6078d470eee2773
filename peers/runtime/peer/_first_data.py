"""Refuses the first stored data of a mesh without any disk, where it would end with the peers.

Only `gossamer run` does so, if its operator has said nothing about a data directory.

- Stored data is a key that does not expire, or a permanent instance.
- What steers traffic is exempt, since nobody may be kept from that: the peers' own keys, which hold
  drains, rules and Nacos' edits, and the registrations of other registries' clients.
- Once the mesh has had such data or a disk, a refusal would save nothing, so there is none.
  That outlasts the data: a script may delete all of it, in order to write it again.
- Nor is there one before the join, or while a seed is missing: that may be the peer with the disk.
"""

from collections.abc import Iterable, Mapping

from gossamer.gossip import Gossip
from gossamer.peers.model import ALL_NAMESPACES, OWN_SOURCES, Conflict, Instance, Registration
from gossamer.peers.state.assembly import PeerState
from gossamer.peers.state.records import member_has_disk

_STEERING_KEYS = ("gossamer/", "nacos-protect/")
_REFUSAL = (
    "no peer of this mesh has a disk, so its keys and permanent instances would end with its"
    " peers: start one with --data-dir DIR, or this one with --data-dir off to keep them in memory"
)


class FirstData:
    """Checks the writes at one peer; each check raises `Conflict`."""

    def __init__(self, gossip: Gossip, state: PeerState, *, needs_disk: bool) -> None:
        self._gossip = gossip
        self._state = state
        self._needs_disk = needs_disk
        if needs_disk:
            self._key_changes = state.kv.subscribe("", self._note_key)

    def _note_key(self, key: str) -> None:
        if key.startswith(_STEERING_KEYS):
            return
        value = self._state.kv.get(key)
        if value is not None and value.expires_at is None and value.instance is None:
            self._needs_disk = False
            self._key_changes.close()

    def note_deregistered(self, instance: Instance) -> None:
        """Note an instance that has ended here; following all changes would slow registrations."""
        if _is_stored(instance):
            self._needs_disk = False

    def check_keys(self, keys: Iterable[str], fields: Mapping[str, object]) -> None:
        """Check a write of values with these arguments."""
        if not self._needs_disk or fields.get("ttl") or fields.get("instance"):
            return
        if not all(str(key).startswith(_STEERING_KEYS) for key in keys):
            self.check()

    def check_registration(self, wanted: Registration) -> None:
        """Check a registration; an edit may steer traffic, and a source registers again."""
        if _is_stored(wanted) and not (wanted.is_change or wanted.source in OWN_SOURCES):
            self.check()

    def check(self) -> None:
        """Check a write of stored data."""
        if not self._needs_disk:
            return
        if not self._state.registry.readiness.joined or self._gossip.misses_seed:
            return
        has_disk = any(member_has_disk(each) for each in self._gossip.members.values())
        if not (has_disk or self._has_instances()):
            raise Conflict(_REFUSAL, field="data_dir")
        self._needs_disk = False

    def _has_instances(self) -> bool:
        registry = self._state.registry
        return any(
            _is_stored(instance)
            for service in registry.each_service(ALL_NAMESPACES)
            for instance in registry.lookup(service.name, all=True, portless=True)
        )


def _is_stored(instance: Instance | Registration) -> bool:
    return bool(instance.permanent) and not instance.foreign
