"""`SelfPreservation` agrees with a plain model that applies all rules to all peers each time."""

from dataclasses import dataclass, field
from math import ceil, inf
from random import Random

import pytest
from virtual.scripted_core import new_member

from gossamer.gossip import Status
from gossamer.peers.model import SMALL_SERVICE_LENGTH, RegistryConfig
from gossamer.peers.state.registry.losses._self_preservation import SelfPreservation, accepted_name

WINDOW, LONGEST, SETTLE = 6, 20, 3


def settings(share=0.3):
    return RegistryConfig(
        preserve_window=WINDOW, preserve_for=LONGEST, preserve_settle=SETTLE, preserve_share=share
    )


@dataclass
class Missing:
    at: float
    zone: str
    address: tuple
    is_replaced: bool = False
    is_accepted: bool = False
    in_loss: bool = False
    held: dict = field(default_factory=lambda: {"zone": -inf, "cut": -inf})

    def is_held(self, now):
        return now < max(self.held.values())


class PlainPreservation:
    """The rules of the module's docstring, without counters or shortcuts."""

    def __init__(self, share, place, servers):
        self.share, self.servers = share, servers
        self.alive, self.suspect, self.missing, self.departed = {"me": place}, {}, {}, {}
        self.is_cut_off = False
        self.loss_threshold = self.loss_ends_at = inf

    def seats(self, *groups):
        return {self.servers[name] or name for group in groups for name in group}

    def count_lost(self, *groups):
        return len(self.seats(*groups) - self.seats(self.alive))

    def forgotten(self, name, _now):
        self.missing.pop(name, None)
        return self.alive.pop(name, None) or self.suspect.pop(name, None)

    def lived(self, name, now, zone, address, _server):
        self.forgotten(name, now)
        self.departed.pop(name, None)
        self.alive[name] = zone, address

    def suspected(self, name, now, zone, address, _server):
        self.forgotten(name, now)
        self.departed.pop(name, None)
        self.suspect[name] = zone, address

    def left(self, name, now):
        if name in self.missing:
            self.departed[name] = self.missing[name].at
        if self.forgotten(name, now):
            self.departed[name] = now

    def failed(self, name, definite, now):
        if definite:
            self.left(name, now)
        elif name not in self.missing and (place := self.forgotten(name, now)):
            self.missing[name] = Missing(now, *place)

    def accept(self, name, _service, _now):
        if name in self.missing:
            self.missing[name].is_accepted = True

    def set_mesh_doubt(self, is_cut_off, now):
        if self.is_cut_off and not is_cut_off:
            for peer in self.missing.values():
                peer.held["cut"] = min(peer.held["cut"], now + SETTLE)
        self.is_cut_off = is_cut_off

    def ignores(self, method, subject):
        if method == "accept":
            return subject not in self.missing
        return method == "set_mesh_doubt" and subject == self.is_cut_off

    def zone_status(self, zone):
        for status, places in (("alive", self.alive), ("suspect", self.suspect)):
            if any(place[0] == zone for place in places.values()):
                return status
        return "dead"

    def expire(self, now):
        self.departed = {name: at for name, at in self.departed.items() if now < at + WINDOW}
        addresses = {address for _, address in self.alive.values()}
        for name, peer in list(self.missing.items()):
            peer.is_replaced |= peer.address in addresses
            peer.is_accepted |= now >= peer.at + LONGEST
            is_needed = not peer.is_accepted and (peer.in_loss or peer.is_held(now))
            if now >= peer.at + WINDOW and not is_needed:
                del self.missing[name]

    def hold_zones(self, peers, now):
        silent = {
            n: p for n, p in peers.items() if p.zone and now < max(p.at + WINDOW, p.held["zone"])
        }
        for peer in silent.values():
            status = self.zone_status(peer.zone)
            in_zone = [name for name, other in silent.items() if other.zone == peer.zone]
            if status == "alive":
                peer.held["zone"] = min(peer.held["zone"], now + SETTLE)
            elif status == "dead" and len(self.seats(in_zone)) > 1:
                peer.held["zone"] = peer.at + LONGEST

    def end_loss(self, peers, now):
        lost = {name: peer for name, peer in peers.items() if peer.in_loss}
        is_enough = self.count_lost(lost) >= self.loss_threshold
        self.loss_ends_at = inf if is_enough else min(self.loss_ends_at, now + SETTLE)
        if not lost or now >= self.loss_ends_at:
            self.loss_threshold = self.loss_ends_at = inf
            for peer in lost.values():
                peer.in_loss, peer.is_accepted = False, not peer.is_held(now)

    def kept(self, now):
        self.expire(now)
        peers = {name: peer for name, peer in self.missing.items() if not peer.is_accepted}
        recent = [name for name, peer in self.missing.items() if now < peer.at + WINDOW]
        at_start = len(self.seats(self.alive, self.suspect, recent, self.departed))
        threshold = max(2, ceil(self.share * at_start))
        counted = {name: peer for name, peer in peers.items() if name in recent}
        for peer in counted.values():
            if self.is_cut_off:
                peer.held["cut"] = peer.at + LONGEST
            if self.count_lost(counted) >= threshold:
                peer.in_loss, self.loss_threshold = True, min(threshold, self.loss_threshold)
        self.hold_zones(peers, now)
        self.end_loss(peers, now)
        may_be_loss = self.count_lost(counted, self.suspect) >= threshold
        return {name for name, peer in self.missing.items() if self.is_kept(peer, may_be_loss, now)}

    def is_kept(self, peer, may_be_loss, now):
        if peer.is_accepted or peer.is_replaced:
            return False
        may_be_zone = peer.zone and self.zone_status(peer.zone) == "suspect"
        is_open = now < peer.at + WINDOW and (may_be_loss or may_be_zone)
        return peer.in_loss or peer.is_held(now) or is_open

    def next_limit(self, now):
        limits = [self.loss_ends_at, *(at + WINDOW for at in self.departed.values())]
        for peer in self.missing.values():
            if not peer.is_accepted and (peer.in_loss or peer.is_held(now)):
                limits.append(peer.at + LONGEST if peer.in_loss else max(peer.held.values()))
            else:
                limits.append(max(peer.at + WINDOW, now))
        return min(limits)


