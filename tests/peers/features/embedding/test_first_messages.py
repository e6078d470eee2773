"""The first error of a caller names the cause and the remedy."""

import asyncio
import random
from functools import partial
from types import SimpleNamespace

import pytest
import trio
from real.ports import free_address
from real.processes import eventually
from virtual.web_servers import Server, open_server_town
from virtual.whole_peers import open_town, until

from gossamer import NoInstanceError, PeerConfig, WaitTimeout, open_peer, run_in_thread
from gossamer.balance import Balancer
from gossamer.client import AsyncClient, Client, Unreachable, attach
from gossamer.contrib.asgi import lifespan
from gossamer.peers.api_client import ApiRequest, Failure
from gossamer.peers.balancing.policies import solitude_in, solitude_of
from gossamer.peers.inputs import read_server, routes
from gossamer.peers.runtime import offline
from gossamer.peers.sdk.client import _peer_connection
from gossamer.peers.sdk.client._failover import PeerFailover
from gossamer.peers.sdk.contrib import unused_lifespans
from gossamer.peers.sdk.contrib.server_peer import ProcessPeers


async def choose_async(http):
    async with AsyncClient(http) as client:
        return await client.choose("orders")


@pytest.mark.long
@pytest.mark.sockets
@pytest.mark.extras
def test_each_handle_names_an_instance_that_is_starting():
    http = free_address()
    expected = r"1 instance is STARTING at 10\.0\.0\.7:8000; .*--host 0\.0\.0\.0"
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http=http)) as peer:
        peer.register("orders", address="10.0.0.7", port=8000, status="STARTING")
        with attach(http) as attached, Client(http) as client:
            for handle in (peer, attached, client):
                with pytest.raises(NoInstanceError, match=expected):
                    handle.choose("orders")
            with pytest.raises(NoInstanceError, match=expected):
                trio.run(choose_async, http)
            for handle in (peer, attached):
                with (
                    pytest.raises(NoInstanceError, match=expected),
                    Balancer(handle, "orders").call(),
                ):
                    pass
            attached.lookup("orders", region="@failover")
            for handle in (peer, attached, client):
                with pytest.raises(WaitTimeout, match=expected):
                    handle.wait_for("orders", timeout=0.1)
                with pytest.raises(WaitTimeout, match="wait longer"):
                    handle.wait_for("payments", timeout=0.01)


@pytest.mark.long
@pytest.mark.sockets
def test_a_wait_says_why_the_peer_has_not_joined():
    seed = free_address()
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", join=[seed])) as peer:
        with pytest.raises(WaitTimeout, match=f"not joined the mesh yet: seed {seed}"):
            peer.wait_for("orders", timeout=0.05)
        with pytest.raises(WaitTimeout, match=f"seed {seed}"):
            peer.joined(timeout=0.01)


@pytest.mark.long
@pytest.mark.sockets
def test_each_embedded_handle_without_seeds_says_so():
    expected = "this peer has no seeds, and has met no other: .* GOSSAMER_JOIN .* join=; otherwise"
    with run_in_thread(PeerConfig(bind="127.0.0.1:0")) as peer:
        for handle in (peer, ProcessPeers(peer).handle):
            with pytest.raises(WaitTimeout, match=expected):
                handle.wait_for("orders", timeout=0.01)
            with pytest.raises(NoInstanceError, match=expected):
                handle.choose("orders")
            with pytest.raises(NoInstanceError, match=expected), Balancer(handle, "orders").call():
                pass


async def wait_async(http):
    async with AsyncClient(http) as client:
        await client.wait_for("orders", timeout=0.01)


@pytest.mark.long
@pytest.mark.sockets
@pytest.mark.extras
def test_each_wait_at_another_process_says_that_its_peer_is_alone(monkeypatch):
    monkeypatch.setattr("gossamer.peers.sdk.client._attached_services._HINT_TIMEOUT", 30)
    http = free_address()
    with (
        run_in_thread(PeerConfig(name="p1", bind="127.0.0.1:0", http=http)) as peer,
        attach(http) as attached,
        Client(http) as client,
    ):
        waits = [partial(each.wait_for, "orders", timeout=0.01) for each in (attached, client)]
        waits.append(partial(trio.run, wait_async, http))
        for wait in waits:
            with pytest.raises(WaitTimeout, match=r"the peer p1 has no seeds, .* --join; otherw"):
                wait()
        with run_in_thread(PeerConfig(bind="127.0.0.1:0", join=[peer.address])):
            eventually(lambda: len(peer.members()) == 2, 30)
            for wait in waits:
                with pytest.raises(WaitTimeout, match="s: wait longer"):
                    wait()


