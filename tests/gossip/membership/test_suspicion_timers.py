"""When a suspect is declared dead, and what a suspicion makes this peer send and probe."""

from math import inf, log

import pytest
from virtual.cores import EPOCH, NOW, about
from virtual.stage import OVERLOADED, Detector, members_of

from gossamer.gossip import MemberFailed, MemberSuspected, Status
from gossamer.gossip.membership._suspicions import DeferredSuspicions
from gossamer.gossip.state import decode_member_update

# In seconds, for four to ten members.
SHORTEST, LONGEST = 4, 24
AFTER_ONE_CONFIRMATION = LONGEST - (LONGEST - SHORTEST) * log(2) / log(3)


class Suspecting(Detector):
    def __init__(self, *names, **options):
        super().__init__(*(names or "tabcd"), **options)
        self.suspicions = self.membership.suspicions

    def accuse(self, *accusers, name="t"):
        for accuser in accusers:
            self.tell(name, Status.SUSPECT, accuser)

    def death(self, name="t"):
        """Run until a suspect is dead; return the seconds since the start."""
        for _ in range(10):
            self.run(self.context.timers.deadline - self.now)
            if self.rows[name].status is Status.DEAD:
                return pytest.approx(self.now - NOW)
        raise AssertionError("still a suspect")

    def confirmations(self):
        """Return the rumors that only confirm a suspicion, by their accusers."""
        rumors = (rumor for key, rumor in self.broadcaster.queued.items() if key not in self.rows)
        return {decode_member_update(rumor.payload).accuser: rumor for rumor in rumors}


@pytest.mark.parametrize(
    ("confirmed_at", "confirmers", "dead_at"),
    [
        (1, "", LONGEST),
        (1, "a", LONGEST),
        (1, [""], LONGEST),
        (1, "b", AFTER_ONE_CONFIRMATION),
        (1, "bc", SHORTEST),
        (5, "b", AFTER_ONE_CONFIRMATION),
        (5, "bc", 5),
    ],
)
def test_confirmations_bring_the_death_forward_but_not_into_the_past(
    confirmed_at, confirmers, dead_at
):
    peer = Suspecting()
    peer.accuse("a")
    assert [(event.member.name, event.by) for event in peer.events(MemberSuspected)] == [("t", "a")]
    peer.run(confirmed_at)
    peer.accuse(*confirmers)
    assert peer.context.timers.deadline >= peer.now
    assert peer.death() == dead_at
    assert [(event.by, event.definite) for event in peer.events(MemberFailed)] == [("a", False)]
    assert peer.counts("suspicions_") == {"begun": 1}
    assert peer.context.timers.deadline == inf


def test_confirmations_are_passed_on_until_the_suspect_refutes():
    peer = Suspecting()
    peer.accuse(*"abbcd")
    flags = {name: (rumor.urgent, rumor.in_digest) for name, rumor in peer.confirmations().items()}
    assert flags == {"b": (True, False), "c": (True, False)}
    assert (peer.suspicions.names, peer.suspicions.accuser("t")) == (["t"], "a")

    peer.tell("t", Status.ALIVE)

    assert peer.confirmations() == {}
    assert (peer.suspicions.names, peer.suspicions.accuser("t")) == ([], "")
    assert peer.context.timers.deadline == inf
    peer.suspicions.confirm("t", "d", b"", peer.now)
    assert peer.confirmations() == {}


@pytest.mark.parametrize(("suspects", "is_urgent"), [(7, True), (8, False)])
def test_confirmations_are_urgent_only_among_few_suspicions(suspects, is_urgent):
    peer = Suspecting(*members_of(m=20))
    for name in members_of(m=suspects):
        peer.accuse("a", name=name)
    peer.accuse("b", name="m-0")
    assert peer.confirmations()["b"].urgent == is_urgent


@pytest.mark.parametrize(
    ("accusers", "is_needed"), [("", True), ("ab", True), ("abc", False), (["me"], False)]
)
def test_an_accusation_is_needed_while_it_would_count(accusers, is_needed):
    peer = Suspecting()
    peer.accuse(*accusers)
    assert peer.suspicions.needs_accusation("t") == is_needed


@pytest.mark.parametrize(
    ("members", "suspects", "confirmer", "dead_at"),
    [
        ("tab", "a", "b", SHORTEST),
        ("tabc", "a", "b", AFTER_ONE_CONFIRMATION),  # `c` could still confirm
        ("tab", "a", "a", AFTER_ONE_CONFIRMATION),  # a suspect's word is not that of `b`
        ("tabc", "ac", "b", AFTER_ONE_CONFIRMATION),  # the accusers are a minority
    ],
)
@pytest.mark.parametrize("confirms_first", [False, True])
def test_the_shortest_time_applies_once_all_who_are_no_suspects_agree(
    members, suspects, confirmer, dead_at, confirms_first
):
    peer = Suspecting(*members)
    peer.accuse("me", *confirmer * confirms_first)
    for name in suspects:
        peer.accuse("me", name=name)
    peer.accuse(confirmer)
    assert peer.death() == dead_at


