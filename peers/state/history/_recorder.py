"""Records the history of a peer from the events of its core, its registry and its keys.

Within a turn, the events of the core come first, and then the changes of lookups that they caused.

The sentences for events of the core are in peers/system/log/_sentences.py, since the log uses
them too.
The `change` of each event is here, and docs/guides/run/dashboard.md explains it.
The causes of changes of instances are in peers/state/registry/_change_notifier.py.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from math import inf
from typing import Any

from gossamer.gossip import (
    BoundedMap,
    ClockDiffers,
    ClockRefused,
    EpochLowered,
    EpochRaised,
    Event,
    Joined,
    KeyRefused,
    MemberContested,
    MemberFailed,
    MemberForgotten,
    MemberJoined,
    MemberLeft,
    MemberOutOfReach,
    MemberReturned,
    MemberSuspected,
    MemberUpdated,
    MeshBegun,
    MeshesMerged,
    NameConflict,
    NameTaken,
    NobodyMet,
    OwnKeyRefused,
    PathChanged,
    Reason,
    Refuted,
    ReleaseRefused,
    StrangeMeshMet,
    VersionRefused,
    compose,
    format_address,
)
from gossamer.peers.model import (
    EventLine,
    Instance,
    KeyValue,
    Maintenance,
    Override,
    holds_rules,
    is_important_change,
    join_reasons,
    shorten,
)
from gossamer.peers.state.kv import KeyValueStore
from gossamer.peers.state.records import Replication
from gossamer.peers.state.registry import (
    Contested,
    InstanceChange,
    PackedInstance,
    Registry,
    unpacked,
)

from ._event_log import EventLog, Postponed

# Events of instances.

# The most changed fields in one event.
_FIELDS_MOST = 8
# The memory of an instance without its texts, and of an empty text.
_INSTANCE_BYTES, _TEXT_BYTES = 500, 64
# The event of a larger instance is described at once, or the history would become much shorter.
_MAX_HELD_BYTES = 1200
_ENDS = {
    "failed": "has failed, and was removed",
    "lease-over": "has expired: its service sent no heartbeat in time",
    "peer-died": "was removed with its peer {owner}, which was declared dead",
    "peer-left": "was removed with its peer {owner}, which left",
    "peer-restarted": "was removed: its peer {owner} restarted without it",
}
_ENDS_OF_SEVERAL = {
    "failed": "have failed, and were removed",
    "lease-over": "have expired: their service sent no heartbeat in time",
    "peer-died": "were removed with their peer {owner}, which was declared dead",
    "peer-left": "were removed with their peer {owner}, which left",
    "peer-restarted": "were removed: their peer {owner} restarted without them",
}
_CHANGES = {
    "cleared": "is {status}: its override was cleared",
    "expired": "is {status}: its override has expired",
    "moved": "has moved to the peer {owner}",
    "unmarked": "is no longer marked as failing",
    "unverified": "is unverified: its peer {owner} cannot confirm it",
    "verified": "is verified again by its peer {owner}",
}


def describe_instance(change: InstanceChange | Contested) -> dict[str, Any]:
    """Return the fields of an event for a change of an instance."""
    if isinstance(change, Contested):
        return _describe_contest(change)
    before = None if change.before is None else unpacked(change.before)
    after = None if change.after is None else unpacked(change.after)
    shown = after or before
    assert shown is not None
    count = change.number
    fields: dict[str, Any] = {
        "kind": "instance",
        "change": _word(change),
        "why": change.why if change.before is not None or change.why == "unverified" else None,
        "by": change.by,
        "service": shown.service,
        "instance": shown.id if count == 1 else None,
        "member": shown.owner,
        "address": shown.netloc if count == 1 else None,
        "status": None if change.after is None or count > 1 else shown.status,
        "count": count,
        "text": f"{_name(shown, count)} {_sentence(change, shown)}",
    }
    if before is not None and after is not None:
        fields["changed"] = dict(islice(_differences(before, after, change.fields), _FIELDS_MOST))
    return fields


def _describe_contest(found: Contested) -> dict[str, Any]:
    return {
        "kind": "instance",
        "change": "conflict",
        "by": found.by,
        "level": "warning",
        "service": found.service,
        "instance": found.id,
        "text": f"two services use the id {found.id} of {found.service}: the other one was"
        f" registered at {found.by} with {found.address}; give each its own id",
    }


def _word(change: InstanceChange) -> str:
    if change.after is None:
        return "ended"
    if change.before is not None:
        return "changed"
    return "found" if change.why == "unverified" else change.why or "registered"


def _name(shown: Instance, count: int) -> str:
    if count > 1:
        return f"{count} instances of {shown.service}"
    return f"{shown.netloc if _is_named_by_address(shown) else shown.id} of {shown.service}"


def _is_named_by_address(shown: Instance) -> bool:
    """Whether the id says only the service and the address, as those do that a peer makes."""
    return shown.id == f"{shown.service.rpartition('/')[2]}-{shown.address}-{shown.port}"


def _sentence(change: InstanceChange, shown: Instance) -> str:
    why, is_one = change.why, change.number == 1
    if change.before is None:
        where = f" with {shown.netloc}" if is_one and not _is_named_by_address(shown) else ""
        if why == "unverified":
            verb = "is" if is_one else "are"
            return f"{verb} listed again, unverified: {shown.owner} may only be cut off"
        if why == "found":
            return f"{'was' if is_one else 'were'} received from {shown.owner}{where}"
        return f"{'was' if is_one else 'were'} registered at {shown.owner}{where}"
    if change.after is None:
        if why == "deregistered":
            return f"{'was' if is_one else 'were'} deregistered at {change.by}"
        return (_ENDS if is_one else _ENDS_OF_SEVERAL)[str(why)].format(owner=shown.owner)
    if why == "overridden" and shown.override is not None:
        return f"was set to {shown.status} by {_decision(shown.override)}"
    if why == "reported":
        output = f" ({' '.join(shown.output.split())})" if shown.output else ""
        return f"reports {shown.own_status}{output}"
    if why == "failing":
        return f"is failing: {shown.failing_reason}"
    if why == "resolved":
        if shown.ip is None:
            return f"has no IP address: {shown.address} does not resolve"
        return f"has the IP address {shown.ip}, to which {shown.address} resolves"
    if why == "replaced":
        names = ", ".join(name.replace("_", " ") for name in change.fields)
        return f"was registered again with other values: {names}"
    return _CHANGES[str(why)].format(owner=shown.owner, status=shown.status)


def _decision(override: Override) -> str:
    reason = "" if override.reason is None else f" ({override.reason})"
    own = override.hides
    hidden = "" if own is None else f", and to {own.status} by {_decision(own)}"
    return f"{override.by}{reason}{hidden}"


def _differences(
    before: Instance, after: Instance, names: tuple[str, ...]
) -> Iterator[tuple[str, tuple[str, str]]]:
    for name in names:
        old, new = getattr(before, name), getattr(after, name)
        if isinstance(old, Mapping):
            for key in sorted({*old, *new}):
                if old.get(key) != new.get(key):
                    yield f"{name}.{shorten(key)}", (_show(old.get(key)), _show(new.get(key)))
        else:
            yield name, (_show(old), _show(new))


def _show(value: object) -> str:
    match value:
        case None:
            return ""
        case bool():
            return "true" if value else "false"
        case tuple():
            return shorten(", ".join(map(str, value)))
        case Override():
            return shorten(f"{value.status} by {value.by}")
        case _:
            return shorten(str(value))


def _memory(instance: Instance | PackedInstance | None) -> int:
    """Return about how many bytes an instance keeps in memory."""
    if not isinstance(instance, Instance):
        return 0 if instance is None else instance.size
    texts = [*instance.tags, *instance.metadata, *instance.metadata.values(), *instance.ports]
    for check in instance.checks:
        texts += check.name, check.status, check.output
    content = "".join([instance.id, instance.output, instance.foreign, *texts])
    return _INSTANCE_BYTES + _TEXT_BYTES * len(texts) + len(content.encode(errors="replace"))


# Events of keys. The history does not have their values.


def describe_key(state: KeyValue) -> dict[str, Any]:
    """Return the fields of an event for a change of a key."""
    change, line = "written", f"was written by {state.by} ({_size(len(state.value))})"
    if state.is_deleted:
        change, line = "expired", "has expired"
        if state.by:
            change, line = "deleted", f"was deleted by {state.by}"
    return {
        "kind": "key",
        "change": change,
        "by": state.by or None,
        "key": state.key,
        "text": f"the key {state.key} {line}",
    }


def describe_found(count: int) -> dict[str, Any]:
    """Return the fields of one event for many older keys that arrived together."""
    return {
        "kind": "key",
        "change": "found",
        "count": count,
        "text": f"{count} keys were received from other peers",
    }


def describe_conflict(lost: KeyValue) -> dict[str, Any]:
    """Return the fields of an event for a write that lost to one whose writer had not seen it."""
    return {
        "kind": "key",
        "change": "conflict",
        "why": "traffic" if holds_rules(lost.key, lost.value) else None,
        "by": lost.by,
        "level": "warning",
        "key": lost.key,
        "text": f"the value that {lost.by} wrote to the key {lost.key} lost to a later write, whose"
        " writer had not seen it; it is kept as a conflict for a day",
    }


def _size(count: int) -> str:
    return "1 byte" if count == 1 else f"{count} bytes"


# Events of members, and of the peer itself, with the sentences of the log.

LIFE = {
    MemberJoined: "joined",
    MemberUpdated: "moved",
    MemberSuspected: "suspected",
    MemberFailed: "died",
    MemberLeft: "left",
    MemberReturned: "returned",
    MemberForgotten: "forgotten",
}
"""The `change` of events in a member's life, which are always written."""
OTHERS = {
    PathChanged: "path",
    MemberOutOfReach: "path",
    MemberContested: "conflict",
    NameConflict: "conflict",
    NameTaken: "conflict",
    ClockDiffers: "clock",
    ClockRefused: "clock",
    KeyRefused: "key-refused",
    OwnKeyRefused: "key-refused",
    VersionRefused: "protocol",
    ReleaseRefused: "protocol",
    Refuted: "refuted",
    EpochRaised: "restarted",
    EpochLowered: "restarted",
    Joined: "joined",
    MeshBegun: "joined",
    NobodyMet: "alone",
    MeshesMerged: "mesh",
    StrangeMeshMet: "mesh",
}
"""The `change` of events that may repeat, and so are limited.

Events that cause `reasons` are not here: the history has an event when a reason comes or goes.
"""


