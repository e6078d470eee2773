"""The promises of the README, tested with real processes on loopback."""

import signal
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.request import urlopen

import pytest
from real.needed import outside_ci
from real.ports import free_address
from real.processes import Peers, RunningPeer, eventually, everywhere, peers_in

pytestmark = pytest.mark.processes


@pytest.fixture
def peers(tmp_path: Path) -> Iterator[Peers]:
    """Yield a starter of peers, which end with the test."""
    with peers_in(tmp_path) as starter:
        yield starter


@pytest.fixture
def mesh(peers: Peers) -> list[RunningPeer]:
    """Return five peers that list each other."""
    return peers.mesh(5)


def test_five_peers_share_what_one_is_told(mesh: list[RunningPeer]) -> None:
    """Registrations reach every peer, and so do deregistrations at a peer that is no owner."""
    first, second, *others = mesh
    first.register("orders", "orders-1")
    everywhere(mesh, lambda peer: peer.lookup("orders") == {"orders-1"}, 10)
    status, _ = second.ask("DELETE", "/v1/services/orders/instances/orders-1")
    assert status in (200, 204)
    assert second.lookup("orders") == set()
    everywhere([first, *others], lambda peer: peer.lookup("orders") == set(), 10)
    eventually(lambda: len({peer.info()["root"] for peer in mesh}) == 1, 10)


@pytest.mark.smoke
def test_a_killed_peer_takes_its_instances_with_it(mesh: list[RunningPeer]) -> None:
    """After kill -9, a peer's own instances leave every lookup, and no other peer is suspected."""
    victim, survivors = mesh[-1], mesh[:-1]
    victim.register("orders", "doomed")
    survivors[0].register("orders", "safe")
    everywhere(survivors, lambda peer: peer.lookup("orders") == {"doomed", "safe"}, 10)
    victim.kill()
    accused: set[str] = set()

    def gone() -> bool:
        for peer in survivors:
            accused.update(peer.members("suspect", "dead"))
        return all(peer.lookup("orders") == {"safe"} for peer in survivors)

    eventually(gone, 30, pause=0.05)
    # All peers may have declared it dead between two looks at the members.
    gone()
    assert accused == {victim.name}
    if sys.platform == "linux":
        # Its host reported that the port is closed.
        assert any(peer.info()["counters"]["probes_definite"] for peer in survivors)


@pytest.mark.long
@outside_ci
def test_two_of_twelve_find_out_that_all_others_were_killed(peers: Peers) -> None:
    """Lookups soon omit the instances of dead peers, and are marked as degraded until then."""
    first, second, *victims = peers.mesh(12)
    for victim in victims:
        victim.register("orders", victim.name)
    survivors = [first, second]
    everywhere(survivors, lambda peer: len(peer.lookup("orders")) == len(victims), 10)
    for victim in victims:
        victim.process.kill()
    told: set[str] = set()

    def gone() -> bool:
        for peer in survivors:
            told.update(reason["code"] for reason in peer.info()["reasons"])
        return not any(peer.lookup("orders") for peer in survivors)

    took = eventually(gone, 30, pause=0.05)
    assert took < 1 or "loss" in told
    for peer in survivors:
        assert set(peer.members("alive")) == {first.name, second.name}


def test_a_terminated_peer_is_gone_at_once(mesh: list[RunningPeer]) -> None:
    """After SIGTERM, a peer leaves: it exits with 0, and others list it as left, not as dead."""
    victim, survivors = mesh[-1], mesh[:-1]
    victim.register("orders", "leaving")
    everywhere(survivors, lambda peer: peer.lookup("orders") == {"leaving"}, 10)
    victim.signal(signal.SIGTERM)
    everywhere(survivors, lambda peer: peer.lookup("orders") == set(), 10)
    everywhere(survivors, lambda peer: peer.members()[victim.name] == "left", 10)
    assert victim.wait() == 0


@pytest.mark.long
@outside_ci
def test_a_stopped_peer_comes_back_by_itself(mesh: list[RunningPeer]) -> None:
    """After a long SIGSTOP, a peer refutes its death, keeps its instances, accuses no other."""
    victim, survivors = mesh[-1], mesh[:-1]
    victim.register("orders", "paused")
    everywhere(survivors, lambda peer: peer.lookup("orders") == {"paused"}, 10)
    victim.signal(signal.SIGSTOP)
    stopped = time.monotonic()
    everywhere(survivors, lambda peer: peer.members()[victim.name] == "dead", 60)
    # Long enough for the stopped peer's own suspicions of all others to expire.
    eventually(lambda: time.monotonic() - stopped >= 12, 30, pause=0.1)
    victim.signal(signal.SIGCONT)
    accused: set[str] = set()

    def back() -> bool:
        for peer in mesh:
            accused.update(peer.members("suspect", "dead"))
        return all(
            peer.lookup("orders") == {"paused"} and len(peer.members("alive")) == len(mesh)
            for peer in mesh
        )

    eventually(back, 30, pause=0.05)
    assert accused <= {victim.name}


@pytest.mark.parametrize("same_address", [True, False])
def test_a_restarted_peer_is_accepted(peers: Peers, same_address: bool) -> None:
    """After a kill and a restart under its name, every peer lists it as alive, at any address."""
    mesh = peers.mesh(3)
    victim, survivors = mesh[-1], mesh[:-1]
    victim.kill()
    bind = victim.gossip if same_address else "127.0.0.1:0"
    again = peers.start(victim.name, "--join", survivors[0].gossip, bind=bind)
    again.register("orders", "new")

    def accepted(peer: RunningPeer) -> bool:
        members = peer.ask("GET", "/v1/members")[1]["members"]
        shown = {(each["name"], each["address"], each["status"]) for each in members}
        return (again.name, again.gossip, "alive") in shown and peer.lookup("orders") == {"new"}

    everywhere(survivors, accepted, 20)


def test_a_restarted_seed_without_a_disk_denies_no_running_service(peers: Peers) -> None:
    seed, owner, _ = peers.mesh(3)
    owner.register("orders", "orders-7")
    eventually(lambda: seed.lookup("orders"), 30)
    consul = free_address()
    for url in (f"{consul}/v1/health/service/orders?passing", f"{seed.http}/eureka/apps/ORDERS"):
        seed.kill()
        seed = peers.start(seed.name, "--consul", consul, bind=seed.gossip, http=seed.http)
        with urlopen(f"http://{url}", timeout=30) as response:
            assert b"orders-7" in response.read()
