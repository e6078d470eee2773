"""Tokens and their scopes: which HTTP requests each caller may send."""

import logging
from base64 import b64encode
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from vendors.eureka import instance
from virtual.http_wire import HttpLab, Reply, Wire, open_peer_lab, serve_lab
from virtual.whole_peers import open_town, until

from gossamer.peers import PeerConfig
from gossamer.peers.fronts.eureka.server import EurekaMount
from gossamer.peers.fronts.native import NativeMount
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.runtime.health import read_checks, stays_at
from gossamer.peers.runtime.health._response_times import CheckResult
from gossamer.peers.system.http import HttpFront, Mount

ORDERS, READER, OPS = "orders-secret-0123456789", "reader-secret-0123456789", "ops-0123456789abcdef"
BOTH = "both-0123456789abcdef"
TOKENS = f"""
[orders]
token = ["{ORDERS}", "the-old-secret-of-orders"]
scopes = ["register:orders", "register:orders-*"]
[reader]
token = "{READER}"
scopes = ["read"]
[ops]
token = "{OPS}"
scopes = ["operate"]
[both]
token = "{BOTH}"
scopes = ["operate", "register:orders"]
"""


def token_file(directory: Path, text: str = TOKENS) -> Path:
    path = directory / "tokens.toml"
    path.write_text(text)
    path.chmod(0o600)
    return path


@pytest.fixture
async def lab(tmp_path: Path) -> AsyncIterator[HttpLab]:
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", port=1, id="a")
        access = Authenticator(PeerConfig(name="p1", http_token_file=token_file(tmp_path)))
        async with open_peer_lab(peer, access=access) as lab:
            yield lab


@pytest.fixture
def wire(lab: HttpLab) -> Wire:
    return lab.connect()


async def ask(
    wire: Wire, method: str, target: str, token: str | None = None, body: object = None
) -> Reply:
    headers = {} if token is None else {"Authorization": f"Bearer {token}"}
    return await wire.ask(method, target, body, **headers)


@pytest.mark.long
@pytest.mark.parametrize(
    ("method", "target", "scope"),
    [
        ("GET", "/v1/info", "read"),
        ("GET", "/v1/members", "read"),
        ("GET", "/v1/services", "read"),
        ("GET", "/v1/services/orders", "read"),
        ("GET", "/v1/services/orders/instances/a", "read"),
        ("GET", "/v1/watch", "read"),
        ("HEAD", "/v1/services/orders", "read"),
        ("PUT", "/v1/services/orders/instances/a", "register:orders"),
        ("POST", "/v1/services/orders/instances", "register:orders"),
        ("DELETE", "/v1/services/orders/instances/a", "register:orders"),
        ("PUT", "/v1/services/orders/instances/a/heartbeat", "register:orders"),
        ("PUT", "/v1/services/orders/instances/a/report", "register:orders"),
        ("PUT", "/v1/services/orders/instances/a/checks/beat", "register:orders"),
        ("PUT", "/v1/services/orders/instances/a/status", "register:orders"),
        ("DELETE", "/v1/services/orders/instances/a/status", "register:orders"),
        ("POST", "/v1/accept-loss", "operate"),
        ("DELETE", "/v1/members/p9", "operate"),
        ("PUT", "/v1/maintenance", "operate"),
        ("DELETE", "/v1/maintenance", "operate"),
        ("POST", "/v1/join", "operate"),
        ("POST", "/v1/part", "operate"),
        ("POST", "/v1/leave", "operate"),
    ],
)
async def test_everything_needs_its_scope(wire: Wire, method: str, target: str, scope: str) -> None:
    """A caller without a token gets 401; a token without the scope gets 403.

    Both errors name the scope.
    """
    body: dict[str, object] = {}
    if method in {"PUT", "POST"} and "instances" in target:
        body = {"port": 1} if target.endswith(("/a", "/instances")) else {"status": "UP"}
    if target.endswith("heartbeat"):
        body = {}
    if target == "/v1/join":
        body = {"addresses": ["10.0.0.1:7940"]}
    if target == "/v1/part":
        body = {"members": ["p1"]}
    wrong = ORDERS if scope == "read" else READER
    for token, status in ((None, 401), (wrong, 403)):
        reply = await ask(wire, method, target, token, body)
        assert reply.status == status
        assert ("www-authenticate" in reply.headers) is (status == 401)
        if method == "GET" or (token and method != "HEAD"):
            assert f"the scope {scope}" in reply.error


