"""With `failed=true`, an instance stays a target when it fails, so that `up == 0` fires."""

from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from virtual.http_wire import Wire, serve_lab
from virtual.whole_peers import Town, until

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.fronts.prometheus import PrometheusMount
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.state.registry.losses import _failed_instances
from gossamer.peers.system.http import HttpFront


async def ids(wire: Wire, query: str = "failed=true", **headers: str) -> list[str]:
    reply = await wire.get(f"/v1/sd/prometheus?{query}", **headers)
    assert reply.status == 200, reply
    return sorted(group["labels"]["__meta_gossamer_id"] for group in reply.json)


async def register_leased(wire: Wire, id: str, port: int) -> None:
    body = {"id": id, "address": "10.9.0.1", "port": port, "ttl": 5}
    assert (await wire.ask("POST", "/v1/services/web/instances", body)).status in (200, 201)


async def crash_a_host(town: Town, peer: Peer) -> None:
    host = await town.start(2)
    host.register("db", id="db", port=9187, tags=["metrics"])
    host.register("db", id="portless", port="none")
    host.register("db", id="drained", port=9188)
    host.set_status("db", "drained", "OUT_OF_SERVICE")
    host.register("db", id="staging", port=9189, namespace="staging")
    await trio.sleep(3)
    host.abort()
    await until(lambda: not peer.knows("db"), 60)


async def test_an_instance_that_is_down_stays_unless_it_was_taken_out_of_service(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    for port, status in enumerate(["UP", "DOWN", "STARTING", "OUT_OF_SERVICE"], 1):
        peer.register("web", id=status, port=port, status=status)
    assert await ids(wire) == ["DOWN", "STARTING", "UP"]
    assert await ids(wire, "") == ["UP"]
    assert len(await ids(wire, "failed=true&all=true")) == 4


async def test_the_targets_of_a_dead_host_stay_and_obey_the_filters(
    town: Town, wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    await crash_a_host(town, peer)
    assert await ids(wire, "") == await ids(wire, "all=true") == []
    for query, expected in {
        "": ["db"],
        "all=true": ["db", "drained"],
        "tag=metrics&service=db": ["db"],
        "tag=other": [],
        "service=web": [],
        "region=elsewhere": [],
        "namespace=staging": ["staging"],
        "service=staging/db": ["staging"],
        "namespace=*&service=db": ["db", "staging"],
    }.items():
        assert await ids(wire, f"failed=true&{query}") == expected, query
    later = await town.start(3)
    await trio.sleep(5)
    async with serve_lab(HttpFront([PrometheusMount()]).server(later)) as lab:
        assert await ids(lab.connect()) == ["db"]


@pytest.mark.long
@pytest.mark.parametrize("end", ["deregister", "forget", "accept-loss", "time"])
async def test_what_ends_the_target_of_a_dead_host(
    end: str, town: Town, wire: Wire, peer: Peer, autojump_clock: MockClock, *, monkeypatch
) -> None:
    monkeypatch.setattr(_failed_instances, "FAILED_FOR", 10.0)
    await crash_a_host(town, peer)
    await trio.sleep(5)
    assert await ids(wire) == ["db"]
    match end:
        case "deregister":
            peer.deregister("db", "db")
        case "forget":
            peer.forget("p2")
        case "accept-loss":
            peer.accept_loss("db")
    await trio.sleep(6 if end == "time" else 1)
    assert await ids(wire) == []


async def test_a_host_that_was_in_maintenance_or_has_left_raises_no_alert(
    town: Town, wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    maintained, leaving = await town.start(2), await town.start(3)
    maintained.register("db", id="maintained", port=1)
    leaving.register("db", id="leaving", port=2)
    await maintained.set_maintenance(True)
    await trio.sleep(3)
    maintained.abort()
    await leaving.leave()
    await until(lambda: not peer.knows("db"), 120)
    assert await ids(wire) == []


async def test_an_expired_lease_stays_and_a_deregistration_does_not(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    for port, name in enumerate(["expired", "removed", "failed", "returns", "replaced"], 1):
        await register_leased(wire, name, port)
    peer.deregister("web", "removed")
    peer.deregister("web", "failed", failed=True)
    await until(lambda: not peer.knows("web"), 60)
    await trio.sleep(1)
    assert await ids(wire) == ["expired", "failed", "replaced", "returns"]
    await register_leased(wire, "returns", 40)
    await register_leased(wire, "successor", 5)
    assert await ids(wire) == ["expired", "failed", "returns", "successor"]
    peer.deregister("web", "returns")
    peer.deregister("web", "successor")
    await trio.sleep(1)
    assert await ids(wire) == ["expired", "failed"]
    peer.accept_loss("web")
    assert await ids(wire) == []


async def test_a_token_sees_the_failed_instances_of_its_namespaces_only(
    town: Town, peer: Peer, tmp_path: Path, autojump_clock: MockClock
) -> None:
    file = tmp_path / "tokens"
    file.write_text(f'[staging]\ntoken = "{"s" * 24}"\nscopes = ["read:staging/"]')
    file.chmod(0o600)
    await crash_a_host(town, peer)
    access = Authenticator(PeerConfig(name="p1", http_token_file=file))
    async with serve_lab(HttpFront([PrometheusMount()], access=access).server(peer)) as lab:
        visible = await ids(
            lab.connect(), "failed=true&namespace=*", Authorization="Bearer " + "s" * 24
        )
    assert visible == ["staging"]
