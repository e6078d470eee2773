"""Copies of a record for another owner: a copy must mean there what the record means at its owner.

Some fields depend on the part that the record is in. Each copy passes `with_owner`, which handles
those that are the same for all kinds of copies:

- Without a zone and a supplier, the owner supplies the zone. The copy names that peer.
- An IP address counts only at the owner that looked it up. The new owner continues with it.
- The mark `failing` and a standing count only at the owner that they name. The copy drops them,
  or they would count again when the instance returns there.
- So do `heard_by`, `heard`, `reported_to` and `checks_lost_at`, which describe that owner's checks.
- `lives_with` and `registered_with` name another peer than the owner.

The rest says what the owner itself does or has seen, so the kind of copy decides: `checks`,
`trial`, `held_since`, `renewed`, `accepted`, `source`, `guest`, and an empty `lives_with`.

A record that leaves its part without a new owner, as an expired lease does, passes `with_supplier`.
"""

from contextlib import suppress
from dataclasses import replace
from typing import Any

from gossamer.peers.state.records import Record, TailTooLarge, located, read_tail, write_tail

_NO_MARK = {
    "failing_by": "",
    "failing_reason": "",
    "failing_tentative": False,
    "failing_requests": "",
}
_NO_STANDING = {"outdated_by": "", "is_standby": False}
_NO_REPORTS = {"heard_by": "", "heard": (), "reported_to": ""}


def with_owner(record: Record, owner: str, new_owner: str) -> Record:
    """Return a record of `owner` as that of `new_owner`."""
    if owner != new_owner:
        known, cleared = read_tail(record.tail), dict[str, Any]()
        if known.failing_by:
            cleared |= _NO_MARK
        if known.outdated_by:
            cleared |= _NO_STANDING
        if known.heard_by or known.reported_to:
            cleared |= _NO_REPORTS
        if known.checks_lost_at:
            cleared["checks_lost_at"] = 0
        if known.lives_with == new_owner:
            cleared["lives_with"] = ""
        if known.registered_with == new_owner:
            cleared["registered_with"] = ""
        if cleared:
            record = replace(record, tail=write_tail(record.tail, **cleared))
        record = with_supplier(record, owner)
    return record if record.given_ip else located(record, record.ip_at(owner), new_owner)


def with_supplier(record: Record, owner: str) -> Record:
    """Return a record of `owner` that names the supplier of its zone, unless that was given."""
    return with_zone(record, record.zone, record.zone_supplier(owner))


def with_zone(record: Record, zone: str | None, supplier: str) -> Record:
    """Return a record with a zone and its supplier, which is empty for a given zone."""
    if supplier != record.zone_from:
        with suppress(TailTooLarge):  # only with fields of a later version
            record = replace(record, tail=write_tail(record.tail, zone_from=supplier))
    return record if record.zone == zone else replace(record, zone=zone)
