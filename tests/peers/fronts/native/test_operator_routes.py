"""The native routes for operators and health probes."""

import json
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from virtual.http_wire import Wire, open_http_lab, open_peer_lab
from virtual.whole_peers import Town, alive, status, until

from gossamer.peers import Peer
from gossamer.peers.fronts.native import NativeMount
from gossamer.peers.model import FailingComponent
from gossamer.peers.model.api import Condition
from gossamer.peers.system.http import MountedRoutes

ORDERS = "/v1/services/orders"
ANSWERS = ("/health/ready", "/v1/services", "/v1/members")
ONE = ORDERS + "/instances/one"


async def test_members_services_and_info(
    town: Town, wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """The documents have the fields that the command line shows."""
    other = await town.start(2, zone="z2")
    await until(lambda: status(peer, "p2") == "alive", 5)
    other.register("orders", port=1)
    other.register("orders", port=2, status="DOWN")
    await until(lambda: len(peer.lookup("orders", all=True)) == 2, 5)

    members = (await wire.get("/v1/members")).json["members"]
    services = (await wire.get("/v1/services")).json["services"]
    info = (await wire.get("/v1/info")).json

    assert [each["name"] for each in members] == ["p1", "p2"]
    assert members[1].items() >= {"status": "alive", "zone": "z2", "instances": 2}.items()
    assert members[1].keys() >= {"address", "incarnation", "epoch"}
    assert services[0].items() >= {"name": "orders", "instances": 2, "up": 1}.items()
    assert info.items() >= {"name": "p1", "joined": True, "instances": 2}.items()
    for path in ("members", "services", "info"):
        assert (await wire.get(f"/v1/{path}?x=1")).json["field"] == "x"


async def test_a_peer_goes_out_of_service_and_back(
    town: Town, wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """Other peers show the maintenance too. A second DELETE changes nothing."""
    other = await town.start(2)
    peer.register("orders", id="one", port=1)
    reply = await wire.ask("PUT", "/v1/maintenance", {"reason": "disk swap"})
    assert reply.json["maintenance"].items() >= {"reason": "disk swap", "by": "p1"}.items()
    assert (await wire.get("/v1/info")).json["maintenance"] == reply.json["maintenance"]
    await until(lambda: other.members()[0].maintenance is not None, 5)
    assert [each.status for each in other.lookup("orders", all=True)] == ["OUT_OF_SERVICE"]
    assert (await wire.ask("PUT", "/v1/maintenance", {"reason": 7})).json["field"] == "reason"
    for _ in range(2):
        assert (await wire.ask("DELETE", "/v1/maintenance")).json == {"maintenance": None}
    await until(lambda: len(other.lookup("orders")) == 1, 5)


async def test_a_peer_joins_through_more_seeds(
    town: Town, wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """Two meshes become one."""
    other = await town.start(2, join=())
    reply = await wire.ask("POST", "/v1/join", {"addresses": ["10.0.0.2:7940"]})
    assert (reply.status, reply.json) == (200, {"addresses": ["10.0.0.2:7940"]})
    await until(lambda: status(other, "p1") == "alive", 5)


async def test_members_are_given_a_mesh_of_their_own(
    town: Town, wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """An operator who parts members gets the result for each of them."""
    other = await town.start(2)
    await until(lambda: status(other, "p1") == "alive", 5)
    reply = await wire.ask("POST", "/v1/part", {"members": ["p2"]})
    lead_back = ["10.0.0.1:7940"]
    parted = {"name": "p2", "parted": True, "reason": None, "seeds": lead_back}
    assert (reply.status, reply.json) == (200, {"members": [parted]})
    assert (status(peer, "p2"), status(other, "p1")) == ("left", None)


@pytest.mark.parametrize(
    ("members", "code"),
    [(None, 400), ([], 400), ("p1", 400), ([1], 400), (["p9"], 404), (["p1"], 409)],
)
async def test_members_that_cannot_be_parted_are_refused(
    wire: Wire, members: object, code: int, autojump_clock: MockClock
) -> None:
    """The status says whether the members are malformed, unknown, or this peer itself."""
    reply = await wire.ask("POST", "/v1/part", {"members": members})
    assert (reply.status, reply.json["field"]) == (code, "members")


@pytest.mark.parametrize(
    "addresses",
    [None, [], "10.0.0.2:7940", [1], ["10.0.0.2:"], ["nowhere.invalid:7940"], ["10.0.0.2:99999"]],
)
async def test_a_seed_that_is_none_is_refused(
    wire: Wire, addresses: object, autojump_clock: MockClock
) -> None:
    """An invalid seed gets 400 with the body's field, not with the setting `join`."""
    reply = await wire.ask("POST", "/v1/join", {"addresses": addresses})
    assert (reply.status, reply.json["field"]) == (400, "addresses")


async def test_a_seed_file_is_not_quoted(
    wire: Wire, tmp_path: Path, autojump_clock: MockClock
) -> None:
    """Any client may ask, so the answer reveals neither a file's content nor whether it exists."""
    (tmp_path / "some").write_text("root:secret\n")
    replies = [
        await wire.ask("POST", "/v1/join", {"addresses": [f"file:{tmp_path}/{name}"]})
        for name in ("some", "none", "")
    ]
    for reply, name in zip(replies, ("some", "none", ""), strict=True):
        why = "leads to no peer, and the log may say why: check it"
        assert (reply.status, reply.error) == (400, f"join file:{tmp_path}/{name} {why}")


async def test_leaving_is_answered_before_it_begins(
    town: Town, wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """A request to leave gets 202. While the peer leaves, lookups work and changes get 503."""
    other = await town.start(2)
    peer.register("orders", port=1)
    await until(lambda: other.knows("orders"), 5)

    assert (await wire.ask("POST", "/v1/leave")).status == 202

    assert (await wire.get(ORDERS)).status == 200
    refused = await wire.ask("PUT", ONE, {"port": 1})
    assert (refused.status, refused.json["field"]) == (503, None)  # no limit is reached
    assert (await wire.get("/health/ready")).status == 503
    assert (await wire.get("/health/live")).status == 200
    await peer.left()
    assert status(other, "p1") == "left"


async def test_a_client_that_is_gone_has_still_asked_to_leave(
    peer: Peer, autojump_clock: MockClock
) -> None:
    """A client asks the peer to leave and closes the connection; the peer leaves."""
    async with open_peer_lab(peer) as lab:
        wire = lab.connect()
        await wire.send("POST", "/v1/leave")
        await wire.stream.aclose()
        await peer.left()


async def test_a_foreign_host_is_told_which_setting_to_change(peer: Peer) -> None:
    """On loopback, a request under a public name is refused with 403 and a remedy."""
    async with open_peer_lab(peer) as lab:
        reply = await lab.connect().raw(b"GET /v1/info HTTP/1.1\r\nHost: evil.example\r\n\r\n")
        assert reply.status == 403
        assert "listen on another address with the setting http" in reply.error


async def test_a_peer_is_ready_once_it_has_joined(town: Town, autojump_clock: MockClock) -> None:
    """Until a seed answers, the peer is live but not ready, and says why."""
    lonely = await town.start(2)
    async with open_peer_lab(lonely) as lab:
        wire = lab.connect()
        assert (await wire.get("/health/live")).json == {"status": "live"}
        waiting = await wire.get("/health/ready")
        assert waiting.status == 503
        assert "seed" in waiting.error
        await town.start(1)
        await lonely.joined()
        assert (await wire.get("/health/ready")).json == {"status": "ready"}


@pytest.mark.long
async def test_a_peer_that_lost_all_others_is_ready_and_says_so(
    town: Town, peer: Peer, autojump_clock: MockClock
) -> None:
    """An orchestrator that starts peers in order waits for this 200 before it starts the others."""
    peer.register("orders", port=1)
    for number in (2, 3):
        await town.start(number)
    await until(lambda: alive(peer) == 3, 5)
    town.network.cut(["10.0.0.1"], ["10.0.0.2", "10.0.0.3"])
    await trio.sleep(1200)
    assert alive(peer) == 1
    async with open_peer_lab(peer) as lab:
        wire = lab.connect()
        unknown = await wire.get("/v1/services/payments")
        replies = [await wire.get(path) for path in (*ANSWERS, ORDERS)]
        assert [each.status for each in (unknown, *replies)] == [404, 200, 200, 200, 200]
        for reply in (unknown, *replies):
            assert reply.json["degraded"]
            assert [each["code"] for each in reply.json["reasons"]] == ["loss"]
        assert "accept-loss" in unknown.error
        assert (await wire.ask("POST", "/v1/accept-loss")).json == {"dropped": 0}
        assert (await wire.get("/health/ready")).json == {"status": "ready"}


async def test_the_services_of_a_peer_that_has_not_joined(
    town: Town, autojump_clock: MockClock
) -> None:
    """Before a peer has joined, its list of services is empty and marked as degraded."""
    lonely = await town.start(2)
    assert lonely.services() == []
    assert lonely.services().degraded
    async with open_peer_lab(lonely) as lab:
        wire = lab.connect()
        found = (await wire.get("/v1/services")).json
        assert found["services"] == []
        assert [each["code"] for each in found["reasons"]] == ["not-joined"]
        assert (await wire.get("/health/ready")).json["reasons"] == found["reasons"]
        await town.start(1)
        await lonely.joined()
        found = (await wire.get("/v1/services")).json
        assert found == {"degraded": False, "reasons": [], "services": [], "unverified": {}}


class Stub:
    """A catalog and an operator that have only `condition`."""

    def __init__(self) -> None:
        self.joined = True
        self.failing: tuple[FailingComponent, ...] = ()
        self.silent: tuple[str, ...] = ()

    def condition(self) -> Condition:
        return Condition(
            joined=self.joined,
            isolated=False,
            reasons=(),
            leaving=False,
            conflict=None,
            failing=self.failing,
            silent=self.silent,
        )


async def test_readiness_asks_for_the_condition_alone() -> None:
    """Probes come every second, so no document about the peer is built for them."""
    stub: Any = Stub()
    mount = NativeMount(operator=stub)
    async with open_http_lab(MountedRoutes(mount, mount.routes(stub))) as lab:
        wire = lab.connect()
        assert (await wire.get("/health/ready")).status == 200
        stub.joined = False
        assert (await wire.get("/health/ready")).status == 503


async def test_a_peer_is_ready_unless_one_of_its_interfaces_is_silent() -> None:
    """Other failing components are listed, but are no reason to use another peer."""
    stub: Any = Stub()
    mount = NativeMount(operator=stub)
    async with open_http_lab(MountedRoutes(mount, mount.routes(stub))) as lab:
        wire = lab.connect()
        stub.failing = tuple(FailingComponent(each, False, 1, 0.0, "") for each in ("file", "dns"))
        reply = await wire.get("/health/ready")
        assert (reply.status, reply.json["failing"]) == (200, ["file", "dns"])
        stub.silent = ("dns",)
        reply = await wire.get("/health/ready")
        assert (reply.status, reply.json["failing"]) == (503, ["file", "dns"])
        assert reply.json["error"].startswith("dns cannot respond")


@pytest.mark.parametrize("path", ["/", "/metrics", "/v1", "/v1/", "/v1//info", "/v1/info/", "//"])
async def test_what_is_not_there_is_404(wire: Wire, path: str, autojump_clock: MockClock) -> None:
    """Paths must match exactly. The error refers to the API's description."""
    reply = await wire.get(path)
    assert reply.status == 404
    assert "/v1/openapi.json lists all routes" in reply.json["error"]


async def test_answers_are_utf_8(wire: Wire, peer: Peer, autojump_clock: MockClock) -> None:
    """Answers have characters outside ASCII unescaped, so that people can read them."""
    peer.register("orders", port=1, metadata={"wo": "Köln"})
    assert "Köln".encode() in (await wire.get(ORDERS)).body
    assert json.loads((await wire.get("/v1/services/%C3%A4")).body)["error"].count("ä") == 1
