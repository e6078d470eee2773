"""Clocks that are wrong, or corrected while peers run; leases and expiries."""

import json
import time
from pathlib import Path

import pytest
from real.lab import NetworkLab
from real.lab_peers import LabPeer
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import eventually, everywhere, throughout
from real.relay import Shape

pytestmark = [*needs_namespaces(), pytest.mark.long]

DAY = 86_400.0
# Ways to write a difference of three days.
THREE_DAYS = r"3 days|72 h|259[12]\d\d"


def in_1970() -> float:
    """Return the offset of a clock that has just started in 1970, in seconds; it is negative."""
    return 1000 - time.time()


def ready(peer: LabPeer) -> bool:
    """Return whether an orchestrator would send requests to the peer."""
    return peer.ask("GET", "/health/ready")[0] == 200


# Three days ahead


@pytest.mark.parametrize("kept", [pytest.param(False, id="no-data"), pytest.param(True, id="data")])
@outside_ci
def test_a_restart_days_ahead_is_told_and_joins_when_its_clock_is_right(
    lab: NetworkLab, tmp_path: Path, kept: bool
) -> None:
    """The peer logs the difference, and is neither joined nor ready until its clock is right."""
    peers = lab.mesh(3)
    host = lab.host()
    data = tmp_path / "data" if kept else None
    flags = ("--join", peers[0].gossip)
    host.peer("ahead", *flags, data=data).kill()
    ahead = host.peer("ahead", *flags, data=data, clock=3 * DAY)
    ahead.register("orders", "unseen")
    eventually(lambda: "clock" in ahead.reasons(), 15)
    assert not ahead.info()["joined"]
    assert not ready(ahead)
    assert ahead.logged(THREE_DAYS)
    assert not any(peer.lookup("orders") for peer in peers)
    ahead.clock.set(0)
    everywhere([*peers, ahead], lambda peer: peer.is_calm(4), 60)
    everywhere(peers, lambda peer: peer.lookup("orders") == {"unseen"}, 10)


# Clocks that are corrected


@pytest.mark.parametrize(
    "start",
    [
        "1970",
        "suspended",
        "3-days-behind",
    ],
)
@outside_ci
def test_after_all_clocks_were_set_right_peers_restart_and_come(
    lab: NetworkLab, start: str
) -> None:
    """Peers compare an epoch with the present wall clock, not with the one at their start."""
    before, after = {
        "1970": (in_1970(), 0.0),
        "3-days-behind": (-3 * DAY, 0.0),
        # While a machine is suspended, its monotonic clock stops, and its wall clock does not.
        "suspended": (0.0, 3 * DAY),
    }[start]
    hosts = lab.hosts(4)
    first = hosts[0].peer("peer0", clock=before)
    flags = ("--join", hosts[0].seed)
    peers = [first]
    peers += [hosts[n].peer(f"peer{n}", *flags, clock=before) for n in (1, 2)]
    everywhere(peers, lambda peer: peer.is_calm(3), 30)
    first.register("orders", "orders-1", ttl=60)
    for peer in peers:
        peer.clock.set(after)
    peers[2].kill()
    peers[2] = hosts[2].peer("peer2", *flags, clock=after)
    peers.append(hosts[3].peer("new", *flags, clock=after))
    everywhere(peers, lambda peer: peer.is_calm(4), 30)
    everywhere(peers, lambda peer: peer.lookup("orders") == {"orders-1"}, 10)


@outside_ci
def test_one_peer_that_starts_in_1970_is_a_member_before_and_after(lab: NetworkLab) -> None:
    """A machine without a battery for its clock joins, and is known again after a restart."""
    peers = lab.mesh(3)
    host = lab.host()
    flags = ("--join", peers[0].gossip)
    old = host.peer("small", *flags, clock=in_1970())
    old.register("orders", "small-1")
    everywhere(peers, lambda peer: peer.lookup("orders") == {"small-1"}, 30)
    old.clock.set(0)
    old.register("payments", "small-2")
    everywhere(peers, lambda peer: peer.lookup("payments") == {"small-2"}, 10)
    old.kill()
    again = host.peer("small", *flags)
    everywhere([*peers, again], lambda peer: peer.is_calm(4), 30)