def describe_member(event: Event, line: EventLine) -> dict[str, Any]:
    """Return the fields of an event for an event of the core."""
    kind = type(event)
    fields = {
        "kind": "peer" if line.member is None else "member",
        "change": LIFE.get(kind) or OTHERS[kind],
        "level": line.level,
        "member": line.member,
        "text": line.text,
    }
    match event:
        case MemberFailed(_, by, definite):
            fields |= {"by": by or None, "why": "evidence" if definite else "silence"}
        case MemberSuspected(_, by):
            fields["by"] = by or None
        case MemberLeft(_, by) if by:
            fields |= {"by": by, "why": "removed"}
        case PathChanged(_, path):
            fields["why"] = path or "whole"
    member = getattr(event, "member", None)
    if member is not None:
        fields["address"] = format_address(member.address)
    return fields


def describe_maintenance(member: str, found: Maintenance | None) -> dict[str, Any]:
    """Return the fields of an event for the beginning or the end of a member's maintenance."""
    fields = {"kind": "member", "change": "maintenance", "member": member}
    if found is None:
        return {**fields, "why": "ended", "text": f"the maintenance of {member} has ended"}
    reason = f" ({found.reason})" if found.reason else ""
    return {**fields, "why": "began", "by": found.by, "text": f"{member} is in maintenance{reason}"}


