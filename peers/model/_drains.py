"""Drains: an operator takes a host, zone, member or instance out of service, from any peer.

A drain is a key such as `gossamer/drains/host/10.0.0.9` with the value `{"drain": REASON}`. So it
outlives the peer that wrote it, can expire, and is replicated even by peers that ignore it.

But a drain is no user's data. Lists, watches and recursive deletions cover it only if their prefix
names the drains, so that a backup or a cleanup of keys cannot start or end one. And it does not
need the capacity that values use up.
"""

import json
import re
from typing import NamedTuple, Self

from gossamer.gossip import late_dataclass

from ._address import numeric
from ._documents import DrainJson, from_document, to_document
from ._errors import BadInput
from ._instance import Instance, Override, read_moment, show_moment
from ._key_value import KeyValue
from ._validation import check_reason, check_text, clean_address, one_name

DRAIN_KEYS = "gossamer/drains/"
SELECTOR_KINDS = ("host", "zone", "member", "instance")
MAX_DRAINS = 1024
_MAX_NAME_LENGTH = 255


def names_drains(prefix: str) -> bool:
    """Return whether a key or a prefix is `DRAIN_KEYS`, with or without its slash, or under it."""
    return f"{prefix}/".startswith(DRAIN_KEYS)


def hides_drains(prefix: str) -> bool:
    """Return whether the keys of drains begin with a prefix that does not name them, like `g`."""
    return DRAIN_KEYS.startswith(prefix) and not names_drains(prefix)


def is_drain(key: str, value: bytes | None) -> bool:
    """Return whether a write is a drain and carries nothing else, so that its size is bounded."""
    if value is None or not key.startswith(DRAIN_KEYS):
        return False
    parsed = _parse(key, value)
    return parsed is not None and len(value) <= len(Drain.encode(parsed[1]))


class Selector(NamedTuple):
    """A host, a zone, a member or an instance."""

    kind: str
    name: str

    @classmethod
    def read(cls, kind: str, name: str) -> Self:
        """Return a selector in its normal form; raises `BadInput`."""
        if kind not in SELECTOR_KINDS:
            raise BadInput("kind", f"kind must be one of {', '.join(SELECTOR_KINDS)}")
        if kind == "host":
            return cls(kind, _normal_host(clean_address(name)))
        name = one_name(check_text(kind, name, _MAX_NAME_LENGTH))
        if kind == "instance" and not re.fullmatch(r"[^/]+(/[^/]+){1,2}", name):
            raise BadInput(kind, "instance must be SERVICE/ID or NAMESPACE/SERVICE/ID")
        return cls(kind, name)

    @classmethod
    def of_instance(cls, service: str, id: str) -> Self:
        """Return the selector of one instance, by the full name of its service."""
        return cls("instance", one_name(f"{service}/{id}"))

    @property
    def subject(self) -> tuple[str, str] | None:
        """The service and the id of its instance; None if it selects a place."""
        service, _, instance_id = self.name.rpartition("/")
        return (service, instance_id) if self.kind == "instance" else None

    @property
    def key(self) -> str:
        """The key of its drain."""
        return f"{DRAIN_KEYS}{self.kind}/{self.name}"

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


def selectors_at(
    address: str, ip: str | None, zone: str | None, member: str | None
) -> list[Selector]:
    """Return the selectors that cover a location, the most specific first."""
    hosts = [Selector("host", _normal_host(host)) for host in (address, ip) if host]
    return [
        Selector("member", one_name(member or "")),
        *hosts,
        Selector("zone", one_name(zone or "")),
    ]


def member_of(instance: Instance) -> str:
    """Return the member whose maintenance covers an instance: the one at which it registered."""
    return instance.registered_with or instance.owner


def selectors_of(instance: Instance) -> list[Selector]:
    """Return the selectors that cover an instance; a permanent one does not run at its owner."""
    member = None if instance.permanent else member_of(instance)
    places = selectors_at(instance.address, instance.ip, instance.zone, member)
    return [Selector.of_instance(instance.service, instance.id), *places]


def own_override(instance: Instance) -> Override | None:
    """Return the override that was set for the instance itself, even if a drain hides it.

    That of a drain or of a peer's maintenance must never be copied: the copy would outlast it.
    """
    if (override := instance.override) is None:
        return None
    subjects = (*selectors_of(instance), member_of(instance))
    prefixes = tuple(f"maintenance of {subject}: " for subject in subjects)
    return override.hides if f"{override.reason}: ".startswith(prefixes) else override


def _normal_host(host: str) -> str:
    return (numeric(host) if ":" in host else None) or host.lower()


@late_dataclass(frozen=True, slots=True)
class Drain:
    """A host, zone, member or instance that is `OUT_OF_SERVICE`; times are Unix seconds."""

    kind: str
    name: str
    reason: str | None
    by: str
    since: float
    expires_at: float | None
    instances: int | None = None
    """How many instances it covers now; None if that is not known."""

    @staticmethod
    def encode(reason: object) -> str:
        """Return the value for the key of a drain; raises `BadInput`."""
        return json.dumps({"drain": check_reason(reason)})

    @classmethod
    def decode(cls, entry: KeyValue) -> Self | None:
        """Return the drain in a key; None if the key was deleted or holds something else."""
        if (parsed := _parse(entry.key, entry.value)) is None:
            return None
        selector, reason = parsed
        return cls(*selector, reason, entry.by, entry.written_at, entry.expires_at)

    @classmethod
    def from_json(cls, shown: DrainJson) -> Self:
        """Read the document that `to_json` returns."""
        since, end = read_moment(shown["since"]), shown["expires_at"]
        return from_document(
            cls,
            DrainJson,
            shown,
            since=since,
            expires_at=end and read_moment(end),
            instances=shown.get("instances"),
        )

    def to_json(self) -> DrainJson:
        """Return its JSON document."""
        end = self.expires_at and show_moment(self.expires_at)
        return to_document(DrainJson, self, since=show_moment(self.since), expires_at=end)


def _parse(key: str, value: bytes) -> tuple[Selector, str | None] | None:
    """Return the selector and the reason of a drain; None for any other key or value."""
    kind, _, name = key.removeprefix(DRAIN_KEYS).partition("/")
    try:
        selector, reason = Selector.read(kind, name), check_reason(json.loads(value)["drain"])
    except BadInput, ValueError, TypeError, KeyError, RecursionError:
        return None
    return (selector, reason) if selector.key == key else None
