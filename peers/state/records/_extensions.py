"""Extensions of an instance's record: its tail, the items behind the frozen ones.

The tail is kept as received bytes, so that items of later versions are copied with the record.
This version knows these items, in this order:

    source          text: the source that registered the instance
    report_stamp    the stamp of the service's last report of its status; 0 for the registration's
    output          text: the output of that report
    renewed         the time of the last heartbeat, in Unix milliseconds, if the owner has restarted
                    and has received none since; else 0
    lives_with      text: the owner whose process the instance ends with, if a change of it was
                    registered at another peer; else empty
    ports           names and numbers in turn: its named ports
    scheme          text: the scheme of its URLs; empty if it has none
    foreign         text: data that only the API through which it was registered reads
    checks          for each health check in turn: name, status, start of the status in Unix
                    milliseconds, and output
    ip              text: the IP address of an instance whose address is a host name; empty if it is
                    unknown
    resolved_by     text: the owner that looked up `ip`; empty if the service itself gave it
    held_since      for a permanent instance: since when this life of its owner has it, in Unix
                    milliseconds; else 0
    portable_checks text: the definitions of a permanent instance's checks, which only the code
                    for checks reads
    region_address  text: the HOST:PORT at which other regions call it; empty if it has none
    guest           true if it has failed over to its owner, whose maintenance then does not apply
    trial           while the checks of a permanent instance have not passed at its new owner: the
                    CRC-32 of the former owner's name, then of each peer at which they failed

A missing item, or one of another type, reads as its default; one of another type is kept.
A record whose items all have their defaults has no tail.
A tail has at most `TAIL_BYTES`, unless that of a large instance needs more.
"""

from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import NamedTuple

from gossamer.gossip import NAME_LIMIT, STAMP_LIMIT, Malformed, RecordTooLarge, decode, encode
from gossamer.peers.model import (
    CHECK_COUNT,
    CHECK_NAME_LENGTH,
    MOMENT_MOST,
    OUTPUT_BYTES,
    PORT_COUNT,
    SMALL_CHECK_COUNT,
    SMALL_FOREIGN_BYTES,
    TAIL_BYTES,
    BadInput,
    CheckState,
    check_check_status,
    check_foreign,
    check_ip,
    check_named_port,
    check_output,
    check_region_address,
    check_scheme,
    check_source,
    check_text,
    check_whole,
)

# The outputs of all checks of a large instance.
_OUTPUTS_BYTES = 4096


class TailTooLarge(RecordTooLarge):
    """The items of later versions in a record leave no room for a change."""


class RecordExtensions(NamedTuple):
    """The known items of a record's tail."""

    source: str = "process"
    report_stamp: int = 0
    output: str = ""
    renewed: int = 0
    lives_with: str = ""
    ports: tuple[tuple[str, int], ...] = ()
    scheme: str = ""
    foreign: str = ""
    checks: tuple[CheckState, ...] = ()
    ip: str = ""
    resolved_by: str = ""
    held_since: int = 0
    portable_checks: str = ""
    region_address: str = ""
    guest: bool = False
    trial: tuple[int, ...] = ()


_DEFAULT = RecordExtensions()
# The same values as `decode` returns them, and with their types, since False equals 0.
_DEFAULT_ITEMS = [list(each) if type(each) is tuple else each for each in _DEFAULT]
_TYPED_DEFAULTS = [(type(each), each) for each in _DEFAULT_ITEMS]


def read_tail(tail: bytes) -> RecordExtensions:
    """Return the known items of a tail."""
    return _read(tail) if tail else _DEFAULT


