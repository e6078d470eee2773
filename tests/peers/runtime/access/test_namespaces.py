"""A request has one namespace, and the scopes of that namespace are all that it needs."""

from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from vendors.eureka import instance
from virtual.guarded_peer import OWNER, open_guarded_peer
from virtual.http_wire import HttpLab, Reply, serve_lab
from virtual.whole_peers import open_town

from gossamer.gossip import SetAside
from gossamer.peers import BadInput, Peer, PeerConfig
from gossamer.peers.fronts.eureka.server import EurekaMount
from gossamer.peers.fronts.kv import KeyValueMount
from gossamer.peers.fronts.native import NativeMount
from gossamer.peers.fronts.prometheus import PrometheusMount
from gossamer.peers.model import FailingComponent
from gossamer.peers.model.api import PEER, within
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.system.http import (
    Caller,
    HttpError,
    HttpFront,
    NamespaceNames,
    Request,
    Scopes,
    begin_request,
)

SCOPES = {
    "default": ["read"],
    "red": ["read:red/"],
    "both": ["read:red/", "read:blue/", "register:red/*", "register:blue/*"],
    "writer": ["register:red/*", "traffic:red/*"],
    "keys": ["kv:read:gossamer/"],
    "none": [],
}
ALL_SCOPES = ["operate", "read:*/", "register:*", "register:*/*", "traffic:*", "traffic:*/*"]
ALL_SCOPES += ["kv:read:", "kv:write:"]
RULES = "gossamer/traffic/"
STREAM = {"Accept": "text/event-stream"}


@dataclass
class Guarded:
    """A peer with tokens, and with `orders` and its rules in three namespaces."""

    peer: Peer
    file: Path
    access: Authenticator
    lab: HttpLab

    async def ask(
        self, who: str, target: str, method: str = "GET", body: object = None, **headers: str
    ) -> Reply:
        return await self.lab.connect().ask(method, target, body, **bearer(who), **headers)

    async def read(self, who: str, target: str) -> Any:
        reply = await self.ask(who, target)
        assert reply.status == 200, reply
        return reply.json


def bearer(who: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {who}-secret-0123456789"}


def write_tokens(file: Path, scopes: dict[str, list[str]]) -> None:
    entry = '[{0}]\ntoken = "{0}-secret-0123456789"\nscopes = {1}\n'
    file.write_text("".join(entry.format(*each) for each in scopes.items()))
    file.chmod(0o600)


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Guarded]:
    file = tmp_path / "tokens.toml"
    write_tokens(file, SCOPES)
    async with open_town() as town:
        peer = await town.start(1)
        for port, namespace in enumerate(("", "red", "blue"), 1):
            made = peer.register("orders", id="a", port=port, namespace=namespace)
            peer.kv.put(RULES + made.service, f"retries = {port}")
        access = Authenticator(PeerConfig(name="p1", http_token_file=file))
        mounts = [
            NativeMount(access.guard_operator(peer)),
            KeyValueMount(access.guard_keys(peer.kv)),
            EurekaMount(),
            PrometheusMount(),
        ]
        async with serve_lab(HttpFront(mounts, access=access).server(peer)) as lab:
            await trio.sleep(1)
            yield Guarded(peer, file, access, lab)


NAMES = NamespaceNames(
    query=("ns",),
    header=b"x-ns",
    body=lambda request: [request.body.decode()],
    service=("name",),
    default="default",
)


