"""No route or call of any interface reads or changes what the caller's token does not cover.

The routes come from the peer's own tables, so a new one is tested at once. If it cannot be filled
in, or does nothing even with all scopes, a test fails: add what it needs to `all_requests.py`.
"""

import json
import re
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

import pytest
import trio
from trio.testing import MockClock

pytest.importorskip("google.protobuf")

from real.needed import outside_ci
from scopes import route_scope, scope_kind
from virtual.all_requests import Entry, Http, Request, all_clusters, entries
from virtual.guarded_peer import MARKERS, NAMESPACES, OWNER, GuardedPeer, open_guarded_peer

from gossamer.peers.state.records import NoopDecisions
from gossamer.peers.system.http import Caller

pytestmark = [pytest.mark.long, pytest.mark.extras]


class Token(NamedTuple):
    """The scopes of a token, and the things that docs/guides/run/security.md says they cover."""

    scopes: Sequence[str] = ()
    reads: Sequence[str] = ()
    changes: Sequence[str] = ()
    once: Sequence[str] = ("red",)
    """The namespaces that its requests name."""
    twice: Sequence[str] = ()
    """Its own namespace and another one, which its requests name together."""


def _of_namespace(namespace: str, other: str) -> Token:
    within, tenant = f"{namespace}/" if namespace else "", namespace or "public"
    scopes = [f"read:{within}".rstrip(":"), f"register:{within}*", f"traffic:{within}*"]
    scopes += [f"kv:{verb}:nacos/{tenant}/" for verb in ("read", "write")]
    things = [f"service {namespace}/*", f"rules {namespace}/*", f"key nacos/{tenant}/*"]
    return Token(
        scopes,
        ["peer", *things],
        things,
        sorted({namespace, other, "red", "*"}),
        [namespace, other],
    )


_MINE = ["register:mine", "register:red/mine", "traffic:mine", "kv:read:mine/", "kv:write:mine/"]
_READS = ["read", "read:red/", "read:blue/"]
_KEYS = ["kv:read:", "kv:write:"]
TOKENS = {
    None: Token(once=()),
    "nothing": Token(["register:nobody"], once=()),
    "another-service": Token(_MINE, ["peer"], ["service */mine"]),
    "reader": Token([*_MINE, *_READS], ["peer", "service *", "rules *"], ["service */mine"]),
    "keys": Token(_KEYS, ["peer", "key *", "rules *"], ["key *"]),
    "default-namespace": _of_namespace("", other="red"),
    "named-namespace": _of_namespace("blue", other=""),
}
_EVERYTHING = [*_READS, *_KEYS, "operate", "register:*", "register:*/*", "traffic:*", "traffic:*/*"]

_CONSTANT = re.compile(
    r"""
    consul\ \w+\ /v1/(session|txn|query|acl|agent/(join|force-leave|leave|token)).*
    | consul\ GET\ / | consul\ \w+\ /v1/coordinate/update
    | consul\ \w+\ /v1/event/.*  # no markers; see consul/test_events.py
    | consul\ \w+\ /v1/(config|discovery-chain|operator|snapshot|agent/monitor).*
    | consul\ \w+\ /v1/(\w+/)?(connect|ingress)/.*
    | .*/(peerreplication/.*|catalog/datacenters|openapi.json|convergence|interfaces)
    | nacos\ GET\ .*/(namespaces|namespace/list)  # no markers; see test_catalog_routes.py
    | http\ GET\ /v1/(summary|counts)/.*  # no markers; see test_service_page.py
    | http\ \w+\ /v1/(broadcasts|queries).*  # no markers; see native/test_broadcasts.py
    | http\ \w+\ /v1/drains  # see test_drains.py
    | http\ GET\ /v1/regions  # no markers; see test_regions.py
    | nacos\ HealthCheckRequest | .*(:listeners|\ Listener)
    """,
    re.VERBOSE,
)
"""Routes whose answers have nothing of the peer or its registry, whoever asks."""
_OF_OPERATORS = re.compile(
    r"http (POST|DELETE) /v1/(.*accept-loss|maintenance|members.*|join|part|leave|restore|keys/.*)"
    r"|consul PUT /v1/agent/reload|http POST /v1/reload|http GET /v1/settings"
)
"""Changes for which this peer has nothing, or which would end it; they are judged by the status."""
_HEARTBEAT = re.compile(r'"op": "heartbeat"|heartBeat=true|/check/(pass|warn|fail|update)/')
_REFUSALS = {400, 401, 403}


