"""Programs written for d47de31, the first version that users have, run with this version."""

import json
import subprocess
import sys
from collections.abc import Iterator

import pytest

import gossamer
from gossamer import Instance, PeerConfig, ThreadedPeer, open_peer, run_in_thread
from gossamer.testing import make_instance

_PATIENCE = 30.0  # in seconds; each wait ends once its condition is true


@pytest.fixture(scope="module")
def payments() -> Iterator[ThreadedPeer]:
    """Yield a running peer with one instance of `payments`."""
    settings = PeerConfig(name="payments-1", bind="127.0.0.1:0", profile="local")
    with run_in_thread(settings) as peer:
        peer.register("payments", port=9000, id="payments-1")
        yield peer


def _seed(peer: ThreadedPeer) -> str:
    return f"127.0.0.1:{peer.address[1]}"


@pytest.mark.processes
def test_the_program_of_the_readme(payments: ThreadedPeer) -> None:
    """A program on trio registers a service, looks up another, and leaves."""
    program = """\
import trio
from gossamer import PeerConfig, open_peer


async def main() -> None:
    config = PeerConfig(name="orders-1", bind="0.0.0.0:7940", join=["10.0.0.7:7940"])
    async with open_peer(config) as peer:
        peer.register("orders", port=8080, tags=["v2"])
        for instance in peer.lookup("payments"):
            print(instance.address, instance.port)


trio.run(main)
"""
    program = program.replace("0.0.0.0:7940", "127.0.0.1:0").replace(
        "10.0.0.7:7940", _seed(payments)
    )
    # The program looks up before it has met other peers, so wait first.
    program = program.replace("        for", '        await peer.wait_for("payments")\n        for')
    done = subprocess.run(
        [sys.executable, "-c", program], check=True, timeout=60, capture_output=True, text=True
    )
    assert done.stdout == "127.0.0.1 9000\n"


@pytest.mark.processes
async def test_the_program_on_trio_of_the_manual(payments: ThreadedPeer) -> None:
    """The program waits until another peer has its instance, then chooses and watches others."""
    config = PeerConfig(name="orders-1", bind="127.0.0.1:0", join=[_seed(payments)])
    async with open_peer(config) as peer:
        mine = peer.register("orders", port=8080)
        assert await peer.replicated(mine, peers=1) == ("payments-1",)
        await peer.wait_for("payments")
        assert peer.choose("payments").port == 9000
        async for found in peer.watch("payments"):
            assert [each.id for each in found] == ["payments-1"]
            break


@pytest.mark.processes
def test_the_program_with_threads_of_the_manual(payments: ThreadedPeer) -> None:
    """Methods that wait accept `timeout` by name."""
    config = PeerConfig(name="web-1", bind="127.0.0.1:0", join=[_seed(payments)])
    with run_in_thread(config) as peer:
        peer.wait_for("payments", timeout=_PATIENCE)
        assert peer.choose("payments").port == 9000


@pytest.mark.processes
def test_time_outs_are_given_by_position(payments: ThreadedPeer) -> None:
    """Methods that wait in threads accept `timeout` as their last argument."""
    config = PeerConfig(name="web-2", bind="127.0.0.1:0", join=[_seed(payments)])
    with run_in_thread(config) as peer:
        peer.joined(_PATIENCE)
        assert len(peer.wait_for("payments", 1, _PATIENCE)) == 1
        mine = peer.register("web", port=80)
        assert peer.replicated(mine, 1, _PATIENCE) == ("payments-1",)
        with pytest.raises(gossamer.WaitTimeout, match=r"fewer than 7 instances after 0\.01 s"):
            peer.wait_for("payments", 7, 0.01)


@pytest.mark.processes
def test_info_is_a_dictionary(payments: ThreadedPeer) -> None:
    """`info()` has the fields of `gossamer info --json`, and `json.dumps` accepts it."""
    info = payments.info()
    assert info["degraded"] is False
    assert info.get("root") == payments.info()["root"]
    assert json.loads(json.dumps(info))["members"]["alive"] >= 1
    # Type checkers mistake the attribute `keys` for the method.
    assert {**info}["cluster"] == "default"  # type: ignore[dict-item, index]
    assert "seeds" in info


@pytest.mark.processes
def test_summaries_of_services_have_three_items(payments: ThreadedPeer) -> None:
    """The later field `statuses` is an attribute, but not a fourth item."""
    listed = {name: (instances, up) for name, instances, up in payments.services()}
    assert listed["payments"] == (1, 1)
    (summary,) = [each for each in payments.services() if each.name == "payments"]
    assert summary.statuses == {"UP": 1}


@pytest.mark.processes
def test_a_service_with_its_fields_is_registered_or_replaced(payments: ThreadedPeer) -> None:
    """The second return value says whether the instance is new."""
    first, is_new = payments.register_or_replace("orders", port=8080, tags=["v1"])
    assert is_new
    again, is_new = payments.register_or_replace(service="orders", port=8080, tags=["v2"])
    assert not is_new
    assert (again.id, again.tags) == (first.id, ("v2",))
    changed, _ = payments.register_or_replace(wanted=again.change(tags=["v3"]))
    assert changed.tags == ("v3",)
    payments.deregister("orders", first.id)


def _instances(*weights: int) -> list[Instance]:
    return [make_instance(id=f"o{number}", weight=each) for number, each in enumerate(weights)]


def test_round_robin_is_a_class() -> None:
    """The object takes turns for each service separately, and begins with the first instance."""
    policy = gossamer.RoundRobin()
    orders, payments = _instances(1, 9, 1), [make_instance("payments")]
    assert [policy(orders).id for _ in range(2)] == ["o0", "o1"]
    assert policy(payments) is payments[0]
    assert [policy(orders).id for _ in range(2)] == ["o2", "o0"]


def test_weighted_random_is_a_class() -> None:
    """An instance of weight 0 is chosen only if all others have weight 0 too."""
    policy = gossamer.WeightedRandom()
    orders = _instances(0, 3, 0)
    assert {policy(orders).id for _ in range(50)} == {"o1"}
    assert policy(_instances(0, 0)).weight == 0


@pytest.mark.processes
@pytest.mark.parametrize("make", [gossamer.RoundRobin, gossamer.WeightedRandom])
def test_objects_of_these_classes_are_policies(
    payments: ThreadedPeer, make: type[gossamer.RoundRobin] | type[gossamer.WeightedRandom]
) -> None:
    """`choose` accepts the objects."""
    assert payments.choose("payments", make()).id == "payments-1"


@pytest.mark.processes
def test_policies_have_the_names_of_that_version(payments: ThreadedPeer) -> None:
    """That version wrote round robin with an underscore."""
    assert payments.choose("payments", "round_robin").id == "payments-1"
    assert payments.choose("payments", policy="weighted").id == "payments-1"


def test_errors_of_ones_own_give_their_field_by_position() -> None:
    """Programs raise these errors themselves, for example in a fake peer."""
    assert gossamer.NotFound("there is no such service", "service").field == "service"


def test_a_simulated_peer_has_its_one_follower() -> None:
    """It gets the same events as the history."""
    from gossamer.simulations import Mesh

    mesh, events = Mesh(1), []
    peer = mesh.add()
    peer.history.clear()
    peer.follower = events.extend
    mesh.add(seeds=[peer.address])
    mesh.run_for(30)
    assert events
    assert events == [event for _, event in peer.history]