@pytest.mark.parametrize(
    ("query", "header", "body", "found"),
    [
        ("", None, b"", ""),
        ("ns=default", b"", b"", ""),
        ("ns=red&ns=red&name=red%2Fx", b"red", b"red", "red"),
        ("ns=", b"red", b"", "red"),
        ("n%73=red", None, b"", "red"),
        ("name=red/x", None, b"", "red"),
        ("ns=&ns=red", None, b"", None),
        ("ns=red&n%73=blue", None, b"", None),
        ("ns=default", b"red", b"", None),
        ("ns=red", None, b"blue", None),
        ("ns=red&name=blue/x", None, b"", None),
        ("ns=default&name=blue/x", None, b"", None),
        ("ns=*", None, b"", None),
        ("ns=%FF", None, b"", None),
        ("namespace=red", None, b"", None),
        ("x=1&n%61mespace=red", None, b"", None),
        ("NS=red", None, b"", None),
        ("ns=red&namespace=blue", None, b"", None),
        ("ns=red&tenant=public", None, b"", None),
        ("ns=red&namespace=red&namespaceId=", None, b"", "red"),
        ("namespace=default&namespaceId=public&meta.ns=red", None, b"", ""),
    ],
)
def test_all_places_of_a_request_must_agree(
    query: str, header: bytes | None, body: bytes, found: str | None
) -> None:
    request = Request("PUT", (), query, [] if header is None else [(b"x-ns", header)], body=body)
    if found is None:
        with pytest.raises(HttpError) as refusal:
            NAMES.read(request)
        assert refusal.value.status == 400
    else:
        assert NAMES.read(request) == found


@pytest.mark.long
@pytest.mark.parametrize(
    ("method", "target", "body"),
    [
        ("DELETE", "/v1/services/blue%2Forders/instances/a?namespace=red", None),
        ("GET", "/v1/services/blue%2Forders?namespace=red", None),
        ("PUT", "/v1/services/orders/instances/a?namespace=red", {"port": 9, "namespace": "blue"}),
        ("GET", "/v1/watch?service=blue/orders&namespace=red", None),
        ("GET", "/v1/events?service=blue/orders&namespace=red", None),
        ("GET", "/v1/sd/prometheus?service=blue/orders&namespace=red", None),
        ("DELETE", "/eureka/ns/red/apps/blue%2Forders/a", None),
        ("DELETE", "/eureka/ns/red/apps/orders/a?namespace=blue", None),
        ("DELETE", "/eureka/apps/orders/a?namespace=blue", None),
    ],
)
async def test_two_namespaces_are_refused(
    site: Guarded, method: str, target: str, body: object, autojump_clock: MockClock
) -> None:
    index = site.peer.index(None)
    assert (await site.ask("both", target, method, body)).status == 400
    assert site.peer.index(None) == index


@pytest.mark.parametrize(
    "headers",
    [
        {},
        {"Connection": "close", "Accept": "application/json"},
        {"User-Agent": "python-httpx/0.28.1"},
        {"User-Agent": "curl/8.5.0"},
        {"User-Agent": "gossamer/0.21.0"},
    ],
)
async def test_a_request_that_names_two_namespaces_is_refused_for_any_client(
    site: Guarded, headers: dict[str, str], autojump_clock: MockClock
) -> None:
    refused = await site.ask("both", "/v1/services/blue%2Forders?namespace=red", **headers)
    assert (refused.status, refused.json["field"]) == (400, "namespace")
    found = await site.ask("both", "/v1/services/blue%2Forders?namespace=blue", **headers)
    assert found.json["service"] == "blue/orders"


async def test_the_guard_checks_the_default_namespace(
    site: Guarded, autojump_clock: MockClock
) -> None:
    guarded = site.access.guard(site.peer, lambda _: ())
    begin_request(Caller("red", Scopes(SCOPES["red"])))
    for name in ("lookup", "knows", "traffic", "index", "watch"):
        with pytest.raises(HttpError, match=r"scope read\.$"):
            getattr(guarded, name)("orders")
    for name in ("services", "ended"):
        with pytest.raises(HttpError, match=r"scope read\.$"):
            getattr(guarded, name)()


