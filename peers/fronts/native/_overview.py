"""All that an open dashboard keeps, in one answer: the peer, its problems, members and services.

The state is read once for all callers with the same scopes, only when one asks, and at most twice
a second; less often if it is large. A caller that gives the `version` that it has gets only the
rows that differ, from a state that was read after its request; so it sees its own changes. A first
request never waits for that.
"""

import os
from collections import Counter, deque
from collections.abc import Callable, Hashable, Iterator
from contextlib import closing
from functools import partial
from math import inf
from typing import Annotated, Literal, NotRequired, Protocol, TypedDict, cast

import trio

from gossamer.peers.model import (
    ALL_NAMESPACES,
    InfoJson,
    MemberInfo,
    MemberJson,
    PeerInfo,
    ServiceSummary,
    SummaryJson,
    is_generated_name,
    one_name,
)
from gossamer.peers.model.api import BoundedMap, Catalog, Operator, unguarded
from gossamer.peers.model.keepers import server_of, service_of
from gossamer.peers.system.http import (
    EVERYTHING,
    Answer,
    Contract,
    Parameter,
    Pending,
    Request,
    Response,
    Route,
    current_caller,
    encode_json,
    reading_any,
)

from ._attention import Lack, Past, ProblemJson, find_lack, find_problems

PAUSE = 0.5
"""The least time between two readings of the state."""
# Rows that are read in a second at most, so that a large mesh takes a few percent of a core.
_ROWS = 2500
PROBLEMS = 50
REMOVED = 2000
"""The removed names that are remembered; a caller that has missed more gets all rows."""
_NAMED_SERVICES = 4
_VIEWS = 16
_ANSWERS = 4
# Rows or events in one slice, which takes a few milliseconds.
_SLICE = 200


class WebServerJson(TypedDict):
    """The web server to which a member belongs."""

    id: Annotated[str, "The same for its workers and its keeper."]
    name: str
    service: Annotated[str | None, "As in its keeper's name; null without a keeper."]
    role: Literal["worker", "keeper"]


class OverviewMemberJson(MemberJson):
    """A member; its `root` is null while it is that of this peer."""

    in_sync: Annotated[bool, "Whether its digest is that of this peer."]
    cut_off: Annotated[bool, "Whether it is on the other side of a partition."]
    failing: Annotated[int, "How many of its instances that you may read fail."]
    services: NotRequired[
        Annotated[list[str], "If its name is generated: the first few services that it runs."]
    ]
    server: NotRequired[WebServerJson]


class OverviewServiceJson(SummaryJson):
    """A service."""

    unverified: Annotated[int, "How many of the `UP` instances are unverified."]
    failing: NotRequired[Annotated[int, "How many of them are marked as failing, if any."]]


class MemberChangesJson(TypedDict):
    """The members that differ from those of the given version."""

    whole: Annotated[bool, "Whether this is a full snapshot, which replaces your state."]
    removed: list[str]
    changed: list[OverviewMemberJson]


class ServiceChangesJson(TypedDict):
    """The same for the services of all namespaces that you may read."""

    whole: bool
    removed: list[str]
    changed: list[OverviewServiceJson]


class CallerJson(TypedDict):
    """The sender of the request."""

    name: Annotated[str | None, "That of its token or certificate."]
    scopes: Annotated[list[str] | None, "With those that they include; null if all is allowed."]


class OverviewJson(TypedDict):
    """The peer, what needs attention, and the members and services."""

    version: Annotated[str, "Give it as `since` to get only what has changed."]
    info: InfoJson
    problems: Annotated[list[ProblemJson], "The most severe problems, worst first."]
    problem_count: int
    delay: Annotated[float | None, "The latest median propagation delay, in seconds."]
    members: MemberChangesJson
    services: ServiceChangesJson
    caller: CallerJson


class Rows:
    """Encoded rows by name, each with the version in which it changed last."""

    def __init__(self) -> None:
        self._rows: dict[str, tuple[object, int, bytes]] = {}
        self._removed = deque[tuple[int, str]]()
        self._oldest = 1  # the first version from which all removals are known

    def put(self, name: str, state: object, version: int, show: Callable[[], object]) -> None:
        """Encode a row, unless its `state` is as before."""
        if (kept := self._rows.get(name)) is None or kept[0] != state:
            self._rows[name] = state, version, encode_json(show())

    def keep_only(self, names: set[str], version: int) -> None:
        """Remove all other rows."""
        for name in sorted(self._rows.keys() - names):
            del self._rows[name]
            self._removed.append((version, name))
        while len(self._removed) > REMOVED:
            self._oldest = self._removed.popleft()[0]

    def encode(self, since: int) -> bytes:
        """Return what has changed after a version."""
        whole = since < self._oldest
        removed = [] if whole else [name for version, name in self._removed if version > since]
        rows = (row for _, version, row in self._rows.values() if whole or version > since)
        head = encode_json({"whole": whole, "removed": removed})
        return b'%b,"changed":[%b]}' % (head[:-1], b",".join(rows))


