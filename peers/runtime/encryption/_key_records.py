"""The key record of a peer: the keys that it accepts and uses, and the decisions on keys.

A key record never contains a key. Otherwise an attacker who has broken one key would receive the
next ones.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import lru_cache

from gossamer.gossip import (
    Event,
    Gossip,
    Malformed,
    Member,
    MemberForgotten,
    MemberLeft,
    PartChanged,
    PartDropped,
    Quarantine,
    Status,
    decode,
    encode,
    frozen,
    key_label,
)
from gossamer.peers.model.keepers import is_name_of_one_run
from gossamer.peers.state.records import FORM, KEYS_RECORD, RecordUnknown

from ._signed_key_orders import KeyDecisions, Named, named, parse_decisions

# A full ring and all decisions take less than 2,000 bytes.
_RECORD_LIMIT = 4096
_PATH_LIMIT = 256
# A sentence names at most so many members.
_NAMED_AT_ONCE = 8


@frozen
class KeyRecord:
    """The content of one peer's key record."""

    accepts: Mapping[int, bytes]
    """The fingerprint of each accepted key, by id; `PLAIN` has an empty one."""
    use: int
    decisions: KeyDecisions
    unsaved: str | None = None
    """The path of the peer's key file, while that file has a removed key."""

    def accepts_key(self, key: Named) -> bool:
        """Whether the peer accepts a key."""
        return self.accepts.get(key[0]) == key[1]

    def encode(self) -> bytes:
        """Return the bytes of this record."""
        accepts = [item for pair in sorted(self.accepts.items()) for item in pair]
        # A path need not be valid Unicode.
        tail = [self.unsaved[-_PATH_LIMIT:].encode(errors="replace")] if self.unsaved else []
        return encode([FORM, accepts, self.use, *self.decisions.parts(), *tail])


def decode_key_record(data: bytes) -> KeyRecord:
    """Return the content of a key record.

    Raises `Malformed`, or `RecordUnknown` if a later version wrote it in another form.
    """
    if len(data) > _RECORD_LIMIT:
        raise Malformed("a key record is longer than allowed")
    return _decode(data)


# Each action and each report on keys reads the records of all members.
@lru_cache(maxsize=2048)
def _decode(data: bytes) -> KeyRecord:
    match decode(data):
        case [int(form), *_] if form > FORM:
            raise RecordUnknown(f"a key record in the form {form}")
        # A later version may append items.
        case [int(form), list(flat), int(use), used, removals, *tail] if form == FORM:
            pass
        case _:
            raise Malformed("a key record is malformed")
    if len(flat) % 2 or type(form) is not int:
        raise Malformed("a key record is malformed")
    accepts = dict(named(flat[i], flat[i + 1]) for i in range(0, len(flat), 2))
    if type(use) is not int or use not in accepts:
        raise Malformed("a key is used that is not accepted")
    unsaved = tail[0].decode(errors="replace") if tail and type(tail[0]) is bytes else None
    return KeyRecord(accepts, use, parse_decisions([used, removals]), unsaved)


@frozen
class _Last:
    """The last key record of a peer, and the epoch of the life that published it."""

    epoch: int
    record: KeyRecord