def test_a_late_last_confirmation_ends_the_suspicion_at_once():
    peer = Suspecting(*"tab")
    for name in "ta":
        peer.accuse("me", name=name)
    peer.run(5)
    peer.accuse("b")
    assert peer.death() == 5


@pytest.mark.parametrize(("refused_at", "dead_at"), [(1, SHORTEST), (5, 5)])
def test_a_refusal_by_the_host_counts_as_all_confirmations_and_as_evidence(refused_at, dead_at):
    peer = Suspecting()
    peer.accuse("a")
    peer.run(refused_at)
    peer.suspicions.shorten("t", peer.now)
    assert peer.death() == dead_at
    assert peer.rows["t"].definite
    assert peer.context.timers.deadline == inf


def test_a_pause_of_this_peer_is_added_to_each_suspicion():
    peer = Suspecting()
    peer.accuse(*"abc")
    peer.now += 3
    peer.suspicions.postpone(3, peer.now)
    assert peer.suspicions.ends_at("t") == NOW + SHORTEST + 3
    assert peer.death() == SHORTEST + 3
    assert peer.context.timers.deadline == inf


def test_an_overloaded_suspect_has_twice_the_time():
    peer = Suspecting()
    peer.tell("t", Status.ALIVE, tail=OVERLOADED)
    peer.accuse("a")
    assert peer.death() == 2 * LONGEST


@pytest.mark.parametrize("trouble", ["isolated", "aside"])
@pytest.mark.parametrize(("lasts", "dead_at"), [(10.5, LONGEST), (30.5, 31)])
def test_a_peer_that_is_cut_off_extends_a_suspicion_by_one_period_at_a_time(
    trouble, lasts, dead_at
):
    peer = Suspecting()
    peer.accuse("a")
    if trouble == "isolated":
        peer.isolate()
    else:
        peer.me.aside = True
    peer.run(lasts)
    peer.context.isolation.note("a", True, peer.now)
    peer.me.aside = False
    assert peer.death() == dead_at


@pytest.mark.parametrize(
    ("settings", "accuser", "missing", "chance", "is_witness"),
    [
        ({}, "a", 0, 0.39, True),  # twice the two confirmations, of ten members
        ({}, "a", 0, 0.41, False),
        ({}, "a", 1, 0.79, True),  # of the five that are left
        ({"suspicion_multiplier": 2}, "a", 0, 0.19, True),
        ({}, "me", 0, 0.0, False),
        ({"witnesses": False}, "a", 0, 0.0, False),
    ],
)
def test_a_few_peers_besides_the_accuser_probe_a_suspect_next(
    settings, accuser, missing, chance, is_witness
):
    peer = Suspecting(*"tabcdefgh", **settings)
    peer.miss(missing, answered=1)
    peer.context.rng.random = lambda: chance
    peer.accuse(accuser)
    assert peer.order.hastened == ["t"] * is_witness


def test_only_current_accusations_of_members_that_are_alive_can_be_deferred():
    peer = Detector("suspect")
    peer.add("t", incarnation=1)
    peer.tell("suspect", Status.SUSPECT)
    concerns = DeferredSuspicions(peer.context, peer.broadcaster, print).concerns
    statuses = [status for status in Status if concerns(about("t", status, incarnation=1))]
    assert statuses == [Status.SUSPECT, Status.DEAD]
    assert not concerns(about("t", Status.DEAD))
    assert not concerns(about("t", Status.DEAD, incarnation=1, epoch=EPOCH + 1))
    assert not concerns(about("suspect", Status.DEAD))
    assert not concerns(about("stranger", Status.DEAD))


@pytest.mark.parametrize(("count", "suspected"), [(7, [14, 14, 14]), (8, [0, 0, 15])])
def test_mass_accusations_wait_three_periods_from_the_first_for_refutations(count, suspected):
    names, suspects = members_of(a=count, b=count), []
    peer = Detector(*names)
    deferred = DeferredSuspicions(
        peer.context, peer.broadcaster, lambda update, *_: suspects.append(update.name)
    )
    for part in (names[:count], names[count:]):
        deferred.add([about(name, Status.DEAD, definite=True) for name in part], "teller", peer.now)
        peer.run(1)
    peer.tell("a-0", Status.ALIVE)
    counts = []
    for seconds in (0, 0.9, 0.2):
        peer.run(seconds)
        counts.append(len(suspects))
    assert (counts, len(deferred), peer.context.timers.deadline) == (suspected, 0, inf)
    told = {decode_member_update(datagram.updates[0]).status for datagram in peer.sent()}
    assert told == ({Status.SUSPECT} if count == 8 else set())