class _WebServers(Protocol):
    def _server_number(self, member: str) -> int:
        """Return the number that the workers and the keeper of a web server share; else 0."""


class View:
    """The state as callers with the same scopes see it."""

    def __init__(self, catalog: Catalog, operator: Operator) -> None:
        self._catalog = catalog
        self._operator = operator
        self._lock = trio.Lock()
        # Versions of another view, or of an earlier run of the peer, mean nothing here.
        self._life = os.urandom(6).hex()
        self._version = 0
        # When the latest reading began, and the latest one that is complete.
        self._began_at = self._read_at = -inf
        self._pause = PAUSE
        self._members, self._services = Rows(), Rows()
        self._past = Past()
        self._place: str | None = None
        self._lacks: dict[str, tuple[int, Lack | None]] = {}
        self._head = b""
        self._answers = BoundedMap[int, bytes](_ANSWERS)

    async def answer(self, given: str, caller: CallerJson) -> Response:
        """Return what has changed since the `given` version."""
        life, _, number = given.partition("-")
        is_known = life == self._life and number.isdecimal() and len(number) < 19
        since = int(number) if is_known and int(number) <= self._version else 0
        asked_at = trio.current_time()
        if since:
            await trio.sleep_until(self._began_at + self._pause)
        async with self._lock:
            if self._read_at <= (asked_at - self._pause) or (since and self._read_at <= asked_at):
                self._began_at = trio.current_time()
                for _ in self._read():
                    await trio.lowlevel.checkpoint()
                self._read_at = self._began_at
            if (body := self._answers.get(since)) is None:
                rows = self._members.encode(since), self._services.encode(since)
                body = b'%b,"members":%b,"services":%b' % (self._head, *rows)
                self._answers.keep(since, body)
            return Response(200, b'%b,"caller":%b}' % (body, encode_json(caller)))

    def _read(self) -> Iterator[None]:
        """Read the state as the next version, in slices."""
        self._version += 1
        self._answers = BoundedMap(_ANSWERS)
        yield from self._read_events()
        members: list[MemberInfo] = []
        synced: set[str] = set()
        yield from self._read_members(members, synced)
        services: list[ServiceSummary] = []
        yield from self._read_services(services, _mesh_time(self._operator.info(), members))
        self._pause = max(PAUSE, (len(members) + len(services)) / _ROWS)
        info = self._operator.info()
        lacks = [lack for _, lack in self._lacks.values() if lack]
        problems = find_problems(info, members, services, lacks, self._past)
        yield
        cut_off = {name for each in problems if each.kind == "partition" for name in each.members}
        failing = Counter(x.owner for lack in lacks if not lack.is_planned for x in lack.instances)
        readable = {service.name for service in services}
        yield from self._put_members(members, synced, cut_off, failing, readable)
        delays = (each.delay_p50 for each in reversed(self._catalog.convergence()))
        shown = info.to_json()
        shown.pop("tokens", None)  # there may be thousands, and pages ask each second
        head = {
            "version": f"{self._life}-{self._version}",
            "info": shown,
            "problems": [each.to_json() for each in problems[:PROBLEMS]],
            "problem_count": len(problems),
            "delay": next(filter(None, delays), None),
        }
        self._head = encode_json(head)[:-1]

    def _read_events(self) -> Iterator[None]:
        since = self._place
        for important in (True, False):  # the history keeps important events for longer
            with closing(self._catalog.watch_events(since=since, important=important)) as watch:
                for number, event in enumerate(iter(watch.take, None), 1):
                    self._past.note(event)
                    if number % _SLICE == 0:
                        yield
                self._place = watch.place

    def _read_members(self, members: list[MemberInfo], synced: set[str]) -> Iterator[None]:
        # Each change anywhere changes the digest of all members that are in sync. They all get the
        # peer's own, as it is when the first one is read.
        info = self._operator.info()
        for each in self._catalog.each_member():
            members.append(each)
            if each.root == info.root or each.name == info.name:
                synced.add(each.name)
            if len(members) % _SLICE == 0:
                yield

    def _put_members(
        self,
        members: list[MemberInfo],
        synced: set[str],
        cut_off: set[str],
        failing: Counter[str],
        readable: set[str],
    ) -> Iterator[None]:
        server_number = cast(_WebServers, unguarded(self._catalog))._server_number
        # Of several keepers of a server, the one that has its instances counts.
        keepers = {
            server: member.name
            for member in sorted(members, key=lambda member: member.instances > 0)
            if server_of(member.name) and (server := server_number(member.name))
        }
        for number, each in enumerate(members, 1):
            in_sync, is_cut_off = each.name in synced, each.name in cut_off
            keeper = keepers.get(server := server_number(each.name))
            services = self._services_at(each.name, keeper, readable)
            labels: dict[str, object] = {"services": services} if services else {}
            if server:
                labels["server"] = _web_server(server, each.name, keeper)
            # Times are converted from a monotonic clock, so their last digits wander.
            state = (
                each.address, each.status, each.incarnation, each.epoch, each.zone, each.instances,
                each.path, each.path_way, each.conflict, each.rtt, each.version,
                each.drains, each.drained, each.settled, labels,
                each.maintenance, in_sync or each.root, round(each.since or 0), is_cut_off,
                each.clock_offset is None or round(each.clock_offset, 1), failing[each.name],
            )  # fmt: skip
            show = partial(
                _member, each, failing[each.name], labels, in_sync=in_sync, cut_off=is_cut_off
            )
            try:
                self._members.put(each.name, state, self._version, show)
            except Exception as error:  # noqa: BLE001 - one member must not hide the others
                self._catalog.set_aside(each, error, by="http")
            if number % _SLICE == 0:
                yield
        self._members.keep_only({each.name for each in members}, self._version)

    def _services_at(self, member: str, keeper: str | None, readable: set[str]) -> list[str]:
        """Return the services by which people recognize a member that they have not named."""
        if not (is_generated_name(member) or server_of(member)):
            return []
        catalog = unguarded(self._catalog)
        owners = [member, keeper] if keeper else [member]
        spelled = {service for owner in owners for service, _ in catalog.names_at(owner)}
        return sorted(readable.intersection(map(one_name, spelled)))[:_NAMED_SERVICES]

    def _read_services(self, services: list[ServiceSummary], now: float) -> Iterator[None]:
        lacks, work = {}, 0
        for each in self._catalog.each_service(ALL_NAMESPACES):
            services.append(each)
            state = each.statuses, each.unverified, each.failing
            self._services.put(each.name, state, self._version, partial(_service, each))
            work += 1
            if each.up < each.instances:
                index, kept = self._catalog.index(each.name), self._lacks.get(each.name)
                if kept is None or kept[0] != index or (kept[1] and kept[1].valid_until <= now):
                    found = self._catalog.peek(each.name, lambda one: one.status != "UP")
                    kept = index, find_lack(each, found, self._past, now)
                    work += each.instances // 50 + each.instances - each.up
                lacks[each.name] = kept
            if work >= _SLICE:
                work = 0
                yield
        self._lacks = lacks
        self._services.keep_only({each.name for each in services}, self._version)


