"""The less common forms of calls and results that the Python reference offers."""

import json

import pytest

import gossamer
from gossamer.client import Client, attach
from gossamer.testing import make_instance, memory_mesh


@pytest.fixture(scope="module")
def peer():
    with memory_mesh(1) as mesh:
        mesh.peers[0].register("payments", id="payments-1", port=9000)
        yield mesh.peers[0]


def instances_with(*weights):
    return [make_instance(id=f"o{number}", weight=each) for number, each in enumerate(weights)]


def test_a_timeout_is_given_by_position(peer):
    with pytest.raises(gossamer.WaitTimeout, match=r"fewer than 7 instances after 0\.01 s"):
        peer.wait_for("payments", 7, 0.01)


def test_info_is_a_dictionary(peer):
    info = peer.info()
    assert {**info}["cluster"] == info.get("cluster") == info.cluster
    assert json.loads(json.dumps(info))["members"]["alive"] == 1


def test_a_summary_unpacks_to_three_items(peer):
    [summary] = [each for each in peer.services() if each.name == "payments"]
    assert ([*summary], summary.statuses) == (["payments", 1, 1], {"UP": 1})


def test_register_or_replace_takes_a_service_or_a_changed_instance(peer):
    first, is_new = peer.register_or_replace("orders", port=8080, tags=["v1"])
    assert is_new
    again, is_new = peer.register_or_replace(service="orders", port=8080, tags=["v2"])
    assert (again.id, again.tags, is_new) == (first.id, ("v2",), False)
    changed, _ = peer.register_or_replace(wanted=again.change(tags=["v3"]))
    assert changed.tags == ("v3",)


def test_round_robin_takes_turns_for_each_service():
    policy = gossamer.RoundRobin()
    orders, payments = instances_with(1, 9, 1), [make_instance("payments")]
    assert [policy(orders).id for _ in range(2)] == ["o0", "o1"]
    assert policy(payments) is payments[0]
    assert [policy(orders).id for _ in range(2)] == ["o2", "o0"]


def test_weighted_random_chooses_weight_zero_only_if_all_have_it():
    policy = gossamer.WeightedRandom()
    assert {policy(instances_with(0, 3, 0)).id for _ in range(50)} == {"o1"}
    assert policy(instances_with(0, 0)).weight == 0


@pytest.mark.parametrize(
    "policy", [gossamer.RoundRobin(), gossamer.WeightedRandom(), "round_robin", "weighted"]
)
def test_choose_takes_objects_and_names_as_policies(peer, policy):
    assert peer.choose("payments", policy).id == "payments-1"


@pytest.mark.sockets
@pytest.mark.parametrize("name", ["all", "portless", "nearest"])
def test_no_handle_chooses_with_an_argument_that_only_lookups_have(name):
    config = gossamer.PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")
    with gossamer.run_in_thread(config) as peer:
        url = f"http://{peer.info().http_address}"
        with attach(url) as attached, Client(url) as client:
            for handle in peer, attached, client:
                with pytest.raises(gossamer.BadInput, match=f"no argument '{name}'"):
                    handle.choose("orders", **{name: True})