def random_event(rng, places, servers, now):
    name = rng.choice(list(places))
    zone, address = places[name]
    if rng.random() < 0.1:
        address = rng.choice([place[1] for place in places.values()] + [("me", 1)])
    events = {
        ("lived", name, now, zone, address, servers[name]): 9,
        ("suspected", name, now, zone, address, servers[name]): 4,
        ("failed", name, False, now): 12,
        ("failed", name, True, now): 1,
        ("left", name, now): 1,
        ("forgotten", name, now): 1,
        ("accept", name, None, now): 2,
        ("set_mesh_doubt", rng.random() < 0.25, now): 2,
    }
    return rng.choices(list(events), list(events.values()))[0]


def compare(seed, numbers):
    rng = Random(seed)
    share, zones = rng.choice((0.3, 0.5, 0.9)), rng.choice((("",), ("", "x", "y"), "xyz"))
    places = {f"p{n}": (rng.choice(zones), (f"p{n}", 1)) for n in range(rng.choice((4, 6, 10)))}
    own_place = rng.choice(zones), ("me", 1)
    draw = Random(f"servers {seed}")
    servers = {name: draw.choice(numbers) for name in ("me", *places)}
    real, plain = SelfPreservation(settings(share)), PlainPreservation(share, own_place, servers)
    real.place_self(*own_place, 0, servers["me"])
    for name, place in places.items():
        real.lived(name, 0, *place, servers[name])
        plain.lived(name, 0, *place, servers[name])
    shown = set()

    def check(now):
        changed, expected = set(real.evaluate_losses()), plain.kept(now)
        assert set(real.kept) == expected, (seed, now)
        assert {name for name in places if real.keeps(name, "orders")} == expected
        assert changed == shown ^ expected
        shown.symmetric_difference_update(changed)
        assert real.deadline <= plain.next_limit(now)

    for now in range(1, 120):
        for _ in range(2):  # the end of a loss makes its peers due at once
            if real.deadline <= now:
                real.tick(now)
                check(now)
        assert real.deadline > now
        for _ in range(rng.choice((0, 0, 1, 4)) if now % 45 < 28 else 0):
            method, *arguments = random_event(rng, places, servers, now)
            is_noop = plain.ignores(method, arguments[0])
            getattr(real, method)(*arguments)
            getattr(plain, method)(*arguments)
            if not is_noop:
                check(now)
        assert real.missing == [name for name, p in plain.missing.items() if not p.is_accepted]


@pytest.mark.long
@pytest.mark.parametrize("first_seed", range(0, 150, 30))
@pytest.mark.parametrize("servers", [(0,), (0, 1, 1, 2, 3)], ids=["no web servers", "web servers"])
def test_the_preserved_peers_are_those_of_a_plain_model(first_seed, servers):
    for seed in range(first_seed, first_seed + 30):
        compare(seed, servers)


def test_a_rolling_restart_does_not_raise_the_threshold():
    preservation = SelfPreservation(settings(), "abcd")
    for name in "abcd":
        preservation.left(name, 1)
        preservation.lived(name, 1)
    for name in "ab":
        preservation.failed(name, False, 2)
    assert preservation.evaluate_losses() == ["a", "b"]