def _mesh_time(info: PeerInfo, members: list[MemberInfo]) -> float:
    started = next((each.since for each in members if each.name == info.name), None)
    return (started or 0.0) + info.uptime - (info.clock_offset or 0.0)


def _member(
    member: MemberInfo, failing: int, labels: dict[str, object], *, in_sync: bool, cut_off: bool
) -> object:
    shown = {**member.to_json(), "root": None if in_sync else member.root, **labels}
    return {**shown, "in_sync": in_sync, "cut_off": cut_off, "failing": failing}


def _web_server(number: int, member: str, keeper: str | None) -> WebServerJson:
    host = member.rpartition("-")[0] if is_generated_name(member) else member
    return {
        "id": f"{number:08x}",
        "name": server_of(keeper or "") or host,
        "service": service_of(keeper or ""),
        "role": "keeper" if server_of(member) else "worker",
    }


def _service(service: ServiceSummary) -> object:
    shown = {**service.to_json(), "unverified": service.unverified}
    return {**shown, "failing": sum(service.failing.values())} if service.failing else shown


class OverviewRoutes:
    """The route of the dashboard's state."""

    def __init__(self, catalog: Catalog, operator: Operator) -> None:
        self._new_view = partial(View, catalog, operator)
        self._views = BoundedMap[Hashable, View](_VIEWS)

    def routes(self) -> list[Route]:
        """Return the routes."""
        since = Parameter(
            "since", "The `version` of an earlier response: return only what differs."
        )
        contract = Contract(query=(since,), answer=OverviewJson)
        return [Route("GET", "/v1/overview", self._overview, contract, scope=reading_any)]

    def _overview(self, request: Request) -> Answer:
        """Return the peer, what needs attention, and all members and services, or their changes."""
        name, scopes = current_caller().name, current_caller().scopes
        caller = CallerJson(name=name, scopes=None if scopes is EVERYTHING else [*scopes.texts])
        view = self._views.get(scopes) or self._new_view()
        self._views.keep(scopes, view)
        since = request.arguments.get("since") or ""
        return Pending(partial(view.answer, since, caller), abandoned=False)