@lru_cache(maxsize=1024)
def _read(tail: bytes) -> RecordExtensions:
    items = _items(tail)
    known = _DEFAULT
    if len(items) > 0:
        known = known._replace(source=_source(items[0]))
    if len(items) > 1:
        known = known._replace(report_stamp=_stamp(items[1]))
    if len(items) > 2:
        known = known._replace(output=_output(items[2]))
    if len(items) > 3:
        known = known._replace(renewed=_moment(items[3]))
    if len(items) > 4:
        known = known._replace(lives_with=_name(items[4]))
    if len(items) > 5:
        known = known._replace(ports=_ports(items[5]))
    if len(items) > 6:
        known = known._replace(scheme=_scheme(items[6]))
    if len(items) > 7:
        known = known._replace(foreign=_foreign(items[7]))
    if len(items) > 8:
        known = known._replace(checks=_checks(items[8]))
    if len(items) > 9:
        known = known._replace(ip=_ip(items[9]))
    if len(items) > 10:
        known = known._replace(resolved_by=_name(items[10]))
    if len(items) > 11:
        known = known._replace(held_since=_moment(items[11]))
    if len(items) > 12 and type(items[12]) is str:
        known = known._replace(portable_checks=items[12])
    if len(items) > 13:
        known = known._replace(region_address=_region_address(items[13]))
    if len(items) > 14:
        known = known._replace(guest=items[14] is True)
    if len(items) > 15 and type(items[15]) is list:
        known = known._replace(trial=tuple(item for item in items[15] if type(item) is int))
    return known


def write_tail(
    tail: bytes = b"",
    *,
    source: str | None = None,
    report_stamp: int | None = None,
    output: str | None = None,
    renewed: int | None = None,
    lives_with: str | None = None,
    ports: tuple[tuple[str, int], ...] | None = None,
    scheme: str | None = None,
    foreign: str | None = None,
    checks: Sequence[CheckState] | None = None,
    ip: str | None = None,
    resolved_by: str | None = None,
    held_since: int | None = None,
    portable_checks: str | None = None,
    region_address: str | None = None,
    guest: bool | None = None,
    trial: Sequence[int] | None = None,
    large: bool = False,
) -> bytes:
    """Return a copy of a tail with new values for the given items.

    If it grows beyond the limit, the output of the service and of its checks is shortened: a status
    must not be lost because of its output.
    Raises `TailTooLarge` if that is not enough, unless the instance is `large` or must become so.
    """
    items = _items(tail) if tail else []
    flat = None if ports is None else [each for pair in ports for each in pair]
    results = None if checks is None else _write_checks(checks)
    given = (
        *(source, report_stamp, output, renewed, lives_with),
        *(flat, scheme, foreign, results, ip, resolved_by, held_since, portable_checks),
        *(region_address, guest),
        None if trial is None else list(trial),
    )
    for position, value in enumerate(given):
        if value is not None:
            items += _DEFAULT_ITEMS[len(items) : position + 1]
            items[position] = value
    written = _encode(items)
    if len(written) > TAIL_BYTES:
        if large or not is_small_tail(tail) or not _has_small_items(_read(written)):
            return _with_short_outputs(items, written)
        _shorten(items)
        written = _encode(items)
    if len(written) > TAIL_BYTES:
        raise TailTooLarge(
            "the instance's record leaves no room for this change, since a later version wrote"
            " fields into it: register the instance again"
        )
    return written


def is_small_tail(tail: bytes) -> bool:
    """Whether peers of all versions read the whole tail."""
    return not tail or (len(tail) <= TAIL_BYTES and _has_small_items(_read(tail)))


def _has_small_items(known: RecordExtensions) -> bool:
    return (
        len(known.checks) <= SMALL_CHECK_COUNT
        and len(known.foreign.encode()) <= SMALL_FOREIGN_BYTES
    )