@outside_ci
def test_a_restart_in_1970_of_a_peer_that_was_known_is_accepted(lab: NetworkLab) -> None:
    """The other members have a later epoch of this peer, and send it."""
    peers = lab.mesh(3)
    host = lab.host()
    flags = ("--join", peers[0].gossip)
    host.peer("small", *flags).kill()
    again = host.peer("small", *flags, clock=in_1970())
    again.register("orders", "small-1")
    everywhere(peers, lambda peer: peer.lookup("orders") == {"small-1"}, 30)
    everywhere([*peers, again], lambda peer: len(peer.members("alive")) == 4, 30)


@outside_ci
@pytest.mark.parametrize("step", [3 * DAY, -3 * DAY, -365 * DAY])
def test_a_step_while_running_ends_no_lease_early_or_late(lab: NetworkLab, step: float) -> None:
    """Leases run on the monotonic clock, so setting the wall clock does not change them."""
    hosts = lab.hosts(2)
    first = hosts[0].peer("first")
    peer = hosts[1].peer("stepped", "--join", hosts[0].seed, clock=0)
    peer.register("orders", "orders-1", ttl=15)
    began = time.monotonic()
    eventually(lambda: first.lookup("orders") == {"orders-1"}, 10)
    peer.clock.set(step)
    throughout(
        lambda: peer.lookup("orders") == first.lookup("orders") == {"orders-1"},
        began + 13 - time.monotonic(),
    )
    eventually(lambda: not peer.lookup("orders") and not first.lookup("orders"), 10)
    assert time.monotonic() - began >= 14.5


# Differences are shown


@outside_ci
@pytest.mark.parametrize("ahead", [120.0, -300.0])
def test_a_clock_that_is_off_is_shown_to_all(lab: NetworkLab, ahead: float) -> None:
    """The peer shows the difference in `info` and its log, the others in `members`."""
    peers = lab.mesh(3)
    off = lab.host().peer("off", "--join", peers[0].gossip, clock=ahead)

    def near(value: float | None) -> bool:
        return value is not None and abs(abs(value) - abs(ahead)) < 2

    eventually(lambda: near(off.info()["clock_offset"]), 60)
    # Every eighth probe asks for the clock, and each goes to another member.
    everywhere(peers, lambda peer: near(peer.member("off")["clock_offset"]), 240)
    eventually(lambda: bool(off.logged("clock")), 30)
    for peer in peers:
        assert abs(peer.info()["clock_offset"] or 0) < 5


@outside_ci
def test_a_way_that_is_slow_in_one_direction_is_no_wrong_clock(lab: NetworkLab) -> None:
    """The clock seems off by half of the extra delay in one direction, and by no more."""
    peers = lab.mesh(3)
    host = lab.host(relay=True)
    assert host.relay is not None
    host.relay.shape(outbound=Shape(delay=0.3))
    far = host.peer("far", "--join", peers[0].gossip)
    everywhere([*peers, far], lambda peer: len(peer.members("alive")) == 4, 30)
    eventually(lambda: peers[0].member("far")["clock_offset"] is not None, 240)
    throughout(
        lambda: all(abs(peer.member("far")["clock_offset"] or 0) < 0.5 for peer in peers), 10
    )
    assert not far.logged("clock")


# An expiry is a duration


@pytest.mark.parametrize("ahead", [120.0, -120.0, -300.0])
@outside_ci
def test_an_override_holds_for_as_long_as_was_asked(lab: NetworkLab, ahead: float) -> None:
    """At a peer whose clock is minutes off, an override of 10 s ends after 10 s at all peers."""
    peers = lab.mesh(3)
    off = lab.host().peer("off", "--join", peers[0].gossip, clock=ahead)
    peers[0].register("orders", "orders-1")
    all_of_them = [*peers, off]
    everywhere(all_of_them, lambda peer: peer.lookup("orders") == {"orders-1"}, 30)
    body = {"status": "OUT_OF_SERVICE", "expires": 10}
    began = time.monotonic()
    status, answer = off.ask("PUT", "/v1/services/orders/instances/orders-1/status", body)
    assert status == 200, answer
    everywhere(all_of_them, lambda peer: peer.lookup("orders") == set(), 5)
    throughout(
        lambda: not any(peer.lookup("orders") for peer in all_of_them),
        began + 8 - time.monotonic(),
    )
    everywhere(all_of_them, lambda peer: peer.lookup("orders") == {"orders-1"}, 10)
    assert time.monotonic() - began < 18