@pytest.mark.parametrize("operation", ["abort", "register", "config", "no_such_operation"])
async def test_an_operation_without_a_scope_is_refused(tmp_path: Path, operation: str) -> None:
    """Callers cannot use a new operation of a peer until its row in the table gives it a scope."""
    async with open_town() as town:
        peer = await town.start(1)
        access = Authenticator(PeerConfig(name="p1", http_token_file=token_file(tmp_path)))
        for guarded in (access.guard_operator(peer), access.guard(peer, lambda _: ())):
            with pytest.raises(AttributeError, match="is not for callers"):
                getattr(guarded, operation)
        with pytest.raises(AttributeError, match="is not for callers"):
            # It would show events of keys, which only the guard of the registry leaves out.
            _ = access.guard_operator(peer).watch_events


async def test_a_page_asks_for_the_token_itself(wire: Wire) -> None:
    """The dashboard's requests get no `Basic` challenge.

    The browser would answer it with its own password dialog, before the page sees the 401.
    """
    reply = await wire.get("/v1/info")
    assert "Basic" in reply.headers["www-authenticate"]
    reply = await wire.get("/v1/info", **{"X-Requested-With": "gossamer"})
    assert reply.status == 401
    assert reply.headers["www-authenticate"] == 'Bearer realm="gossamer"'


async def test_scopes_allow_what_they_say(wire: Wire) -> None:
    """A pattern covers only its services; a token to operate may also read everything."""
    for service, status in (("orders", 200), ("orders-eu", 201), ("payments", 403)):
        target = f"/v1/services/{service}/instances/a"
        assert (await ask(wire, "PUT", target, ORDERS, {"port": 1})).status == status
    assert (await ask(wire, "GET", "/v1/services/orders", READER)).status == 200
    assert (await ask(wire, "GET", "/v1/info", OPS)).status == 200
    assert (await ask(wire, "POST", "/v1/accept-loss", OPS)).json == {"dropped": 0}
    assert (await ask(wire, "POST", "/v1/leave", OPS)).status == 202


async def _passes(*_: object) -> CheckResult:
    return CheckResult("passing", "")


@pytest.mark.long
@pytest.mark.parametrize(
    ("address", "check", "is_allowed"),
    [
        ("10.0.0.9", {"http": "/health"}, True),
        ("10.0.0.9", {"tcp": "10.0.0.9:81"}, True),
        (None, {"grpc": True}, True),
        ("10.0.0.9", {"ttl": 30}, True),
        ("10.0.0.9", {"alias": "payments"}, True),
        ("10.0.0.9", {"http": "http://10.0.0.8/"}, False),
        ("10.0.0.9", {"udp": "10.0.0.8:53"}, False),
        ("10.0.0.9", {"http": "/reset", "method": "POST"}, False),
        ("127.0.0.1", {"http": "/"}, False),
        ("169.254.169.254", {"http": "/latest/meta-data/"}, False),
        ("10.0.0.9", {"process": 1}, False),
        ("10.0.0.9", {"script": "true"}, False),
    ],
)
async def test_who_registers_has_only_the_instance_asked(
    wire: Wire,
    monkeypatch: pytest.MonkeyPatch,
    address: str | None,
    check: dict[str, object],
    is_allowed: bool,
) -> None:
    """A token to register allows only checks of the instance itself, unless it may also operate.

    Otherwise its owner could reach addresses through the peer that only the peer can reach.
    """
    # An accepted check starts immediately, and must not contact these addresses.
    monkeypatch.setattr("gossamer.peers.runtime.health._prober.Prober.run", _passes)
    body = {"port": 1, "address": address, "checks": [check]}
    target = "/v1/services/orders/instances/checked"
    reply = await ask(wire, "PUT", target, ORDERS, body)
    assert reply.status == (201 if is_allowed else 403)
    if not is_allowed:
        assert "the scope operate" in reply.error
        expected = 400 if "script" in check else 201
        assert (await ask(wire, "PUT", target, BOTH, body)).status == expected


