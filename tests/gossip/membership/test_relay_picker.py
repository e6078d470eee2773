"""Which members are asked to relay a ping, and in which order."""

import pytest
from virtual.stage import IPV6_ADDRESS, Detector, members_of, zone_of

from gossamer.gossip import Status
from gossamer.gossip.membership._prober import RelayPicker


class Picking(Detector):
    def __init__(self, *names, **options):
        super().__init__(*names, **options)
        self.picker = RelayPicker(self.context, self.order)

    def candidates(self, target):
        return list(self.picker.candidates(self.rows[target], self.now))


@pytest.mark.parametrize("me", ["me", "home-me"])
def test_every_member_that_is_alive_and_reaches_the_target_is_a_candidate_once(me):
    peer = Picking("t", "a", "b", "suspect", "dead", "gone", "back", me=me)
    peer.add("other version", address=IPV6_ADDRESS)
    peer.tell("suspect", Status.SUSPECT)
    peer.tell("dead", Status.DEAD)
    for name, heard_ago in (("gone", 2), ("back", 0)):
        peer.picker.gone(name, peer.now - 1)
        peer.rows[name].heard = peer.now - heard_ago
    peer.picker.worked("t", "forgotten")
    assert sorted(peer.candidates("t")) == ["a", "b", "back"]


def test_the_last_relay_that_worked_comes_first_and_then_those_heard_in_three_periods():
    peer = Picking(*"tabcdefgh")
    for name, ago in {"a": 2.9, "b": 1, "c": 3.1}.items():
        peer.rows[name].heard = peer.now - ago
    peer.picker.worked("t", "h")
    lists = [peer.candidates("t") for _ in range(8)]
    assert {tuple(names[:3]) for names in lists} == {("h", "b", "a")}
    assert len({names[3] for names in lists}) > 1


@pytest.mark.parametrize(
    ("target", "relays", "zones"),
    [
        ("h-0", 3, "hhffxxhh"),
        ("h-0", 1, "ffxxhhhh"),
        ("f-0", 3, "hxfhxhhh"),
        ("f-0", 2, "hxfhxhhh"),
        ("f-0", 1, "xhfxhhhh"),
    ],
)
def test_the_first_relays_include_one_that_can_go_around_a_fault(target, relays, zones):
    peer = Picking(*members_of(h=5, f=2, x=2), me="h-me", indirect_probes=relays)
    for rank, name in enumerate(members_of(f=2, x=2)):
        peer.rows[name].heard = peer.now - rank / 10
    assert "".join(map(zone_of, peer.candidates(target))) == zones


def test_a_small_zone_finds_its_own_members_in_a_large_mesh():
    peer = Picking(*members_of(home=3, far=60), me="home-me")
    for _ in range(4):
        assert sorted(peer.candidates("home-0")[:2]) == ["home-1", "home-2"]


def test_a_peer_without_a_zone_ignores_the_zones_of_others():
    peer = Picking("t", "a", "far-0", "far-1")
    peer.rows["far-0"].heard = peer.rows["far-1"].heard = peer.now
    assert peer.candidates("t")[-1] == "a"