# Different clocks during a partition


@pytest.mark.parametrize(
    "ahead", [120.0, pytest.param(-120.0, marks=outside_ci)], ids=["ahead", "behind"]
)
def test_what_was_done_last_holds_after_a_partition_whatever_the_clocks_say(
    lab: NetworkLab, ahead: float
) -> None:
    """The peer with the wrong clock acts first if it is ahead, and last if it is behind."""
    peers = lab.mesh(4)
    off = lab.host().peer("off", "--join", peers[0].gossip, clock=ahead)
    everywhere([*peers, off], lambda peer: len(peer.members("alive")) == 5, 30)
    # Two peers measure the fifth one's clock before the partition.
    eventually(lambda: abs(abs(off.info()["clock_offset"]) - 120) < 2, 60)
    near, far = peers[0], off
    near.register("orders", "orders-1")
    everywhere([*peers, off], lambda peer: peer.lookup("orders") == {"orders-1"}, 10)
    lab.cut([peer.host for peer in peers[:3]], [peers[3].host, off.host])

    def deregister(peer: LabPeer) -> None:
        status, answer = peer.ask("DELETE", "/v1/services/orders/instances/orders-1")
        assert status in (200, 204), answer

    if ahead > 0:
        deregister(far)
        _let_pass(3)
        near.register("orders", "orders-1", port=9000)
        expected = {"orders-1"}
    else:
        near.register("orders", "orders-1", port=9000)
        _let_pass(3)
        deregister(far)
        expected = set[str]()
    lab.heal()
    all_of_them = [*peers, off]
    everywhere(all_of_them, lambda peer: len(peer.members("alive")) == 5, 90)
    eventually(lambda: len({peer.info()["root"] for peer in all_of_them}) == 1, 60)
    throughout(lambda: all(peer.lookup("orders") == expected for peer in all_of_them), 5)


def _let_pass(seconds: float) -> None:
    """Sleep, because this test is about the order of two actions."""
    time.sleep(seconds)


# Leases across restarts and changes of owner


@pytest.mark.parametrize("kept", [pytest.param(False, id="no-data"), pytest.param(True, id="data")])
@outside_ci
def test_a_lease_that_is_over_does_not_begin_again_with_a_restart(
    lab: NetworkLab, tmp_path: Path, kept: bool
) -> None:
    """An owner that restarts ten seconds after its instance expired does not restore it."""
    peers = lab.mesh(3)
    host, flags = lab.host(), ("--join", peers[0].gossip)
    data = tmp_path / "data" if kept else None
    owner = host.peer("owner", *flags, data=data)
    owner.register("orders", "orders-1", ttl=4)
    everywhere(peers, lambda peer: peer.lookup("orders") == {"orders-1"}, 4)
    owner.kill()
    everywhere(peers, lambda peer: peer.lookup("orders") == set(), 60)
    throughout(lambda: not any(peer.lookup("orders") for peer in peers), 10)
    again = host.peer("owner", *flags, data=data)
    all_of_them = [*peers, again]
    throughout(lambda: not any(peer.lookup("orders") for peer in all_of_them), 15)
    assert again.info()["joined"]


@outside_ci
def test_restarts_give_a_lease_no_more_time(lab: NetworkLab) -> None:
    """The lease ends its full time after the last contact with the life that got the heartbeat."""
    peers = lab.mesh(3)
    host, flags = lab.host(), ("--join", peers[0].gossip)
    owner = host.peer("owner", *flags)
    owner.register("orders", "orders-1", ttl=25)
    everywhere(peers, lambda peer: peer.lookup("orders") == {"orders-1"}, 10)
    heard = time.monotonic()
    for _ in range(2):
        owner.kill()
        owner = host.peer("owner", *flags)
        everywhere([*peers, owner], lambda peer: peer.lookup("orders") == {"orders-1"}, 10)
        _let_pass(8)
    everywhere([*peers, owner], lambda peer: peer.lookup("orders") == set(), 30)
    assert 23 <= time.monotonic() - heard <= 32