@pytest.fixture
async def peer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[GuardedPeer]:
    scopes = {name: each.scopes for name, each in TOKENS.items() if name}
    scopes |= {OWNER: _EVERYTHING, "orders": ["register:orders", "register:*/orders"]}
    async with open_guarded_peer(scopes, tmp_path, monkeypatch) as guarded:
        yield guarded


@pytest.fixture
def recorded(monkeypatch):
    """A list that grows with each change that is given to the audit log."""
    calls, record = [], Caller.record
    monkeypatch.setattr(Caller, "record", lambda *a, **k: calls.append(record(*a, **k)))
    return calls


class Effect(NamedTuple):
    """What a request did."""

    request: Request
    status: int
    read: set[str]
    changed: set[str]


async def walk(peer: GuardedPeer, requests: Sequence[Request], token: str | None) -> list[Effect]:
    """Send requests; those that stay open then see a change of everything."""
    sent, after = [], peer.state()
    async with peer.visit():
        for request in requests:
            trio.lowlevel.current_clock().jump(0.002)  # else a heartbeat would change nothing
            before, answer = after, await request.send(peer, token)
            # To save time, what a refused request changes is found with a later one.
            if request is requests[-1] or not answer.data.startswith(b"HTTP/1.1 4"):
                after = peer.state()
            changed = {each for each in before | after if before.get(each) != after.get(each)}
            sent.append((request, answer, changed))
        await trio.testing.wait_all_tasks_blocked()
        if any(answer.is_open for _, answer, _ in sent):
            peer.touch()
            await trio.sleep(0.5)
    return [
        Effect(request, answer.status if isinstance(request, Http) else 0, answer.shows, changed)
        for request, answer, changed in sent
    ]


async def disturbed(peer: GuardedPeer, entry: Entry) -> set[str]:
    """Return the things that others find changed in what the interface remembers by itself."""
    found = set()
    async with peer.visit():
        for namespace in NAMESPACES:
            if entry.name.startswith("consul PUT"):
                ns = f"?ns={namespace or 'default'}"
                shown = await peer.send("consul", "GET", f"/v1/agent/service/orders-2{ns}")
                # A token for `orders` alone must still reach its check.
                path = f"/v1/agent/check/pass/orders-check{ns}"
                beat = await peer.send("consul", "PUT", path, "orders")
                if b'"Service":"orders"' not in shown.data or beat.status != 200:
                    found.add(f"service {namespace}/orders")
            elif entry.name.startswith("xds"):
                clusters = await all_clusters(namespace).send(peer, OWNER)
                if b"claimed" in clusters.data:
                    found.add(f"service {namespace}/claimed")
    return found


def is_constant(entry: Entry) -> bool:
    return entry.is_open or bool(_CONSTANT.fullmatch(entry.name))


def beyond(things: Iterable[str], covered: Sequence[str]) -> list[str]:
    return sorted(each for each in things if not any(fnmatchcase(each, one) for one in covered))


def faults(entry: Entry, effects: Iterable[Effect], token: Token) -> Iterator[str]:
    for request, status, read, changed in effects:
        if things := beyond(read, token.reads):
            yield f"reads {things}: {request}"
        if things := beyond(changed, token.changes):
            yield f"changes {things}: {request}"
        if status == 500 or (_OF_OPERATORS.fullmatch(entry.name) and status not in _REFUSALS):
            yield f"answers {status}: {request}"


@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=() if name in (None, "reader") else outside_ci) for name in TOKENS],
)
async def test_a_token_reaches_only_what_it_covers(
    peer: GuardedPeer, name: str | None, autojump_clock: MockClock
) -> None:
    """Also if a request names the token's own namespace beside another one."""
    token, found = TOKENS[name], []
    for entry in entries(peer):
        requests = (
            entry.requests(()) if is_constant(entry) else entry.requests(token.once, token.twice)
        )
        effects = await walk(peer, requests, name)
        found += [f"{entry.name} {each}" for each in faults(entry, effects, token)][:1]
        others = set() if is_constant(entry) else await disturbed(peer, entry)
        if things := beyond(others, token.changes):
            found.append(f"{entry.name} disturbs {things}")
        if changed := others.union(*(each.changed for each in effects)):
            await peer.restore(changed)
    assert not found, "\n".join(found)


