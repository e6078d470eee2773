"""Checks the values of a registration or an override, and makes the record from them."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache, partial
from itertools import chain
from typing import Any

from gossamer.peers.model import (
    RECORD_BYTES,
    SMALL_RECORD_BYTES,
    BadInput,
    CheckState,
    InstanceStatus,
    Override,
    Registration,
    TooLarge,
    check_by,
    check_each,
    check_expires,
    check_foreign,
    check_ip,
    check_metadata,
    check_names,
    check_namespace,
    check_override_status,
    check_port,
    check_ports,
    check_reason,
    check_region_address,
    check_scheme,
    check_source,
    check_status,
    check_tags,
    check_ttl,
    check_visible,
    check_weight,
    check_zone,
    clean_address,
    is_loopback,
    numeric,
    split_name,
)
from gossamer.peers.model.witnesses import take_helper_switch
from gossamer.peers.state.records import (
    InstanceKey,
    Record,
    TailTooLarge,
    encode_instance,
    read_tail,
    write_tail,
)
from gossamer.peers.state.registry.entries import dated_override

_MAX_SHARED_LENGTH = 1024
_first_of_equal = lru_cache(maxsize=1024)(tuple)


def read_registration(
    wanted: Registration,
    *,
    address: str | None,
    zone: str | None,
    peer: str = "",
    time_ms: int,
    portable_checks: str = "",
    check_options: str = "",
) -> tuple[InstanceKey, Record]:
    """Return the names and the record of a registration, still without stamps.

    `address` and `zone` are the defaults: those of the peer with the name `peer`.
    `portable_checks` and `check_options` have the checks of a permanent instance.
    Raises `BadInput` or `TooLarge`.
    """
    home, address = address, address if wanted.address is None else wanted.address
    if address is None:
        raise BadInput(
            "address",
            "address is missing, and this peer does not know its own;"
            " give the address that consumers connect to",
        )
    try:
        subject, record = _read(wanted, address, home, zone, peer, time_ms)
    except BadInput:
        _check_all(wanted, address)
        raise
    _check_names_are_visible(subject, record)
    if portable_checks:
        record = with_portable_checks(record, portable_checks, check_options)
    check_size(subject, record)
    return subject, record


def check_size(subject: InstanceKey, record: Record) -> None:
    """Raise `TooLarge` if a registration exceeds the limit of a whole instance."""
    texts = "".join(chain(record.tags, *record.metadata))
    if len(texts.encode()) + len(record.tail) <= SMALL_RECORD_BYTES:
        return  # the usual case; the other fields and the names cannot fill the rest
    size = len(encode_instance(subject, record))
    if size > RECORD_BYTES:
        raise TooLarge(
            f"the instance has {size} bytes, and the limit is {RECORD_BYTES};"
            " shorten its metadata or tags",
            field="metadata",
        )


def _read(
    wanted: Registration, address: str, home: str | None, zone: str | None, peer: str, time_ms: int
) -> tuple[InstanceKey, Record]:
    port = _read_port(wanted.port)
    address = clean_address(address)
    _, service = _placed(wanted)
    subject = _names(wanted, f"{service}-{address}-{port}" if wanted.id is None else wanted.id)
    metadata, helper_switch = take_helper_switch(wanted.metadata)
    record = Record(
        stamp=0,
        status=check_status(_first_status(wanted)),
        address=address,
        port=port,
        tags=_shared(check_tags(wanted.tags)),
        metadata=_shared(check_metadata(metadata)),
        weight=check_weight(wanted.weight),
        zone=check_zone(zone if wanted.zone is None else wanted.zone),
        ttl_ms=check_ttl(wanted.ttl),
        registered_ms=time_ms,
        updated_ms=time_ms,
        override=None,
        override_stamp=0,
        tail=_tail(wanted, address, home, peer if zone and wanted.zone is None else None, time_ms),
    )
    if helper_switch:
        record = replace(record, tail=whole_tail(record.tail, helper_switch=helper_switch))
    return subject, record


def _shared(values: tuple[Any, ...]) -> tuple[Any, ...]:
    """Return one object for equal tags or metadata, which the instances of a service share."""
    return _first_of_equal(values) if len(repr(values)) <= _MAX_SHARED_LENGTH else values


def _read_port(value: object) -> int:
    return 0 if value == "none" else check_port(value)


def _check_all(wanted: Registration, address: str) -> None:
    """Raise one `BadInput` for all wrong fields, if there are several."""
    given: tuple[tuple[Callable[[Any], object], object], ...] = (
        (_read_port, wanted.port),
        (clean_address, address),
        (lambda ip: None if ip is None else check_ip(ip), wanted.ip),
        (lambda name: _names(wanted, name or "i"), wanted.id),
        (check_tags, wanted.tags),
        (check_metadata, wanted.metadata),
        (check_weight, wanted.weight),
        (check_zone, wanted.zone),
        (check_ttl, wanted.ttl),
        (check_ports, wanted.ports),
        (check_scheme, wanted.scheme),
        (check_region_address, wanted.region_address),
        (_is_permanent, wanted),
    )
    check_each(*(partial(check, value) for check, value in given))


def _names(wanted: Registration, id: object) -> InstanceKey:
    namespace, service = _placed(wanted)
    return check_names(service, id, namespace=check_namespace(namespace) if namespace else "")


def _placed(wanted: Registration) -> tuple[str, str]:
    """Return the namespace and the plain name of the service.

    A new service has its namespace apart, since a slash in its name is usually a mistake.
    """
    if wanted.is_change and not wanted.namespace:
        return split_name(wanted.service)
    return wanted.namespace or "", wanted.service


def _first_status(wanted: Registration) -> InstanceStatus:
    if wanted.status is not None:
        return wanted.status
    return "STARTING" if wanted.checked else "UP"


# A service that looks up its own name may get 127.0.1.1, as on Debian. That address is useless for
# other hosts.
def _given_ip(wanted: Registration, address: str, home: str | None) -> str:
    if wanted.ip is None or numeric(address) is not None:
        return ""
    ip = check_ip(wanted.ip)
    return "" if is_loopback(ip) and home is not None and not is_loopback(home) else ip


def _tail(
    wanted: Registration, address: str, home: str | None, zone_from: str | None, time_ms: int
) -> bytes:
    return _new_tail(
        source=check_source(wanted.source),
        ports=check_ports(wanted.ports),
        scheme=check_scheme(wanted.scheme) or "",
        foreign=check_foreign(wanted.foreign or ""),
        ip=_given_ip(wanted, address, home),
        checks=tuple(CheckState(name, "starting", "", time_ms / 1000) for name in wanted.checked),
        held_since=max(time_ms, 1) if _is_permanent(wanted) else None,
        region_address=check_region_address(wanted.region_address),
        guest=True if wanted.guest and not wanted.permanent else None,
        zone_from=zone_from,
    )


def with_portable_checks(record: Record, text: str, options: str) -> Record:
    """Return a permanent record with the definitions of its checks."""
    tail = whole_tail(record.tail, portable_checks=text, check_options=options)
    return replace(record, tail=tail)


def whole_tail(tail: bytes = b"", **items: Any) -> bytes:
    """Return a tail of the small family if it has room for everything, and else a large one."""
    has_checks = items.get("checks") or read_tail(tail).checks
    with suppress(TailTooLarge):
        written = write_tail(tail, **items)
        if not has_checks or read_tail(written).checks:  # a full one loses the results first
            return written
    return write_tail(tail, large=True, **items)


# Cached, since most registrations have one of a few tails.
_new_tail = lru_cache(maxsize=16)(whole_tail)


def _is_permanent(wanted: Registration) -> bool:
    if wanted.permanent is not None and type(wanted.permanent) is not bool:
        raise BadInput("permanent", "permanent must be true or false")
    if wanted.permanent and wanted.ttl is not None:
        raise BadInput(
            "permanent", "a permanent instance has no lease: omit either ttl or permanent"
        )
    return bool(wanted.permanent)


def _check_names_are_visible(subject: InstanceKey, record: Record) -> None:
    for field, name in zip(("service", "id"), subject, strict=True):
        check_visible(field, name)
    for tag in record.tags:
        check_visible("tags", tag)
    for key, _ in record.metadata:
        check_visible("metadata", key)
    check_visible("zone", record.zone or "")
    check_visible("source", record.source)


def read_override(
    status: object, reason: object, expires: object, by: object, time_ms: int
) -> Override:
    """Return an override that ends `expires` seconds from now, or never; raises `BadInput`."""
    status = check_override_status(status)
    ends_ms = check_expires(expires)
    by = check_by(by)
    check_visible("by", by)
    override = Override(
        status=status,
        reason=check_reason(reason),
        by=by,
        expires_at=None if ends_ms is None else (time_ms + ends_ms) / 1000,
    )
    return override if ends_ms is None else dated_override(override, time_ms)