def _with_short_outputs(items: list[object], written: bytes) -> bytes:
    checks = _read(written).checks
    if sum(len(each.output.encode()) for each in checks) <= _OUTPUTS_BYTES:
        return written
    items[8] = _cut_outputs(checks, _OUTPUTS_BYTES // len(checks))
    return _encode(items)


def _cut_outputs(checks: Iterable[CheckState], most: int) -> list[object]:
    return _write_checks(
        each._replace(output=each.output.encode()[:most].decode(errors="ignore")) for each in checks
    )


def _encode(items: list[object]) -> bytes:
    """Return a tail without the last items that have their defaults; items of later versions stay.

    Nearly every tail has only defaults, or one other item.
    """
    if len(items) <= len(_DEFAULT_ITEMS):
        while items and (type(items[-1]), items[-1]) == _TYPED_DEFAULTS[len(items) - 1]:
            del items[-1]
    return encode(items) if items else b""


def _shorten(items: list[object]) -> None:
    """Shorten the output of the checks, and then that of the service."""
    if len(items) > 8:
        _shorten_checks(items)
    excess = len(encode(items)) - TAIL_BYTES
    if excess > 0 and len(items) > 2 and type(items[2]) is str:
        output_bytes = items[2].encode()
        items[2] = output_bytes[: max(0, len(output_bytes) - excess)].decode(errors="ignore")


def _write_checks(checks: Iterable[CheckState]) -> list[object]:
    return [
        item
        for each in checks
        for item in (each.name, each.status, round(each.since * 1000), each.output)
    ]


def _shorten_checks(items: list[object]) -> None:
    known = _checks(items[8])
    for most in (OUTPUT_BYTES // 2, OUTPUT_BYTES // 8, 0):
        items[8] = _cut_outputs(known, most)
        if len(encode(items)) <= TAIL_BYTES:
            return
    items[8] = []


def _items(tail: bytes) -> list[object]:
    try:
        items = decode(tail)
    except Malformed:
        return []
    return items if type(items) is list else []


def _source(value: object) -> str:
    try:
        return check_source(value)
    except BadInput:
        return _DEFAULT.source


def _stamp(value: object) -> int:
    return value if type(value) is int and 0 <= value <= STAMP_LIMIT else _DEFAULT.report_stamp


def _moment(value: object) -> int:
    return value if type(value) is int and 0 <= value <= MOMENT_MOST else _DEFAULT.renewed


def _name(value: object) -> str:
    if type(value) is str and len(value.encode(errors="replace")) <= NAME_LIMIT:
        return value
    return _DEFAULT.lives_with


def _ports(value: object) -> tuple[tuple[str, int], ...]:
    if type(value) is not list or len(value) % 2 or len(value) > 2 * PORT_COUNT:
        return _DEFAULT.ports
    try:
        ports = tuple(check_named_port(*value[i : i + 2]) for i in range(0, len(value), 2))
    except BadInput:
        return _DEFAULT.ports
    return ports if len(dict(ports)) == len(ports) else _DEFAULT.ports


def _scheme(value: object) -> str:
    try:
        return check_scheme(value) or _DEFAULT.scheme
    except BadInput:
        return _DEFAULT.scheme


def _region_address(value: object) -> str:
    try:
        return check_region_address(value) or _DEFAULT.region_address
    except BadInput:
        return _DEFAULT.region_address


def _foreign(value: object) -> str:
    try:
        return check_foreign(value)
    except BadInput:
        return _DEFAULT.foreign


def _ip(value: object) -> str:
    try:
        return check_ip(value)
    except BadInput:
        return _DEFAULT.ip


def _checks(value: object) -> tuple[CheckState, ...]:
    if type(value) is not list or len(value) % 4 or len(value) > 4 * CHECK_COUNT:
        return _DEFAULT.checks
    try:
        return tuple(_check(*value[i : i + 4]) for i in range(0, len(value), 4))
    except BadInput:
        return _DEFAULT.checks


def _check(name: object, status: object, since: object, output: object) -> CheckState:
    return CheckState(
        check_text("check", name, CHECK_NAME_LENGTH),
        check_check_status(status),
        check_output(output),
        check_whole("since", since, 0, MOMENT_MOST) / 1000,
    )


def _output(value: object) -> str:
    try:
        return check_output(value)
    except BadInput:
        return _DEFAULT.output