def test_a_name_stands_for_the_address_that_is_given_with_it() -> None:
    """A check by host name is allowed if the name's IP address is neither loopback nor link-local.

    Otherwise a caller could make the peer send requests to itself.
    """
    (plan,) = read_checks([{"http": "/"}])
    assert stays_at(plan, "pod-18.internal", "10.0.0.9")
    for ip in ("127.0.0.1", "169.254.1.1"):
        assert not stays_at(plan, "pod-18.internal", ip)
        assert stays_at(plan, "10.0.0.9", ip), "it does not count there"


@pytest.mark.long
@pytest.mark.parametrize(
    ("given", "status"),
    [
        (f"Bearer {READER}", 200),
        (f"bearer  {READER}", 200),
        (f"Basic {b64encode(f'reader:{READER}'.encode()).decode()}", 200),
        (f"Basic {b64encode(f':{READER}'.encode()).decode()}", 200),
        (f"Basic {b64encode(f'anyone:{READER}'.encode()).decode()}", 200),
        (f"Basic {b64encode(READER.encode()).decode()}", 401),
        ("Basic %%%", 401),
        (f"Bearer {READER[:-1]}", 401),
        (f"Bearer {READER}x", 401),
        ("Bearer", 401),
        (f"Digest {READER}", 401),
        ("Basic /zr/", 401),
    ],
)
async def test_how_a_token_travels(wire: Wire, given: str, status: int) -> None:
    """A token is a bearer token, or a password with any user name."""
    reply = await wire.get("/v1/services", Authorization=given)
    assert reply.status == status
    # Liveness probes send no token, and a wrong one does not matter there.
    assert (await wire.get("/health/live", Authorization=given)).status == 200


async def test_both_secrets_of_a_token_are_good(wire: Wire) -> None:
    """During a rotation, a token has an old and a new secret, and both are accepted."""
    for secret in (ORDERS, "the-old-secret-of-orders"):
        target = "/v1/services/orders/instances/a/heartbeat"
        assert (await ask(wire, "PUT", target, secret)).status == 204


async def test_what_exists_is_no_secret_of_refusals(wire: Wire) -> None:
    """Callers without a token get the same answer for existing and for unknown services."""
    known, unknown = [
        await wire.ask("PUT", f"/v1/services/{each}/instances/a", {"port": 1}, If_None_Match="*")
        for each in ("orders", "orderz")
    ]
    assert known.status == unknown.status == 401
    assert known.error == unknown.error == "This needs a token; send one."


async def test_changes_are_logged_with_their_authors(
    wire: Wire, caplog: pytest.LogCaptureFixture
) -> None:
    """The log has one line for each change and each refusal, and none for heartbeats."""
    with caplog.at_level(logging.INFO, "gossamer.http"):
        target = "/v1/services/orders/instances/b"
        await ask(wire, "PUT", target, ORDERS, {"port": 8080, "address": "10.0.0.7"})
        await ask(wire, "PUT", f"{target}/heartbeat", ORDERS)
        await ask(wire, "PUT", f"{target}/status", READER, {"status": "DOWN"})
        shown = await ask(wire, "PUT", f"{target}/status", ORDERS, {"status": "DOWN"})
        await ask(wire, "DELETE", target, ORDERS)
        await ask(wire, "POST", "/v1/accept-loss", OPS)
    assert shown.json["override"]["by"] == "orders"
    assert [record.getMessage() for record in caplog.records] == [
        "orders registered b of orders at 10.0.0.7:8080",
        "refused a client: reader may not do this; it needs the scope register:orders.",
        "orders set the status of b of orders to DOWN",
        "orders deregistered b of orders",
        "ops dropped the lost instances of all services: 0",
    ]