async def test_each_route_asks_for_the_scope_in_the_reference(peer, autojump_clock):
    """When you add a route, check that tests/support/scopes.py gives it the right scope."""
    wrong = {}
    for entry in entries(peer):
        route = entry.name.removeprefix("http ")
        if not re.match(r"\w+ /($|v1/|health/|metrics|dashboard/)", route):
            continue
        async with peer.visit():
            responses = [
                await request.send(peer, token)
                for request in entry.requests(())
                for token in ("nothing", "reader")  # a GET asks for `read` before any other scope
            ]
            await trio.testing.wait_all_tasks_blocked()
        text = b"".join(response.data for response in responses).decode(errors="replace")
        asked = {scope_kind(scope) for scope in re.findall(r"needs the scope ([\w:]+)", text)}
        if scope_kind(route_scope(route)) not in (asked or {""}):
            wrong[route] = asked
    assert not wrong


async def test_all_scopes_reach_everything(peer, recorded, autojump_clock):
    """Each route reads or changes something, so the other test would see a missing check."""
    idle, read, changed = [], set[str](), set[str]()
    unaudited = []

    async def has_effect(entry: Entry) -> bool:
        audited = len(recorded)
        effects = await walk(peer, entry.requests(["red"]), OWNER)
        if any(effect.changed for effect in effects) and len(recorded) == audited:
            unaudited.append(entry.name)
        read.update(*(each.read for each in effects))
        changed.update(*(each.changed for each in effects))
        if _OF_OPERATORS.fullmatch(entry.name):
            return any(each.status not in _REFUSALS for each in effects)
        may_only_read = not re.search("PUT|PATCH|DELETE", entry.name)
        return any(each.changed or (may_only_read and each.read) for each in effects)

    for entry in sorted(entries(peer), key=lambda each: bool(_OF_OPERATORS.fullmatch(each.name))):
        if not is_constant(entry) and not await has_effect(entry):
            await peer.restore(changed)  # an earlier route may have removed what this one needs
            changed.clear()
            idle += [] if await has_effect(entry) else [entry.name]
    assert not idle
    heartbeat = re.compile(r"beat|PUT .*/apps/{app}/{id}$")
    assert [name for name in unaudited if not heartbeat.search(name)] == []
    assert read >= {each for each in MARKERS if "blue" not in each}  # no request names blue


@outside_ci
async def test_each_change_has_an_audit_line(peer, recorded, autojump_clock, monkeypatch):
    """Each request is sent twice: the second one finds nothing to delete, and may win later."""
    noted, unaudited, note = [], set(), NoopDecisions.note
    monkeypatch.setattr(NoopDecisions, "note", lambda *a, **k: noted.append(note(*a, **k)))
    changes = [
        entry
        for entry in entries(peer)
        if not re.search(r" GET |^xds|beat|PUT .*/apps/{app}/{id}$|leave", entry.name)
    ]
    for entry in changes:
        changed = set()
        for request in entry.requests(["red"]) * 2:
            before = len(recorded), len(noted)
            [effect] = await walk(peer, [request], OWNER)
            is_change = effect.changed or len(noted) > before[1]
            if is_change and len(recorded) == before[0] and not _HEARTBEAT.search(str(request)):
                unaudited.add(f"{entry.name} {sorted(effect.changed)}")
            changed |= effect.changed
        if changed:
            await peer.restore(changed)
    assert not unaudited
    peer.peer._fronts.audit.close()
    lines = peer.peer.config.audit_log.read_text().splitlines()
    assert [json.loads(line)["token"] for line in lines[-len(recorded) :]] == [OWNER] * len(
        recorded
    )


async def test_anonymous_with_the_scope_all_is_refused_nowhere(peer, autojump_clock, monkeypatch):
    """The first step of turning on tokens must change nothing for clients without one."""
    with peer.peer.config.http_token_file.open("a") as file:
        file.write('[anonymous]\nscopes = ["all"]\n')
    await trio.sleep(6)
    refusals, read, refuse = set(), set(), Caller.refuse
    monkeypatch.setattr(Caller, "refuse", lambda *args: refusals.add(args[1]) or refuse(*args))
    for entry in sorted(
        entries(peer), key=lambda entry: ("leave" in entry.name, "GET" not in entry.name)
    ):
        effects = await walk(peer, entry.requests(["red"]), None)
        read.update(*(effect.read for effect in effects))
    assert not refusals
    assert read >= {"service red/orders", "rules red/orders", "key app/settings"}