async def test_an_operation_without_a_subject_is_refused(
    site: Guarded, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    monkeypatch.setitem(PEER, "silence", replace(PEER["silence"], subject=None))
    for catalog in (site.access.guard(site.peer, lambda _: ()), within(site.peer, "red")):
        with pytest.raises(AttributeError, match="silence is not for"):
            catalog.silence("orders", "a")


async def test_a_front_cannot_leave_its_namespace(site: Guarded, autojump_clock: MockClock) -> None:
    with pytest.raises(BadInput, match="both named"):
        within(site.peer, "red").deregister("blue/orders", "a")


async def test_the_scope_to_register_suffices(site: Guarded, autojump_clock: MockClock) -> None:
    one = "/v1/services/bills/instances/b?namespace="
    assert (await site.ask("writer", f"{one}red", "PUT", {"port": 1})).status == 201
    assert (
        "register:blue/bills" in (await site.ask("writer", f"{one}blue", "PUT", {"port": 1})).error
    )
    assert (await site.ask("writer", f"{one}red")).status == 403
    body = {"instance": instance(1)}
    for base, status in (("/eureka", 403), ("/eureka/ns/red", 204)):
        assert (await site.ask("writer", f"{base}/apps/ORDERS", "POST", body)).status == status
    assert len(site.peer.lookup("red/orders")) == 2


async def test_a_wait_for_the_list_of_a_namespace_wakes(
    site: Guarded, autojump_clock: MockClock
) -> None:
    wire, index = site.lab.connect(), site.peer.index(None)
    await wire.send("GET", f"/v1/services?namespace=red&wait=60&index={index}", **bearer("red"))
    await trio.sleep(1)
    site.peer.register("bills", port=1, namespace="red")
    with trio.fail_after(1):
        assert len((await wire.reply()).json["services"]) == 2


async def test_lists_of_all_namespaces_have_the_readable_ones(
    site: Guarded, autojump_clock: MockClock
) -> None:
    listed = await site.read("red", "/v1/services?namespace=*")
    assert [each["name"] for each in listed["services"]] == ["red/orders"]
    (target,) = await site.read("red", "/v1/sd/prometheus?namespace=*")
    assert target["labels"]["__meta_gossamer_namespace"] == "red"
    assert target["labels"]["__meta_gossamer_service"] == "orders"
    for query in ("namespace=*", "service=*/"):
        wire = site.lab.connect()
        await wire.send("GET", f"/v1/watch?{query}", **bearer("red"))
        await wire.head()
        assert b'"service":"red/orders"' in await wire.piece()
        assert b"still here" in await wire.piece()


@pytest.mark.parametrize(
    ("who", "query", "service"),
    [
        ("red", "", "red/orders"),
        ("default", "", "orders"),
        ("both", "?namespace=red", "red/orders"),
    ],
)
async def test_events_are_those_of_a_namespace(
    site: Guarded, who: str, query: str, service: str, autojump_clock: MockClock
) -> None:
    events = (await site.read(who, f"/v1/events{query}"))["events"]
    assert {each["service"] or each["key"] for each in events} - {None} == {
        service,
        RULES + service,
    }


async def test_a_summary_of_events_is_not_shared_with_other_scopes(
    site: Guarded, autojump_clock: MockClock
) -> None:
    for who, service in (("red", "red/orders"), ("default", "orders"), ("red", "red/orders")):
        lines = (await site.read(who, "/v1/events/summary?kind=instance"))["lines"]
        assert {part.get("service") for each in lines for part in each["parts"]} == {None, service}


@pytest.mark.parametrize(
    "path", ["info", "members", "members?namespace=red", "convergence", "openapi.json"]
)
async def test_the_mesh_is_shown_to_the_reader_of_any_namespace(
    site: Guarded, path: str, autojump_clock: MockClock
) -> None:
    assert (await site.ask("red", f"/v1/{path}")).status == 200
    assert (await site.ask("writer", f"/v1/{path}")).status == 403


async def test_traffic_rules_belong_to_their_namespace(
    site: Guarded, autojump_clock: MockClock
) -> None:
    """One caller's list is not the cached one of another."""
    for who, service, other in (
        ("default", "orders", "red/orders"),
        ("red", "red/orders", "orders"),
    ):
        assert (await site.read(who, f"/v1/kv/{RULES}?keys&recurse"))["keys"] == [RULES + service]
        items = (await site.read(who, f"/v1/kv/{RULES}?recurse"))["items"]
        assert [each["key"] for each in items] == [RULES + service]
        assert (await site.ask(who, f"/v1/kv/{RULES}{service}")).status == 200
        assert (await site.ask(who, f"/v1/kv/{RULES}{other}")).status == 403
    assert not (await site.read("red", f"/v1/kv/{RULES}orders?history"))["items"]
    wire = site.lab.connect()
    await wire.send("GET", f"/v1/kv/{RULES}", **bearer("red"), **STREAM)
    await wire.head()
    assert b"traffic/red/orders" in await wire.piece()
    assert (await wire.piece()).startswith(b"id: ")


@pytest.mark.parametrize("value", ["a note", 'password = "x"', "# a comment"])
async def test_a_value_that_is_no_rule_needs_the_scope_of_keys(
    site: Guarded, value: str, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    # As a peer of an earlier version has stored it.
    monkeypatch.setattr(
        "gossamer.peers.state.kv._record_format.clean_rules", lambda data, _: data, raising=False
    )
    site.peer.kv.put(f"{RULES}note", value)
    await trio.sleep(1)
    assert "kv:read:" in (await site.ask("default", f"/v1/kv/{RULES}note")).error
    for target in (f"kv/{RULES}?recurse", f"kv/{RULES}?keys", f"kv/{RULES}note?history", "events"):
        assert b"traffic/note" not in (await site.ask("default", f"/v1/{target}")).body
    assert (await site.ask("keys", f"/v1/kv/{RULES}note")).body == value.encode()


@pytest.mark.parametrize(("scopes", "status"), [({}, 401), ({"red": ["read"]}, 403)])
async def test_idle_answers_end_with_their_right(
    site: Guarded, scopes: dict[str, list[str]], status: int, autojump_clock: MockClock
) -> None:
    """Those of other tokens go on."""
    streams = [site.lab.connect() for _ in range(3)]
    poll, other = site.lab.connect(), site.lab.connect()
    for each in streams:
        await each.send("GET", "/v1/events?namespace=red&last=0", **bearer("red"), **STREAM)
        await each.head()
    for wire, who in ((poll, "red"), (other, "both")):
        await wire.send("GET", "/v1/services/bills?namespace=red&wait=300", **bearer(who))
    await trio.sleep(2)
    write_tokens(site.file, {"both": SCOPES["both"], **scopes})
    site.access.reload()
    with trio.fail_after(1.5):
        assert (await poll.reply()).status == status
        assert [await each.stream.receive_some() for each in streams] == [b""] * 3
    site.peer.register("bills", port=1, namespace="red")
    assert (await other.reply()).status == 200


@pytest.mark.parametrize(
    "target", ["/v1/services/orders/instances/b", "/v1/kv/a", "/eureka/apps/orders/a"]
)
async def test_the_header_of_consul_is_not_dropped(
    site: Guarded, target: str, autojump_clock: MockClock
) -> None:
    reply = await site.ask("both", target, "DELETE", **{"X-Consul-Namespace": "red"})
    assert (reply.status, b"namespace" in reply.body) == (400, True)


async def test_metadata_of_eureka_may_be_called_namespace(
    site: Guarded, autojump_clock: MockClock
) -> None:
    await site.ask("both", "/eureka/ns/red/apps/orders/a/metadata?namespace=x", "PUT")
    assert [each.metadata for each in site.peer.lookup("red/orders")] == [{"namespace": "x"}]


async def test_a_batch_has_the_namespace_of_its_query(
    site: Guarded, autojump_clock: MockClock
) -> None:
    one = {"op": "register", "service": "bills", "id": "a", "port": 1}
    body = {"operations": [one, one | {"namespace": "blue"}, one | {"service": "blue/bills"}]}
    reply = await site.ask("both", "/v1/batch?namespace=red", "POST", body)
    assert [each["status"] for each in reply.json["results"]] == [201, 400, 400]
    assert site.peer.lookup("red/bills")


async def test_a_token_without_scopes_may_do_nothing(
    site: Guarded, autojump_clock: MockClock
) -> None:
    for method in ("GET", "DELETE"):
        assert (await site.ask("none", "/v1/services/orders/instances/a", method)).status == 403


async def test_each_change_of_tokens_is_logged(
    site: Guarded, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "gossamer")
    for number in range(1, 120):
        write_tokens(site.file, {"x" * number: ["read"]})
        site.access.reload()
        site.access.reload()  # as each port of a peer does
    assert caplog.text.count(f"read {site.file} again") == 119


@pytest.mark.parametrize(("who", "shown"), [("default", ["orders"]), ("red", ["red/orders"])])
async def test_info_names_no_service_of_another_namespace(
    site: Guarded,
    who: str,
    shown: list[str],
    monkeypatch: pytest.MonkeyPatch,
    autojump_clock: MockClock,
) -> None:
    names = (("i", "orders"), ("ni", "red/orders"), ("ni", "blue/orders"))
    info = replace(
        site.peer.info(),
        set_aside=tuple(SetAside("dns", "p1", f"{a}\n{b}\na", 1, b) for a, b in names),
        failing=(FailingComponent("file", True, 1, 0.0, "blue/orders has no port"),),
    )
    monkeypatch.setattr(Peer, "info", lambda _: info)
    reply = await site.ask(who, "/v1/info")
    assert [each["reason"] for each in reply.json["set_aside"]] == shown
    assert b"blue/" not in reply.body


@pytest.mark.long
@pytest.mark.extras
async def test_rules_and_other_values_need_their_own_scopes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    scopes = {OWNER: ALL_SCOPES, "rules": ["traffic:*", "read", "kv:read:"]}
    async with open_guarded_peer(scopes, tmp_path, monkeypatch) as guarded:
        guarded.peer.kv.put(f"{RULES}note", "precious")
        for port in ("http", "consul"):
            for method, key, body in (
                ("PUT", "new", b"hello"),
                ("PUT", "note", b"retries = 1"),
                ("DELETE", "note", b""),
            ):
                reply = await guarded.send(port, method, f"/v1/kv/{RULES}{key}", "rules", body)
                assert (reply.status, b"kv:write:" in reply.data) == (403, True)
            reply = await guarded.send(port, "PUT", f"/v1/kv/{RULES}notes", "rules", b"retries=1")
            assert reply.status in {200, 201}
        reply = await guarded.send("consul", "DELETE", f"/v1/kv/{RULES}note?recurse", "rules")
        assert reply.status == 403
        assert guarded.peer.kv.keys(f"{RULES}note") == [f"{RULES}note", f"{RULES}notes"]


@pytest.mark.long
@pytest.mark.extras
async def test_consul_reads_a_field_that_is_given_twice_and_shows_the_mesh_to_all(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    scopes = {OWNER: ALL_SCOPES, "red": ["read:red/"]}
    async with open_guarded_peer(scopes, tmp_path, monkeypatch) as guarded:
        for second, status in ((b"blue", 400), (b"", 200)):
            body = b'{"Name": "twice", "Port": 1, "Namespace": "red", "Namespace": "%b"}' % second
            reply = await guarded.send("consul", "PUT", "/v1/agent/service/register", body=body)
            assert reply.status == status
        assert guarded.peer.lookup("red/twice", all=True)
        for path in ("status/leader", "agent/self", "agent/members", "catalog/datacenters"):
            assert (await guarded.send("consul", "GET", f"/v1/{path}", "red")).status == 200


async def test_no_service_of_another_namespace_is_suggested(
    site: Guarded, autojump_clock: MockClock
) -> None:
    site.peer.register("bills", port=1, namespace="R-ed")
    await trio.sleep(1)
    assert "did you mean" not in (await site.ask("red", "/v1/services/bills?namespace=red")).error
    assert "red/orders?" in (await site.ask("red", "/v1/services/Orders?namespace=red")).error