async def test_only_a_peer_without_seeds_and_members_is_called_alone(autojump_clock):
    async with open_town() as town:
        seed, other = await town.start(1), await town.start(2, join=["10.0.0.9"])
        assert solitude_in(other.info()) is None
        assert "has no seeds" in solitude_in(seed.info())
        await town.start(3, join=["10.0.0.1"])
        await until(lambda: len(seed.members()) == 2, 30)
        assert solitude_in(seed.info()) is None


@pytest.mark.parametrize(
    ("addresses", "remedy"),
    [
        (["127.0.0.1:8761"], "start one, or"),
        (["127.0.0.1:8761", "10.0.0.7:8761"], "start one, or"),
        (["127.0.0.1:8761", "10.0.0.7:7940"], "7940 is usually a gossip port"),
        (["10.0.0.7:8761"], "serves HTTP only to its own host"),
    ],
)
def test_clients_explain_an_address_at_which_no_peer_responds(addresses, remedy):
    attempt = PeerFailover(addresses).attempt(ApiRequest(routes.INFO, read=repr))
    next(attempt)
    for _ in addresses[1:]:
        attempt.send(Failure("connection refused", was_sent=False))
    with pytest.raises(Unreachable, match=remedy):
        attempt.send(Failure("connection refused", was_sent=False))


@pytest.mark.long
@pytest.mark.sockets
def test_an_attached_program_gets_the_same_remedy(monkeypatch):
    http = free_address()
    monkeypatch.setattr("gossamer.peers.api_client._errors.GOSSIP_PORTS", [read_server(http).port])
    with attach(http, first_wait=0.1) as attached, pytest.raises(Unreachable, match="gossip port"):
        attached.info()


def error_of(peer, service="orders"):
    with pytest.raises(NoInstanceError) as error:
        peer.choose(service)
    return str(error.value).partition("can be chosen: ")[2]


@pytest.mark.parametrize(
    ("settings", "beginning"),
    [
        ({}, "this peer has no seeds, and has met no other: if its mesh runs"),
        ({"join": ["10.0.0.1:7940"]}, "this peer has met no other: if its mesh runs"),
        (
            {"join": PeerConfig.local().join, "bind": "127.0.0.1:7940", "ip": "127.0.0.1"},
            "this peer has met no other, and PeerConfig.local() looks only on loopback",
        ),
    ],
)
async def test_a_peer_that_has_met_nobody_names_join(settings, beginning, autojump_clock):
    async with open_town() as town:
        peer = await town.start(1, **settings)
        await trio.sleep(30)
        assert error_of(peer).startswith(beginning)
        peer.register("orders", port=80, status="DOWN")
        assert error_of(peer).startswith("1 instance is DOWN")
        assert error_of(peer, "ordres") == "did you mean orders?"


async def test_a_server_has_met_nobody_until_it_meets_more_than_its_own_peers(autojump_clock):
    async with open_server_town() as town:
        server = await Server(town, 1, [], random.Random(1)).start(workers=1)
        assert all("has no seeds" in error_of(peer) for peer in server.peers)
        other = await town.start(2, join=["10.0.0.1:7941"])
        await trio.sleep(3)
        await other.leave()
        await until(lambda: all(len(peer.members()) == 2 for peer in server.peers), 120)
        assert all(error_of(peer).startswith("check the name") for peer in server.peers)


async def test_a_new_worker_has_met_the_members_that_its_server_knows(autojump_clock):
    async with open_server_town() as town:
        await town.start(1)
        server = await Server(town, 2, ["10.0.0.1:7940"], random.Random(1)).start(workers=1)
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        await server.recycle()
        assert solitude_of(server.workers[-1]) is None


async def test_a_peer_has_met_another_even_after_it_has_forgotten_that_one(autojump_clock):
    async with open_town() as town:
        seed, other = await town.start_many(2)
        await other.leave()
        await until(lambda: len(seed.members()) == 1, 120)
        assert error_of(seed).startswith("check the name")


async def test_an_offline_peer_is_not_told_to_join(autojump_clock, monkeypatch):
    monkeypatch.setattr(offline, "_is_on", True)
    async with open_peer(PeerConfig()) as peer:
        await peer.joined()
        assert error_of(peer).startswith("check the name")


async def test_an_error_counts_the_statuses_of_the_instances_that_fit(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1)
        for port, status in enumerate(["STARTING", "DOWN", "DOWN"], 1):
            peer.register("orders", port=port, status=status, tags=["v2"])
        peer.register("orders", port=4)
        with pytest.raises(NoInstanceError, match=r"2 instances are DOWN, .*:2, and 1 STARTING"):
            peer.choose("orders", tag="v2")
        with pytest.raises(NoInstanceError, match="check the name"):
            peer.choose("orders", tag="v3")