@pytest.mark.parametrize("end", ["left", "forgotten"])
def test_a_peer_that_has_gone_no_longer_keeps_its_zone_alive(end):
    preservation = SelfPreservation(settings(share=1.0))
    for name in "abc":
        preservation.lived(name, 0, "x")
    getattr(preservation, end)("a", 1)
    for name in "bc":
        preservation.failed(name, False, 2)
    assert preservation.evaluate_losses() == ["b", "c"]


def test_a_peer_from_before_the_window_is_not_preserved_by_a_later_doubt():
    config = RegistryConfig(preserve_window=WINDOW, preserve_settle=0, preserve_share=1)
    preservation = SelfPreservation(config)
    for name in "ab":
        preservation.lived(name, 0, "x")
    for name in "ab":
        preservation.failed(name, False, 1)
    preservation.set_mesh_doubt(True, 10)
    assert preservation.evaluate_losses() == ["a", "b"]
    preservation.lived("c", 11, "x")
    assert (preservation.evaluate_losses(), preservation.kept) == (["a", "b"], [])


@pytest.mark.parametrize("first", ["tick", "event"])
def test_suspects_do_not_prolong_a_preservation_that_is_shorter_than_the_window(first):
    preservation = SelfPreservation(RegistryConfig(preserve_window=60, preserve_for=20), "abc")
    preservation.suspected("b", 1)
    preservation.failed("a", False, 1)
    assert preservation.evaluate_losses() == preservation.kept == ["a"]
    assert preservation.deadline == preservation.ends_at("a")
    if first == "tick":
        preservation.tick(preservation.deadline)
    else:
        preservation.suspected("c", preservation.deadline + 1)
    assert (preservation.evaluate_losses(), preservation.kept) == (["a"], [])


def test_the_events_of_one_moment_are_judged_together():
    preservation = SelfPreservation(settings(), "abc")
    preservation.failed("a", False, 1)
    preservation.failed("b", False, 1)
    preservation.lived("b", 1)
    assert preservation.evaluate_losses() == []


def test_this_peer_ends_the_loss_of_a_zone_by_being_in_it():
    preservation = SelfPreservation(settings(share=1))
    for name in "ab":
        preservation.lived(name, 0, "x")
    for name in "ab":
        preservation.failed(name, False, 1)
    preservation.place_self("x", None, 2)
    preservation.evaluate_losses()
    assert (preservation.kept, preservation.deadline) == (["a", "b"], 2 + SETTLE)


def dead(name, since, **fields):
    return new_member(name, Status.DEAD, since, **fields)


ALIVE = [new_member(f"alive{number}") for number in range(4)]


@pytest.mark.parametrize(
    ("gone", "is_cut_off", "inherited"),
    [
        ([dead("b", 92), dead("a", 90), dead("c", 93)], False, "abc"),
        ([dead("b", 92), dead("settled", 90), dead("c", 93)], False, "bc"),
        ([dead("a", 90), dead("b", 92)], False, ""),
        ([dead("a", 90)], True, "a"),
        ([dead("a", 80), dead("b", 81)], True, "b"),
        ([dead("a", 90, definite=True), new_member("b", Status.LEFT, 90)], True, ""),
        ([dead("a", 90, zone="x"), dead("b", 92, zone="x")], False, "ab"),
        ([dead(name, 90, zone="x", server=7) for name in "abc"], False, ""),
        ([dead(name, 90, server=ord(name) // 2) for name in "abcde"], False, "abcde"),
    ],
)
def test_a_newcomer_preserves_what_it_would_after_seeing_the_deaths(gone, is_cut_off, inherited):
    preservation = SelfPreservation(settings())
    preservation.place_self("", None, 99)
    preservation.evaluate_losses()
    facts = {"is_cut_off": is_cut_off, "settled": [x for x in gone if x.name == "settled"]}
    assert preservation.inherit([*ALIVE, *gone], 100, **facts) == [*inherited]
    assert preservation.evaluate_losses() == preservation.kept == [*inherited]
    assert preservation.inherit([*ALIVE, *gone], 100, **facts) == []
    for now in range(100, 115):
        preservation.tick(now)
        preservation.evaluate_losses()
        left = {member.name for member in gone if now < member.since + LONGEST}
        assert set(preservation.kept) == left & set(inherited)


def test_an_accepted_service_is_reported_as_a_change_under_a_name_that_all_versions_take():
    longest = "s" * SMALL_SERVICE_LENGTH
    assert accepted_name(longest) == longest
    preservation = SelfPreservation(settings(), ["a", "b"])
    preservation.failed("a", False, 1)
    preservation.failed("b", False, 1)
    preservation.evaluate_losses()
    for service in ("team/orders", longest + "s"):
        name = accepted_name(service)
        assert len(name) <= SMALL_SERVICE_LENGTH
        assert "/" not in name
        preservation.accept("a", name, 2)
        assert preservation.evaluate_losses() == ["a"]
        assert (preservation.keeps("a", service), preservation.keeps("b", service)) == (False, True)