class KeysOfOthers:
    """The last key record of each other peer.

    A record is kept when the part of a dead member is dropped, because the member may return.
    Until the member is forgotten, the mesh must not remove the key that it needs to return.
    """

    def __init__(self, mesh: Gossip, quarantine: Quarantine) -> None:
        self._quarantine = quarantine
        self._mesh = mesh
        self._last: dict[str, _Last] = {}
        # The epoch of each listed member that an operator has removed with `forget`.
        self._removed: dict[str, int] = {}

    @property
    def names(self) -> Iterable[str]:
        """The peers whose key record is kept; a peer may be here before it is a member."""
        return self._last.keys()

    def store_record(self, owner: str, record: KeyRecord) -> None:
        """Keep the key record that a peer has now."""
        part = self._mesh.parts.get(owner)
        self._last[owner] = _Last(0 if part is None else part.epoch, record)

    def withdrawn(self, owner: str) -> None:
        """Note that the part of a peer has no key record any more, or was dropped.

        The last record of a member stays if the whole part was dropped.
        """
        if owner in self._mesh.parts or owner not in self._mesh.members:
            self._last.pop(owner, None)

    def forget(self, owner: str) -> None:
        """Discard the last record of a peer, because this peer cannot read its new record."""
        self._last.pop(owner, None)

    def handle(self, event: Event) -> None:
        """Take in one event of the core."""
        match event:
            case PartChanged(owner):
                last, part = self._last.get(owner), self._mesh.parts.get(owner)
                if last is not None and part is not None and last.epoch != part.epoch:
                    # A later life published the same bytes, so the registry did not call `apply`.
                    self._last[owner] = _Last(part.epoch, last.record)
            case MemberLeft(member, by) if by and member.status is Status.LEFT:
                self._removed[member.name] = member.epoch
            case MemberForgotten(name):
                self._removed.pop(name, None)
                self._last.pop(name, None)
            case PartDropped(owner) if owner not in self._mesh.members:
                self._last.pop(owner, None)
            case _:
                pass

    def known(self) -> Iterator[tuple[str, KeyRecord | None]]:
        """Yield every other member that runs or may return, with the record of its present life.

        The record is None if the member has published none, or one that this peer cannot read.
        """
        for name, member in sorted(self._mesh.members.items()):
            if not self._is_gone_for_good(member):
                yield name, self._record_of(member)

    def living(self) -> Iterator[tuple[str, KeyRecord]]:
        """Yield the live members that have announced their keys."""
        for name, record in self.known():
            if record is not None and self._mesh.members[name].status.living:
                yield name, record

    def accepted(self) -> list[Named]:
        """Return the keys that any other live member accepts."""
        return sorted({key for _, record in self.living() for key in record.accepts.items()})

    def objection_to_use(self, key: Named) -> str | None:
        """Return a sentence with the members that sealing with a key would lock out, if any."""
        names = self._name_some(lambda _, record: not record.accepts_key(key))
        return f"{key_label(key[0])} is not accepted yet by {names}" if names else None

    def objection_to_removal(self, key_id: int) -> str | None:
        """Return a sentence with the members that refusing a key would lock out, if any."""
        if not self._mesh.joined:
            return f"{key_label(key_id)} may be needed to join the mesh"
        names = self._name_some(lambda _, record: record.use == key_id)
        return f"{key_label(key_id)} is still needed by {names}" if names else None

    def objection_of_silent(self, key: Named) -> str | None:
        """Return a sentence with the members that may have switched to a key unheard, if any."""
        names = self._name_some(lambda member, last: _is_silent(member) and last.accepts_key(key))
        return f"{key_label(key[0])} may be in use at {names}" if names else None

    def _name_some(self, objects: Callable[[Member, KeyRecord], bool]) -> str:
        names = [
            _describe(self._mesh.members[name], record)
            for name, record in self.known()
            if record is None or objects(self._mesh.members[name], record)
        ]
        if len(names) > _NAMED_AT_ONCE:
            names[_NAMED_AT_ONCE:] = [f"{len(names) - _NAMED_AT_ONCE} more"]
        return ", ".join(names)

    def _is_gone_for_good(self, member: Member) -> bool:
        if self._removed.get(member.name) == member.epoch:
            return True
        # A member that merely fell silent may still run behind a partition.
        has_ended = member.status is Status.LEFT or member.definite
        return has_ended and is_name_of_one_run(member.name)

    def _record_of(self, member: Member) -> KeyRecord | None:
        part = self._mesh.parts.get(member.name)
        if part is None:
            # This peer drops the part of a dead member long before it forgets the member.
            last = self._last.get(member.name)
            return None if last is None or last.epoch < member.epoch else last.record
        data = part.records.get(KEYS_RECORD)
        if data is None or part.epoch < member.epoch:
            return None
        try:
            return decode_key_record(data)
        except Malformed, RecordUnknown:
            return None
        except Exception as error:  # noqa: BLE001 - one record must not keep others from their keys
            self._quarantine.set_aside(error, "keys", member.name, KEYS_RECORD, part.version)
            return None


def _is_silent(member: Member) -> bool:
    return member.status in (Status.SUSPECT, Status.DEAD) and not member.definite


def _describe(member: Member, said: KeyRecord | None) -> str:
    status = member.status.label
    remarks: list[str] = [status] if status != "alive" else []
    if said is None:
        remarks.append("has not announced its keys")
    return f"{member.name} ({', '.join(remarks)})" if remarks else member.name