# In seconds: the least time between two events of `OTHERS` for one member, so that a hostile peer
# cannot flood the history.
_PAUSE = 10.0
_REMEMBERED = 1024
# In seconds: a key that was written longer ago counts as "found".
_FRESH = 10.0
# If more keys are found in one turn, they share one event.
_FOUND_MOST = 16
# What the end of a reason means, by its code.
_RECOVERED = {
    "loss": "this peer reaches most of the members that it lists as alive",
    "isolated": "this peer no longer considers itself isolated",  # also at the time limit
    "overloaded": "this peer responds in time again",
    "unverified": "no instance is unverified any more",
    "not-joined": "this peer has joined the mesh, and has read its data",
    "catching-up": "this peer has caught up with its backlog of changes",
    "stalled": "this peer runs again after a pause",
    "disk": "this peer can write to its disk again",
    "keys-on-disk": "this peer no longer waits for keys from a disk",
    "missing-part": "this peer no longer waits for records of other members",
    "alone": "this peer is no longer alone",
    "from-disk": "responses no longer come from this peer's disk",
}


class HistoryRecorder:
    """A follower that writes the events of one peer into its log."""

    def __init__(
        self,
        log: EventLog,
        *,
        mesh: Replication,
        registry: Registry,
        kv: KeyValueStore,
        describe: Callable[[Event], EventLine | None],
    ) -> None:
        """`describe` returns the log line for an event."""
        self._log = log
        self._mesh = mesh
        self._registry = registry
        self._kv = kv
        self._describe = describe
        self._reasons: dict[str, Reason] = {}
        self._written_at = BoundedMap[tuple[str, str | None], float](_REMEMBERED)
        # The changes of this turn.
        self._instances: list[InstanceChange | Contested] = []
        self._keys: dict[str, None] = {}
        self._rules: set[str] = set()  # the keys that have traffic rules
        self._others: list[dict[str, Any]] = []
        registry.follow(self._instances.extend)
        registry.maintenances.notify = self._note_maintenance
        registry.lost_services.on_accepted = self._note_accepted_loss
        kv.subscribe("", self._note_key)
        kv.follow_conflicts(self._note_conflict)

    @property
    def deadline(self) -> float:
        """Zero if there are changes from outside a turn of the core."""
        return 0.0 if self._instances or self._keys or self._others else inf

    def tick(self, now: float) -> None:
        """Write the pending changes."""
        self.handle_all((), now)

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        """Write the events of the core, then the pending changes of registry and store."""
        at = self._mesh.clock.time(now) / 1000
        for event in events:
            if (line := self._describe(event)) is not None and self._is_written(event, line, now):
                self._log.add(at=at, **describe_member(event, line))
        changes = self._instances.copy()
        self._instances.clear()
        for change in changes:
            if isinstance(change, Contested) or not self._postpone(change, at):
                self._log.add(at=at, **describe_instance(change))
        for fields in self._drain_changes(at):
            self._log.add(at=at, **fields)

    def _postpone(self, change: InstanceChange, at: float) -> bool:
        """Write a change without describing it; return False if that would hold much memory."""
        before, after = change.before, change.after
        if isinstance(before, Instance) or isinstance(after, Instance):
            # Each object counts once: it is `after` in one event, and `before` in the next.
            held = max(_memory(before), _memory(after))
            if held > _MAX_HELD_BYTES:
                return False
        else:
            held = _memory(before) + _memory(after)
        shown = after or before
        assert shown is not None
        statuses = None
        if before is not None and after is not None and before.status != after.status:
            statuses = before.status, after.status
        event = Postponed(
            partial(describe_instance, change),
            at,
            service=shown.service,
            member=shown.owner,
            is_important=is_important_change(change.why, statuses),
        )
        self._log.postpone(event, held, min(len(change.fields), _FIELDS_MOST))
        return True

    def _drain_changes(self, at: float) -> Iterator[dict[str, Any]]:
        """Remove the other pending changes, and yield the fields of their events."""
        keys, self._keys = self._keys, {}
        states = [self._kv.state(key) for key in keys]
        ruled = {each.key for each in states if self._follow_rules(each)}
        found = [each for each in states if 0 < each.written_at < at - _FRESH]
        if len(found) > _FOUND_MOST:
            states = [each for each in states if not 0 < each.written_at < at - _FRESH]
            yield describe_found(len(found))
        for each in states:
            yield describe_key(each) | ({"why": "traffic"} if each.key in ruled else {})
        others, self._others = self._others, []
        yield from others
        yield from self._compare_reasons()

    def _follow_rules(self, state: KeyValue) -> bool:
        """Return whether a key has traffic rules, or had some before its deletion."""
        had_rules = state.key in self._rules
        self._rules.discard(state.key)
        if state.is_deleted:
            return had_rules
        if holds_rules(state.key, state.value):
            self._rules.add(state.key)
        return state.key in self._rules

    def _compare_reasons(self) -> Iterator[dict[str, Any]]:
        """Yield events for the reasons of degraded answers that have come or gone."""
        before = self._reasons
        reasons = self._reasons = {each.code: each for each in self._registry.reasons}
        if reasons.keys() == before.keys():
            return
        for code, reason in reasons.items():
            if code not in before:
                text = compose("responses may be out of date: ", join_reasons([reason]))
                yield _describe_reason("degraded", code, text, level="warning")
        for code in before:
            if code not in reasons:
                text = _RECOVERED.get(code, f"a fault is resolved (it was: {code})")
                yield _describe_reason("recovered", code, text, level="info")

    def note_region(
        self, region: str, change: str, level: str, text: str, service: str | None = None
    ) -> None:
        """Write a change of a region at the end of the turn."""
        event = {"kind": "region", "region": region, "change": change, "level": level, "text": text}
        self._others.append({**event, "service": service})

    def _note_maintenance(self, member: str, found: Maintenance | None) -> None:
        self._others.append(describe_maintenance(member, found))

    def _note_accepted_loss(self, service: str) -> None:
        text = f"an operator has accepted that {service} is lost"
        self._others.append(
            {"kind": "peer", "change": "loss-accepted", "service": service, "text": text}
        )

    def _note_key(self, key: str) -> None:
        self._keys[key] = None

    def _note_conflict(self, lost: KeyValue) -> None:
        self._others.append(describe_conflict(lost))

    def _is_written(self, event: Event, line: EventLine, now: float) -> bool:
        kind = type(event)
        if kind in LIFE:
            return True
        if kind not in OTHERS:
            return False
        about = kind.__name__, line.member
        if now < self._written_at.get(about, -inf) + _PAUSE:
            return False
        self._written_at.keep(about, now)
        return True


def _describe_reason(change: str, code: str, text: str, *, level: str) -> dict[str, Any]:
    return {"kind": "peer", "change": change, "why": code, "level": level, "text": text}