@pytest.mark.parametrize(
    ("seed", "remedy"),
    [
        ("10.0.0.1", "web helpers listen from 7941"),
        ("10.0.0.1", "; check that a peer runs there, or add"),
        ("10.0.0.1:7950", "check that a peer runs at the seed's port"),
        ("10.0.0.1:8761", "8761 is usually a peer's HTTP port: give its gossip port"),
        ("10.0.0.9:7941", "open port 7941 for TCP and UDP"),
    ],
)
async def test_a_seed_that_fails_has_a_remedy(autojump_clock, caplog, seed, remedy):
    async with open_town() as town:
        await town.start(1, bind="0.0.0.0:7941")
        town.network.cut(["10.0.0.2"], ["10.0.0.9"])
        peer = await town.start(2, join=[seed])
        await trio.sleep(2.5)
        with pytest.raises(NoInstanceError, match=remedy):
            peer.choose("orders")
        assert remedy in caplog.text


async def test_the_first_seed_to_start_warns_only_if_the_other_stays_away(autojump_clock, caplog):
    caplog.set_level("WARNING", "gossamer")
    async with open_town() as town:
        await town.start(1, join=["10.0.0.1:7940", "10.0.0.1:7941"])
        await trio.sleep(13)
        assert not caplog.text
        await trio.sleep(2)
        assert "refused the connection" in caplog.text


@pytest.mark.parametrize(("startup_time", "warnings"), [(8, 0), (100, 1)])
async def test_a_check_warns_only_of_a_slow_start(autojump_clock, caplog, startup_time, warnings):
    caplog.set_level("WARNING", "gossamer")
    async with open_town() as town:
        peer = await town.start(1)
        ready_at = trio.current_time() + startup_time

        async def is_ready():
            return trio.current_time() >= ready_at

        peer.register("orders", port=80, check=is_ready, every=1)
        await peer.wait_for("orders")
        assert ["is critical" in line for line in caplog.messages] == [True] * warnings


@pytest.mark.long
@pytest.mark.sockets
@pytest.mark.extras
@pytest.mark.parametrize("is_slow", [False, True])
def test_an_attached_helper_warns_only_if_its_peer_is_slow_to_join(caplog, monkeypatch, is_slow):
    caplog.set_level("INFO", "gossamer")
    monkeypatch.setattr(_peer_connection, "_JOIN_TIME", 0 if is_slow else 600)
    http, seed = free_address(), free_address()

    async def serve(attached):
        async with lifespan(attached, "orders", port=80, status="UP", grace=0)(None):
            eventually(lambda: "no peer is ready" in caplog.text, 20)
            with run_in_thread(PeerConfig(bind=seed)) as other:
                other.wait_for("orders", timeout=20)

    with (
        run_in_thread(PeerConfig(bind="127.0.0.1:0", http=http, join=[seed])),
        attach(http, first_wait=0.1) as attached,
    ):
        asyncio.run(serve(attached))
    warnings = "".join(line.message for line in caplog.records if line.levelname == "WARNING")
    assert ("no peer is ready" in warnings) == is_slow
    assert "its registration" not in warnings


@pytest.mark.long
@pytest.mark.sockets
@pytest.mark.extras
def test_each_handle_suggests_the_service_that_a_wait_has_misspelled(monkeypatch):
    monkeypatch.setattr("gossamer.peers.sdk.client._attached_services._HINT_TIMEOUT", 30)
    remedies = {
        "wbe": "did you mean web",
        "staging/ordrs": "did you mean staging/orders",
        "ordrs": "wait longer",
        "web": "wait longer",
    }
    http = free_address()
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http=http)) as peer:
        peer.register("web", port=8000)
        peer.register("orders", port=8001, namespace="staging")
        with attach(http) as attached, Client(http) as client:
            for handle in (peer, attached, client):
                for service, remedy in remedies.items():
                    with pytest.raises(WaitTimeout, match=remedy):
                        handle.wait_for(service, count=2, timeout=0.01)


def test_a_lifespan_that_has_not_run_may_have_been_forgotten(monkeypatch, caplog):
    monkeypatch.setattr(unused_lifespans, "_POLL_INTERVAL", 0)
    monkeypatch.setattr(unused_lifespans, "_LIFESPAN_TIMEOUT", -1)
    monkeypatch.setattr(unused_lifespans, "_is_serving", lambda *_: True)
    unused_lifespans._watch(SimpleNamespace(service="forgotten"), None)
    assert "pass it to the application, as in FastAPI(lifespan=...)" in caplog.text
