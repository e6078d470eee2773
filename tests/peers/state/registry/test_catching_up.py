"""When a peer with a backlog is ready, and which reasons its answers have meanwhile."""

from math import inf

import pytest
from virtual.scripted_core import ScriptedCore, many, ms, record

from gossamer.gossip import Reason, Refuted
from gossamer.peers.state.registry import Registry
from gossamer.peers.state.registry.view._record_reader import SHOWN_SLICE, SLICE, TURN

FROM_DISK = Reason("from-disk", "no peer has confirmed it")
ISOLATED = Reason("isolated", "no peer responds")


def instances(count, service="orders"):
    return many(service, count, record())


class LoadingPeer(ScriptedCore):
    """A registry whose test calls each tick."""

    def __init__(self, *, joined=True):
        super().__init__()
        self.joined, self.is_restoring_keys, self.notifications = joined, False, []
        self.registry = Registry(
            self,
            wall=lambda: ms(self.now) / 1000,
            is_restoring_keys=lambda: self.is_restoring_keys,
            readiness_changed=lambda: self.notifications.append(None),
        )
        self.readiness = self.registry.readiness
        self.follower = self.registry.handle_all
        self.join(*"abcd")

    def change_core(self, *, joined, reasons=()):
        self.joined, self.reasons = joined, reasons
        self.emit(object())  # any event but that of a part

    def tick(self):
        assert self.registry.deadline <= self.now
        self.registry.tick(self.now)

    @property
    def state(self):
        return self.readiness.is_ready, [reason.code for reason in self.registry.reasons]

    @property
    def shown(self):
        return self.registry.statistics()["instances"]


def test_a_peer_has_joined_when_it_shows_what_had_arrived_by_then():
    peer = LoadingPeer(joined=False)
    peer.write("a", instances(SLICE + 1))
    peer.change_core(joined=True)
    peer.now += 0.1
    peer.write("b", instances(3 * SLICE, "payments"))
    for _ in range(2):
        peer.change_core(joined=True)
        assert (peer.state, len(peer.notifications)) == ((False, ["not-joined"]), 1)
        peer.tick()
    assert (peer.state, len(peer.notifications)) == ((True, []), 2)
    assert peer.registry.is_reading("b")
    peer.change_core(joined=False)
    assert not peer.readiness.is_ready


def test_keys_that_are_being_restored_delay_the_join():
    peer = LoadingPeer(joined=False)
    peer.is_restoring_keys = True
    peer.change_core(joined=True)
    for is_restoring in (True, False):
        assert peer.state == (False, ["not-joined"])
        peer.is_restoring_keys = is_restoring
        peer.tick()
    assert peer.state == (True, [])
    peer.readiness.await_store(peer.now)
    assert peer.readiness.deadline == inf


def test_keys_of_an_earlier_life_delay_a_join_in_the_same_turn():
    peer = LoadingPeer(joined=False)
    peer.readiness.await_store(peer.now)
    peer.change_core(joined=True)
    assert peer.state == (False, ["not-joined"])
    peer.tick()
    assert peer.state == (True, [])


def test_a_peer_is_ready_once_it_shows_its_disk_and_stays_so_while_it_joins():
    peer = LoadingPeer(joined=False)
    peer.write("a", instances(SLICE + 1))
    peer.change_core(joined=False, reasons=(FROM_DISK,))
    for _ in range(2):
        assert peer.state == (False, ["catching-up", "from-disk"])
        peer.tick()
    assert peer.state == (True, ["from-disk"])
    peer.write("b", instances(SLICE + 1, "payments"))
    peer.change_core(joined=True)
    for _ in range(2):
        assert peer.state == (True, ["not-joined", "catching-up"])
        peer.tick()
    assert (peer.state, peer.readiness.from_disk) == ((True, []), False)


def test_a_peer_that_drops_its_disk_before_the_join_is_not_ready():
    peer = LoadingPeer(joined=False)
    for reasons in ((FROM_DISK,), ()):
        peer.change_core(joined=False, reasons=reasons)
        assert peer.readiness.is_ready == bool(reasons)


def test_the_join_of_a_peer_with_a_disk_ends_in_the_next_tick():
    peer = LoadingPeer(joined=False)
    peer.change_core(joined=True, reasons=(FROM_DISK,))
    assert not peer.readiness.joined
    assert not peer.readiness.is_current(peer.now)
    peer.tick()
    assert peer.readiness.joined
    peer.write("a", instances(SLICE + 1))
    assert peer.state == (True, ["from-disk"]), "a burst is no longer a part of reading the disk"


def end_isolation(peer):
    peer.change_core(joined=True, reasons=(ISOLATED,))
    peer.change_core(joined=True)


@pytest.mark.parametrize(
    ("event", "seconds", "is_behind"),
    [
        (lambda _: None, 0, False),
        (lambda peer: peer.restart("b"), 0, False),
        (lambda peer: peer.come_back("b"), 9, True),
        (lambda peer: peer.come_back("b"), 11, False),
        (lambda peer: peer.emit(Refuted(1)), 9, True),
        (end_isolation, 9, True),
    ],
    ids=["burst", "restart", "return", "earlier return", "refutation", "isolation"],
)
def test_only_a_backlog_soon_after_a_partition_has_a_reason_at_once(event, seconds, is_behind):
    peer = LoadingPeer()
    event(peer)
    peer.now += seconds
    assert peer.readiness.is_current(peer.now) != is_behind
    assert peer.state == (True, [])
    peer.write("a", instances(SLICE + 1))
    for _ in range(2):
        assert peer.state == (True, ["catching-up"] if is_behind else [])
        peer.tick()
    assert peer.state == (True, [])


def test_a_turn_reads_small_parts_until_its_allowance_is_used():
    """The next tick reads the rest, and the next turn has a new allowance."""
    peer = LoadingPeer()
    for turn in range(2):
        with peer.one_turn():
            for name in "abc":
                peer.write(name, instances(SLICE, f"{name}{turn}"))
        assert peer.shown == turn * 3 * SLICE + TURN
        assert peer.registry.statistics()["unread_records"] == SLICE
        peer.tick()
        assert (peer.shown, peer.registry.deadline > peer.now) == ((turn + 1) * 3 * SLICE, True)


def test_a_tick_reads_about_as_much_as_a_turn():
    peer = LoadingPeer()
    peer.join("e", "f")
    with peer.one_turn():
        for name in "abcdef":
            peer.write(name, instances(SLICE, name))
    peer.tick()
    assert peer.shown == 2 * TURN


@pytest.mark.parametrize("joined", [False, True])
def test_only_a_peer_that_is_not_ready_shows_a_large_part_in_steps(joined):
    peer, steps, count = LoadingPeer(joined=joined), set(), SHOWN_SLICE + SLICE + 1
    peer.write("a", instances(count))
    while peer.registry.is_reading("a"):
        peer.tick()
        steps.add(peer.shown)
    assert steps == ({0, count} if joined else {0, SHOWN_SLICE, count})


def test_other_records_wait_behind_the_instances_of_all_parts():
    peer = LoadingPeer()
    peer.write("a", {f"future\n{number}": b"x" for number in range(3 * SLICE)} | instances(1))
    peer.write("b", instances(SLICE + 1, "payments"))
    peer.tick()
    assert (peer.shown, peer.registry.statistics()["unknown_records"]) == (1, SLICE - 1)
    for _ in range(2):
        peer.tick()
    assert (peer.shown, peer.registry.is_reading("a")) == (SLICE + 2, True)