@pytest.mark.parametrize("token", [None, "stranger", READER])
async def test_refusals_are_logged_with_the_peer(
    wire: Wire, caplog: pytest.LogCaptureFixture, token: str | None
) -> None:
    """Refusals are logged with the peer's name, since several peers may write to one log."""
    with caplog.at_level(logging.INFO, "gossamer.http"):
        reply = await ask(wire, "POST", "/v1/leave", token)
    assert reply.status in {401, 403}
    assert [getattr(each, "peer", None) for each in caplog.records] == ["p1"]


async def test_what_is_done_to_the_peer_is_logged(
    tmp_path: Path, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The log names the caller of each operation on the peer, its instances and its mesh."""
    async with open_town() as town:
        peer, _ = await town.start(1), await town.start(2, join=())
        peer.register("orders", port=1, id="a")
        access = Authenticator(PeerConfig(name="p1", http_token_file=token_file(tmp_path)))
        async with open_peer_lab(peer, access=access) as lab:
            wire, target = lab.connect(), "/v1/services/orders/instances/a"
            with caplog.at_level(logging.INFO, "gossamer.http"):
                await ask(wire, "PUT", f"{target}/report", ORDERS, {"status": "DOWN"})
                await ask(wire, "PUT", f"{target}/status", ORDERS, {"status": "UP"})
                await ask(wire, "DELETE", f"{target}/status", ORDERS)
                await ask(wire, "POST", "/v1/join", OPS, {"addresses": ["10.0.0.2:7940"]})
                await until(lambda: len(list(peer.members())) == 2, 10)
                await ask(wire, "POST", "/v1/part", OPS, {"members": ["p2"]})
                await until(lambda: "left" in {each.status for each in peer.members()}, 10)
                await ask(wire, "DELETE", "/v1/members/p2", OPS)
                await ask(wire, "POST", "/v1/leave", OPS)
                await trio.sleep(0.1)
    assert [each.getMessage() for each in caplog.records if each.name == "gossamer.http"] == [
        "orders reported a of orders as DOWN",
        "orders set the status of a of orders to UP",
        "orders cleared the status of a of orders",
        "ops made this peer join 10.0.0.2:7940",
        "ops split off p2",
        "ops made the mesh forget p2: 1",
        "ops made this peer leave",
    ]


async def test_eurekas_clients_have_tokens_in_their_urls(tmp_path: Path) -> None:
    """Eureka clients send the token's name and secret as user and password.

    Errors have Eureka's format.
    """
    async with open_town() as town:
        peer = await town.start(1)
        access = Authenticator(PeerConfig(name="p1", http_token_file=token_file(tmp_path)))
        front = HttpFront([EurekaMount()], access=access)
        async with serve_lab(front.server(peer)) as lab:
            wire = lab.connect()
            for name, app, status, says in (
                (f"user:{ORDERS}", "ORDERS", 204, ""),
                (f"orders:{ORDERS}", "PAYMENTS", 403, "it needs the scope register:payments"),
                ("orders:wrong", "ORDERS", 401, "The peer does not know this token"),
            ):
                password = b64encode(name.encode()).decode()
                reply = await wire.ask(
                    "POST",
                    f"/eureka/apps/{app}",
                    {"instance": instance(app=app)},
                    Authorization=f"Basic {password}",
                )
                assert (reply.status, says in reply.body.decode()) == (status, True)
        assert [each.name for each in peer.services()] == ["orders"]


async def test_a_virtual_address_needs_its_scope(tmp_path: Path) -> None:
    """Spring clients find services by virtual address, so it needs the scope of that service.

    Otherwise a token for one service could take over the calls to another.
    """
    async with open_town() as town:
        peer = await town.start(1)
        access = Authenticator(PeerConfig(name="p1", http_token_file=token_file(tmp_path)))
        mounts: list[Mount] = [NativeMount(access.guard_operator(peer)), EurekaMount()]
        async with serve_lab(HttpFront(mounts, access=access).server(peer)) as lab:
            wire = lab.connect()
            for addresses, status in (
                ("payments", 403),
                ("orders,Payments", 403),
                ("orders,orders-eu", 204),
                ("ORDERS", 204),
                ("", 204),
            ):
                for field in ("vipAddress", "secureVipAddress"):
                    document = {**instance(), field: addresses}
                    reply = await ask(
                        wire, "POST", "/eureka/apps/ORDERS", ORDERS, {"instance": document}
                    )
                    assert reply.status == status, (field, addresses)
            # The native API accepts this field too, and Eureka clients see it.
            body = {"port": 1, "foreign": '{"vipAddress":"payments"}'}
            target = "/v1/services/orders/instances/a"
            reply = await ask(wire, "PUT", target, ORDERS, body)
            assert (reply.status, "the scope register:payments" in reply.error) == (403, True)


async def test_a_revoked_token_ends_what_it_has_begun(
    tmp_path: Path, autojump_clock: MockClock
) -> None:
    """After a token is revoked, its event stream ends at the next event; a long poll gets 401."""
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", port=1, id="a")
        access = Authenticator(PeerConfig(name="p1", http_token_file=token_file(tmp_path)))
        async with open_peer_lab(peer, access=access) as lab:
            stream, poll = lab.connect(), lab.connect()
            await stream.send("GET", "/v1/watch?service=orders", Authorization=f"Bearer {READER}")
            assert (await stream.head()).status_code == 200
            assert b'"id":"a"' in await stream.piece()
            target = f"/v1/services/orders?wait=60&index={peer.index('orders')}"
            await poll.send("GET", target, Authorization=f"Bearer {READER}")
            await trio.sleep(1)
            token_file(tmp_path, TOKENS.replace(READER, READER[::-1]))
            access.reload()
            peer.register("orders", port=2, id="b")
            assert (await poll.reply()).status == 401
            assert await stream.stream.receive_some() == b""


async def test_a_batch_does_only_what_the_token_may_do_alone(wire: Wire) -> None:
    """Operations outside the token's scopes get 403 in their own results; the others succeed."""
    operations = [
        {"op": "register", "service": service, "id": "b", "port": 2}
        for service in ("payments", "orders")
    ]
    operations.append({"op": "deregister", "service": "payments", "id": "b"})
    body = {"operations": operations}
    assert (await ask(wire, "POST", "/v1/batch", None, body)).status == 401
    found = (await ask(wire, "POST", "/v1/batch", ORDERS, body)).json["results"]
    assert [each["status"] for each in found] == [403, 201, 403]
    found = (await ask(wire, "POST", "/v1/batch", READER, body)).json["results"]
    assert [each["status"] for each in found] == [403, 403, 403]


@pytest.mark.long
@pytest.mark.parametrize(("address", "status"), [("10.0.0.8", 200), ("127.0.0.1", 403)])
async def test_an_edit_takes_no_check_to_loopback(wire, monkeypatch, address, status):
    monkeypatch.setattr("gossamer.peers.runtime.health._prober.Prober.run", _passes)
    target = "/v1/services/orders/instances/checked"
    body = {"port": 1, "address": "10.0.0.9", "checks": [{"http": "/"}]}
    edit = {**(await ask(wire, "PUT", target, ORDERS, body)).json, "address": address}
    assert (await ask(wire, "PUT", target, ORDERS, edit)).status == status
    assert (await ask(wire, "PUT", target, BOTH, edit)).status == 200
    assert (await ask(wire, "PUT", target, ORDERS, {**edit, "weight": 2})).status == 200