@outside_ci
def test_a_lease_that_ended_where_it_was_taken_over_is_over_for_its_first_owner(
    lab: NetworkLab,
) -> None:
    """The last heartbeat went to another peer, so the first owner must not restore the instance."""
    peers = lab.mesh(3)
    host, flags = lab.host(), ("--join", peers[0].gossip)
    owner = host.peer("owner", *flags)
    owner.register("orders", "orders-1", ttl=12)
    everywhere(peers, lambda peer: peer.lookup("orders") == {"orders-1"}, 10)
    owner.kill()
    eventually(lambda: peers[0].member("owner")["status"] == "dead", 30)
    beat = "/v1/services/orders/instances/orders-1/heartbeat"
    assert peers[1].ask("PUT", beat)[0] in (200, 204)
    found = peers[1].ask("GET", "/v1/services/orders")[1]["instances"]
    eventually(lambda: peers[0].lookup("orders") == {"orders-1"}, 5)
    assert [instance["id"] for instance in found] == ["orders-1"]
    everywhere(peers, lambda peer: peer.lookup("orders") == set(), 40)
    again = host.peer("owner", *flags)
    all_of_them = [*peers, again]
    throughout(lambda: not any(peer.lookup("orders") for peer in all_of_them), 20)


@outside_ci
def test_what_was_deregistered_behind_a_partition_does_not_come_back_with_its_owner(
    lab: NetworkLab,
) -> None:
    """A restarted owner gets its old instances from a peer that missed the deregistration."""
    peers = lab.mesh(4)
    host = lab.host()
    flags = ("--join", peers[3].gossip)
    owner = host.peer("owner", *flags)
    owner.register("orders", "orders-1", ttl=300)
    everywhere(peers, lambda peer: peer.lookup("orders") == {"orders-1"}, 10)
    lab.cut([peer.host for peer in peers[:3]], [peers[3].host, host])
    owner.kill()
    eventually(lambda: peers[0].member("owner")["status"] == "dead", 60)
    status, answer = peers[0].ask("DELETE", "/v1/services/orders/instances/orders-1")
    assert status in (200, 204), answer
    again = host.peer("owner", *flags)
    eventually(lambda: again.info()["joined"], 30)
    lab.heal()
    all_of_them = [*peers, again]
    everywhere(all_of_them, lambda peer: len(peer.members("alive")) == 5, 90)
    eventually(lambda: len({peer.info()["root"] for peer in all_of_them}) == 1, 60)
    throughout(lambda: not any(peer.lookup("orders") for peer in all_of_them), 10)


# A stored epoch that is ahead


@pytest.mark.parametrize("damage", ["clock-was-ahead", "huge", "a-digit"])
@outside_ci
def test_a_kept_epoch_that_is_ahead_is_set_aside(
    lab: NetworkLab, tmp_path: Path, damage: str
) -> None:
    """The peer logs the wrong epoch, takes a new one, and is a normal member."""
    peers = lab.mesh(3)
    host, data = lab.host(), tmp_path / "data"
    alone = host.peer("kept", data=data, clock=3 * DAY if damage == "clock-was-ahead" else 0)
    alone.kill()
    if damage != "clock-was-ahead":
        path = data / "peer.json"
        state = json.loads(path.read_text())
        epoch = str(state["epoch"])
        state["epoch"] = 2**62 if damage == "huge" else int("9" + epoch[1:])
        path.write_text(json.dumps(state))
    peer = host.peer("kept", "--join", peers[0].gossip, data=data)
    peer.register("orders", "orders-1")
    everywhere([*peers, peer], lambda each: each.is_calm(4), 30)
    everywhere(peers, lambda each: each.lookup("orders") == {"orders-1"}, 10)
    assert peer.logged("epoch")
    peer.kill()
    again = host.peer("kept", "--join", peers[0].gossip, data=data)
    everywhere([*peers, again], lambda each: each.is_calm(4), 30)
