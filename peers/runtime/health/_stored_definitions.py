"""The on-disk format of check definitions: a JSON list that earlier releases can run.

A release that rejects a definition runs none of the instance's checks, and its status freezes.
The oldest releases reject unknown fields, unless their value is null. So a definition with newer
fields is stored as the closest check that they can run, and the exact definition travels in the
name of a null field:

    {"name": "db", "tcp": 5432, "exact={...}": null}

All earlier releases run that fallback, even those that know the newer fields. So where it could
fail a healthy service, the definition is stored as it is: the latest release counts most.

A definition that this release cannot run becomes a failing check.

The null field `checked=TIMESTAMP` has the time of a check's last result. A peer writes it when it
stops or restarts, and removes it with the next result, so a running check causes no writes.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from gossamer.peers.model import SECONDS_MOST, BadInput, CheckDefinition, CheckPlan

from ._consul_kinds import BrokenCheck, ExtendedCheck
from ._definition import read_check
from ._kinds import ProcessCheck

_EXACT = "exact="
_CHECKED = "checked="
_TIMES = {"interval", "timeout", "deregister_after"}
# Frozen: the fields that the oldest release accepts.
_ORIGINAL_FIELDS = {
    *("http", "tcp", "udp", "grpc", "script", "ttl", "alias", "process"),
    *("name", "rise", "fall", "warn", *_TIMES),
    *("method", "headers", "body", "tls", "verify", "send", "started"),
}


def write_stored(
    definitions: Sequence[CheckDefinition],
    plans: Sequence[CheckPlan],
    checked_at: Mapping[str, float] = {},
) -> bytes:
    """Return the document for the checks of one instance; `checked_at` is by their names."""
    entries = [_stored(*pair) for pair in zip(definitions, plans, strict=True)]
    for entry, plan in zip(entries, plans, strict=True):
        if plan.name in checked_at:
            entry[f"{_CHECKED}{checked_at[plan.name]:.3f}"] = None
    return json.dumps(entries).encode()


class StoredChecks(NamedTuple):
    """The usable checks of one instance."""

    definitions: list[CheckDefinition]
    plans: list[CheckPlan]
    checked_at: dict[str, float]
    """The timestamps of the last results, where they were stored."""


def read_stored(document: bytes, names: Sequence[str]) -> StoredChecks:
    """Return the checks in a document.

    If one is unusable, each of the instance's check `names` without a definition fails.
    """
    definitions: list[CheckDefinition] = []
    plans: dict[str, CheckPlan] = {}
    checked_at: dict[str, float] = {}
    failure: Exception | None = None
    try:
        entries = [dict(entry) for entry in json.loads(document)]
    except (ValueError, TypeError) as error:
        entries, failure = [], error
    for entry in entries:
        timestamp = _pop_timestamp(entry)
        try:
            definition, plan = _read_entry(entry)
        except BadInput as error:
            failure = error
        else:
            definitions.append(definition)
            plans[plan.name] = plan
            if timestamp is not None:
                checked_at[plan.name] = timestamp
    if failure is not None:
        broken = BrokenCheck(f"this peer cannot run the stored check ({failure}): register again")
        for name in names:
            plans.setdefault(name, CheckPlan(check=broken, name=name, every=1.0, fall=1))
    return StoredChecks(definitions, list(plans.values()), checked_at)


def _pop_timestamp(entry: dict[str, Any]) -> float | None:
    for field in list(entry):
        if field.startswith(_CHECKED):
            del entry[field]
            with suppress(ValueError):
                return float(field.removeprefix(_CHECKED))
    return None


def _read_entry(entry: Any) -> tuple[CheckDefinition, CheckPlan]:
    for field in entry:
        if field.startswith(_EXACT):
            with suppress(BadInput, ValueError):  # a later release may have written it
                exact = json.loads(field.removeprefix(_EXACT))
                return exact, read_check(exact)
    return entry, read_check(entry)


def _stored(definition: Mapping[str, Any], plan: CheckPlan) -> dict[str, Any]:
    exact = {key.replace("-", "_"): value for key, value in definition.items() if value is not None}
    if isinstance(plan.check, ProcessCheck) and plan.check.started:
        exact["started"] = plan.check.started
    if exact.keys() <= _ORIGINAL_FIELDS or _needs_newer_fields(exact, plan):
        return exact
    fallback = next(filter(_is_valid, _fallbacks(exact)))
    return {**fallback, "name": plan.name, _EXACT + json.dumps(exact): None}


def was_redirected(plan: CheckPlan) -> bool:
    """Return whether a check has followed a redirect, which changes how it is stored."""
    return isinstance(plan.check, ExtendedCheck) and plan.check.was_redirected


def _needs_newer_fields(exact: Mapping[str, Any], plan: CheckPlan) -> bool:
    """Return whether a fallback could fail where the exact check passes."""
    if "consul_node" in exact:
        return True
    if "consul_id" in exact:
        return "/" not in exact["alias"]  # the id was not resolved to an instance
    return "server_name" in exact or was_redirected(plan)


def _fallbacks(exact: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield checks with only the original fields, the closest first."""
    check = {field: value for field, value in exact.items() if field in _ORIGINAL_FIELDS}
    if "h2ping" in exact:
        check["tcp"] = exact["h2ping"]
    yield check
    # Consul allows times outside our limits.
    yield {field: value for field, value in check.items() if field not in _TIMES}
    if "ttl" in exact:
        yield {"ttl": min(max(read_check(exact).every, 1), SECONDS_MOST)}
    # Nobody reports to it, so it fails.
    yield {"ttl": 1}


def _is_valid(definition: Mapping[str, Any]) -> bool:
    try:
        read_check(definition)
    except BadInput:
        return False
    return True
