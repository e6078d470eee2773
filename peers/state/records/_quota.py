"""Quotas: how much of a peer's part each kind of record may use."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import lru_cache
from typing import NamedTuple

from gossamer.gossip import Capacity, OwnerState, RecordTooLarge
from gossamer.peers.model import TooLarge, Unavailable

from ._extensions import TailTooLarge
from ._families import BROADCASTS, CHUNKS, INSTANCES, LARGE, NAMESPACED, OF_REGIONS, PACKED, VALUES

# Peers of all versions accept 20,000 records and 32 MiB of one owner.
# Each kind of record has a reserved quota, and all kinds share the rest:
#
#     kind             records    MiB
#     instances          2,000      4
#     interventions        500      1    remote operations, and all other records
#     values             2,000      4    the present values of keys
#     earlier values       250      1
#     deletions            250      2
#     shared            15,000     20
#
# The first three are live data. When the shared quota is full, the peer refuses more of them.
# The other two are history. They may use all of it, and are evicted when live data needs it:
# earlier values first, then deletions, and of each kind the oldest first.
# Broadcasts have no quota: they use free room, and give way (`../broadcasts/_sender.py`).
# Stored records beyond these limits stay.


class _QuotaShare(NamedTuple):
    """The reserved quota of a kind: 1/`records` and 1/`size` of the part's limits."""

    records: int
    size: int


_SHARES = {
    "instances": _QuotaShare(10, 8),
    "interventions": _QuotaShare(40, 32),
    "values": _QuotaShare(10, 8),
    "earlier values": _QuotaShare(80, 32),
    "deletions": _QuotaShare(80, 16),
}
KINDS = tuple(_SHARES)
_LIVING = KINDS[:3]


def reserved_quota(part: OwnerState) -> Mapping[str, Capacity]:
    """Return the reserved quota of each kind."""
    return _share(part.limit)


@lru_cache(maxsize=8)
def _share(whole: Capacity) -> Mapping[str, Capacity]:
    return {
        kind: Capacity(max(1, whole.records // share.records), max(1, whole.size // share.size))
        for kind, share in _SHARES.items()
    }


def used_quota(part: OwnerState) -> Mapping[str, Capacity]:
    """Return the capacity that each kind uses in this peer's part."""
    instances = _sum(part.taken(INSTANCES), part.taken(NAMESPACED[INSTANCES]))
    instances = _sum(instances, part.taken(LARGE[INSTANCES]))
    earlier, deletions = part.earlier, part.deletions
    keys = _sum(part.taken(VALUES), part.taken(CHUNKS))
    packed = part.taken(PACKED)
    others = _minus(Capacity(len(part.records), part.size), instances, keys, packed)
    others = _minus(others, part.taken(BROADCASTS))
    return {
        "instances": instances,
        "interventions": others,
        "values": _minus(keys, earlier, deletions),
        "earlier values": earlier,
        "deletions": _sum(deletions, packed),
    }


def quota_limit(part: OwnerState, kind: str) -> Capacity:
    """Return the most capacity that a kind can use at present.

    Live data can evict history, and deletions can evict earlier values.
    """
    return _quota_limit(part, kind, used_quota(part))


def lasting_quotas(part: OwnerState) -> dict[str, tuple[Capacity, Capacity]]:
    """Return what each kind uses and can use, without a bridge's imports, which give way."""
    used = dict(used_quota(part))
    used["interventions"] = _minus(used["interventions"], *map(part.taken, OF_REGIONS))
    return {kind: (each, _quota_limit(part, kind, used)) for kind, each in used.items()}


def _quota_limit(part: OwnerState, kind: str, used: Mapping[str, Capacity]) -> Capacity:
    own = reserved_quota(part)
    if kind not in _LIVING:
        other = "deletions" if kind == "earlier values" else "earlier values"
        beside = used[other] if other == "deletions" else own[other]
        living = [used[each] for each in _LIVING]
        return _largest(own[kind], _minus(part.limit, *living, beside))
    others = [
        _largest(own[each], used[each]) if each in _LIVING else own[each]
        for each in KINDS
        if each != kind
    ]
    return _largest(own[kind], _minus(part.limit, *others))


def describe_kind(kind: str) -> str:
    """Return the name of a kind for sentences; its key is a label of metrics, and must stay."""
    return "remote operations" if kind == "interventions" else kind


def check_growth(part: OwnerState, kind: str, growth: Capacity) -> None:
    """Raise `RecordTooLarge` if a kind of live data would grow beyond its quota."""
    used, own = used_quota(part), reserved_quota(part)[kind]
    grown = _sum(used[kind], growth)
    if grown.records <= own.records and grown.size <= own.size:
        return  # the usual case
    _check_limit(kind, growth, grown, _quota_limit(part, kind, used))


def checked_quota_limit(part: OwnerState, kind: str, growth: Capacity) -> Capacity:
    """As `check_growth` and then `quota_limit`, at half of their cost."""
    used = used_quota(part)
    allowed = _quota_limit(part, kind, used)
    _check_limit(kind, growth, _sum(used[kind], growth), allowed)
    return allowed


def _check_limit(kind: str, growth: Capacity, grown: Capacity, allowed: Capacity) -> None:
    remedy = "delete keys, or use another peer" if kind == "values" else "use another peer"
    kind = describe_kind(kind)
    if growth.records > 0 and grown.records > allowed.records:
        raise RecordTooLarge(
            f"it has capacity for {allowed.records} records of {kind}: {remedy}", "records"
        )
    if growth.size > 0 and grown.size > allowed.size:
        raise RecordTooLarge(
            f"it has capacity for {allowed.size} bytes of {kind}: {remedy}", "bytes"
        )


@contextmanager
def raising_unavailable() -> Iterator[None]:
    """Turn `RecordTooLarge` into the errors of the public API, `TooLarge` and `Unavailable`."""
    try:
        yield
    except TailTooLarge as error:
        raise TooLarge(str(error)) from error
    except RecordTooLarge as error:
        raise Unavailable(f"this peer is full: {error}", field=error.limit) from error


def _sum(one: Capacity, other: Capacity) -> Capacity:
    return Capacity(one.records + other.records, one.size + other.size)


def _minus(whole: Capacity, *shares: Capacity) -> Capacity:
    records, size = whole
    for share in shares:
        records -= share.records
        size -= share.size
    return Capacity(records, size)


def _largest(one: Capacity, other: Capacity) -> Capacity:
    return Capacity(max(one.records, other.records), max(one.size, other.size))
