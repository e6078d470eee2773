"""Which members vote, and when a death stops counting."""

from random import Random

import pytest
from virtual.cores import EPOCH, NOW, about, address_of
from virtual.stage import Stage, drain

from gossamer.gossip import Status
from gossamer.gossip.membership import Quorum
from gossamer.gossip.state import OWN_TAIL, MemberFlags, write_tail

ALIVE, SUSPECT, DEAD, LEFT = Status


class Voters(Stage):
    """A peer that has joined these members; each step takes a second."""

    def __init__(self, names="abcd", *, has_joined=True):
        super().__init__()
        self.me.say(born=EPOCH - 1)  # it wins a tie
        self.quorum = Quorum(self.context)
        self.changes = []
        self.quorum.changed.listen(self.changes.append)
        self.set(names, ALIVE)
        if has_joined:
            self.signals.joined(self.now)

    def set(self, names, status, **changes):
        for name in names:
            self.now += 1
            row = self.table.get(name)
            before = row and row.status
            self.quorum.member_changed(self.put(name, status, **changes), before, self.now)

    def drop(self, name):
        self.now += 1
        row = self.table.rows[name]
        self.table.remove(name)
        self.quorum.drop(row, self.now)

    def confirm(self, names, digest=None):
        for name in names:
            self.now += 1
            row = self.table.rows[name]
            self.quorum.on_digest(row, digest or self.context.digest.value, self.now)

    def adopt(self, name, status=ALIVE, **changes):
        self.quorum.adopt_nonvoters([about(name, status, **changes)], self.now)

    @property
    def votes(self):
        return self.quorum.votes()[:2]

    @property
    def has_quorum(self):
        return self.quorum.votes().has_quorum

    @property
    def learners(self):
        return "".join(row.name for row in self.quorum.learners())

    @property
    def awaited(self):
        return "".join(row.name for row in self.quorum.awaited())


def _minority():
    peer = Voters()
    peer.set("bcd", DEAD)
    return peer


def test_suspects_and_the_dead_vote_but_are_not_heard():
    peer = Voters("abc")
    for name, status, votes, has_quorum in [
        ("a", SUSPECT, (3, 4), True),
        ("b", DEAD, (2, 4), True),
        ("c", SUSPECT, (1, 4), False),
        ("c", DEAD, (1, 4), False),
        ("a", ALIVE, (2, 4), True),
        ("b", LEFT, (2, 3), True),
        ("a", LEFT, (1, 2), True),
        ("c", ALIVE, (2, 2), True),
    ]:
        peer.set(name, status)
        assert (peer.votes, peer.has_quorum) == (votes, has_quorum)
        assert peer.quorum.is_voter(name) == (status is not LEFT)
    assert peer.quorum.is_voter("me")
    assert not peer.quorum.is_voter("stranger")


def test_a_joining_peer_counts_all_members_of_the_list_in_any_order():
    peer = Voters("", has_joined=False)
    peer.set("bcd", DEAD)
    peer.set("a", ALIVE)
    assert len(drain(peer.changes)) == 3
    peer.signals.joined(peer.now)
    assert (peer.votes, peer.learners) == ((2, 5), "")


def test_a_change_is_announced_while_voters_are_dead():
    peer = Voters()
    for name, status, is_announced in [
        ("x", ALIVE, False),
        ("a", SUSPECT, False),
        ("a", DEAD, True),
        ("b", SUSPECT, False),
        ("b", ALIVE, False),
        ("y", ALIVE, True),
        ("a", ALIVE, False),
    ]:
        peer.set(name, status)
        assert drain(peer.changes) == [peer.now] * is_announced
    joining = Voters("", has_joined=False)
    joining.set("ab", DEAD)
    joining.set("a", ALIVE)
    assert joining.changes[-1] == joining.now


def test_a_death_counts_until_more_than_half_of_the_voters_confirm_it():
    peer = Voters("abcde")
    peer.confirm("abcd")
    assert peer.awaited == ""
    peer.set("e", DEAD)
    peer.confirm("abcd", digest=bytes(16))
    assert (peer.votes, peer.awaited) == ((5, 6), "abcd")
    peer.confirm("aba")
    assert (peer.votes, peer.awaited) == ((5, 6), "cd")
    # Other records do not matter.
    peer.confirm("c", digest=peer.context.digest.value[:8] + b"12345678")
    assert (peer.votes, peer.awaited) == ((5, 5), "")
    assert not peer.quorum.is_voter("e")


def test_a_confirmation_covers_only_earlier_deaths():
    peer = Voters("abcdef")
    peer.set("f", DEAD)
    peer.confirm("ab")
    peer.set("e", DEAD)
    assert peer.awaited == "abcd"
    peer.confirm("c")
    assert (list(peer.quorum.dead_voters), peer.awaited) == (["e"], "abd")
    peer.confirm("a")
    assert list(peer.quorum.dead_voters) == ["e"]
    peer.confirm("d")
    assert peer.votes == (5, 5)


def test_an_ack_that_brings_the_news_of_a_death_does_not_confirm_it():
    peer = Voters("ab")
    peer.set("b", DEAD)
    peer.quorum.on_digest(peer.table.rows["a"], peer.context.digest.value, peer.now)
    assert (peer.votes, peer.awaited) == ((2, 3), "a")


def test_only_voters_of_a_joined_peer_confirm():
    peer = _minority()
    peer.set("xyz", ALIVE)
    peer.confirm("axyz")
    assert peer.votes == (2, 5)
    joining = Voters(has_joined=False)
    joining.set("d", DEAD)
    joining.confirm("abc")
    assert joining.votes == (4, 5)


def test_a_member_that_was_forgotten_has_to_confirm_again():
    peer = Voters("abcdef")
    peer.set("f", DEAD)
    peer.confirm("a")
    peer.set("a", LEFT)
    peer.set("a", ALIVE, epoch=EPOCH + 1)
    assert peer.awaited == "abcde"


def test_a_member_that_left_gets_no_vote_from_the_death_of_a_later_process():
    peer = Voters()
    peer.set("d", LEFT)
    peer.set("d", DEAD, epoch=EPOCH + 1)
    assert peer.votes == (4, 4)


def test_a_newcomer_votes_only_once_there_is_a_quorum():
    peer = _minority()
    peer.set("xy", ALIVE)
    assert (peer.votes, peer.learners) == ((2, 5), "xy")
    peer.set("x", SUSPECT)
    assert peer.votes == (2, 5)
    assert not peer.quorum.is_voter("x")
    peer.set("b", ALIVE)
    assert (peer.votes, peer.learners) == ((4, 7), "")


def test_a_learner_that_is_gone_leaves_no_vote():
    peer = _minority()
    peer.set("xyz", ALIVE)
    peer.set("x", DEAD)
    peer.set("y", LEFT)
    peer.drop("z")
    assert (peer.votes, peer.learners) == ((2, 5), "")


def test_a_learner_that_dies_beside_a_quorum_may_have_been_promoted_elsewhere():
    peer = Voters()
    peer.context.answers.is_loss = True
    peer.set("x", ALIVE)
    peer.set("x", DEAD)
    assert peer.votes == (5, 6)


@pytest.mark.parametrize("sign", ["loss", "isolation"])
def test_while_probes_fail_only_this_peers_vote_can_promote(sign):
    for voters, is_learner, learners in [("ab", False, "x"), ("a", False, ""), ("a", True, "x")]:
        peer = Voters(voters)
        if sign == "loss":
            peer.context.answers.is_loss = True
        else:
            peer.context.isolation.note_silence(peer.now)
        if is_learner:
            peer.adopt("me")
        peer.set("x", ALIVE)
        assert peer.learners == learners


def test_learners_vote_if_they_replace_all_dead_voters_on_their_hosts():
    host, other = "10.1.1.1", "10.2.2.2"
    for has_evidence, started, may_vote in [
        (True, [(host, 4), (host, 5), (host, 6)], True),
        (False, [(host, 1), (host, 5), (host, 6)], True),
        (False, [(host, 4), (host, 5), (host, 6)], False),
        (True, [(host, 1), (host, 2)], False),
        (True, [(host, 1), (host, 2), (other, 3)], False),
    ]:
        peer = Voters("a")
        for port, name in enumerate("bcd", 1):
            peer.set(name, DEAD, address=(host, port), definite=has_evidence and name == "b")
        for name, address in zip("xyz", started, strict=False):
            peer.set(name, ALIVE, address=address)
        assert peer.quorum.is_voter("x") == may_vote


def test_this_peer_replaces_a_dead_voter_only_if_it_is_a_learner():
    peer = Voters("")
    peer.set("b", DEAD, address=address_of("me"))
    peer.set("c", DEAD, address=("10.1.1.1", 1))
    peer.set("x", ALIVE, address=("10.1.1.1", 2))
    assert peer.learners == "x"
    peer.adopt("me")
    assert peer.votes == (2, 4)


def test_a_joining_peer_adopts_the_learners_of_its_mesh():
    for dead, votes, learners in [("bcd", (1, 4), "x"), ("b", (5, 6), "")]:
        peer = Voters("abcdx", has_joined=False)
        peer.set(dead, DEAD)
        for name in ("me", "x", "b", "stranger"):
            peer.adopt(name)
        assert (peer.learners, peer.quorum.is_voter("me")) == ("x", False)
        peer.signals.joined(peer.now)
        assert (peer.votes, peer.learners) == (votes, learners)


@pytest.mark.parametrize(
    ("listed", "dead", "votes", "learners"),
    [
        ("me a b c d", "bcd", (2, 5), "xy"),
        ("a b c d", "bcd", (1, 4), "xy"),
        ("me a b c d x", "bcd", (3, 6), ""),
        ("a b c d", "b", (5, 6), ""),
    ],
)
def test_a_joining_peer_takes_members_that_no_list_showed_for_learners(
    listed, dead, votes, learners
):
    peer = Voters(has_joined=False)
    peer.set("xy", ALIVE, tail=_tail(server=7))
    peer.set(dead, DEAD)
    peer.quorum.note_voters(listed.split())
    peer.signals.joined(peer.now)
    assert (peer.votes, peer.learners) == (votes, learners)


def test_a_death_that_was_confirmed_elsewhere_counts_unless_the_member_refuted_it():
    for is_dead_here in (False, True):
        for incarnation, voters in [(0, 5), (1, 4)]:
            peer = Voters()
            peer.set("d", DEAD if is_dead_here else SUSPECT, incarnation=1)
            peer.adopt("d", DEAD, incarnation=incarnation)
            peer.adopt("stranger", DEAD)
            if not is_dead_here:
                peer.set("d", DEAD, incarnation=1)
            assert peer.votes == (4, voters)


def test_a_confirmation_from_elsewhere_does_not_outlast_the_row():
    peer = Voters()
    peer.adopt("d", DEAD)
    peer.drop("d")
    peer.set("d", DEAD)
    assert peer.quorum.is_voter("d")


def test_a_dropped_member_votes_only_if_others_fail_within_two_minutes():
    for status in (SUSPECT, DEAD):
        for seconds, voters in [(-130, 4), (-110, 5), (110, 5), (130, 4)]:
            peer = Voters()
            peer.set("d", SUSPECT)
            peer.drop("d")
            assert peer.votes == (4, 4)
            peer.now += seconds
            peer.set("c", status)
            assert peer.votes == (3, voters)


def test_a_member_that_is_dropped_between_distant_failures_votes():
    peer = Voters()
    peer.set("b", DEAD)
    peer.now += 500
    peer.drop("c")
    peer.now += 500
    peer.set("d", DEAD)
    assert peer.votes == (2, 5)


def test_a_dropped_voter_votes_again_when_it_returns():
    peer = Voters("abcdef")
    peer.set("cdef", DEAD)
    peer.drop("b")
    peer.set("b", ALIVE)
    assert (peer.votes, peer.learners) == ((3, 7), "")


def test_a_confirmation_also_ends_the_votes_of_dropped_members():
    peer = Voters()
    peer.drop("d")
    peer.set("c", DEAD)
    peer.confirm("ab")
    peer.set("b", SUSPECT)
    assert peer.votes == (2, 3)


def test_a_peer_is_outvoted_since_the_death_that_made_a_majority():
    peer = Voters("abc")
    peer.drop("a")
    peer.set("b", DEAD)
    assert not peer.quorum.is_outvoted_since(NOW + 100)
    peer.set("c", DEAD)
    assert not peer.quorum.is_outvoted_since(peer.now - 0.5)
    assert peer.quorum.is_outvoted_since(peer.now + 0.5)


def test_dead_voters_stay_listed_only_in_a_minority_that_may_be_cut_off():
    for has_joined, is_partition_suspected, dead, keeps in [
        (True, False, "bcd", False),
        (True, True, "bcd", True),
        (True, True, "cd", False),
        (False, False, "bcd", True),
    ]:
        peer = Voters(has_joined=has_joined)
        peer.set(dead, DEAD)
        peer.quorum.is_partition_suspected |= is_partition_suspected
        assert peer.quorum.keeps_dead_voters == keeps


def _tail(**items):
    return write_tail(OWN_TAIL, **items)


_OLDER = _tail(born=EPOCH - 2)


@pytest.mark.parametrize(
    ("tail", "has_disk", "decides"),
    [
        (OWN_TAIL, False, True),
        (_OLDER, False, False),
        (_OLDER, True, True),
        (_tail(marks=MemberFlags.HAS_DISK), False, False),
        (_tail(marks=MemberFlags.HAS_DISK), True, True),
    ],
)
def test_of_two_halves_the_oldest_voter_with_a_disk_decides(tail, has_disk, decides):
    peer = Voters("ab")
    peer.me.say(marks=MemberFlags.HAS_DISK * has_disk)
    peer.set("c", ALIVE, tail=tail)
    for status in (SUSPECT, DEAD):
        peer.set("bc", status)
        assert (peer.votes, peer.has_quorum) == ((2, 4), decides)
    assert peer.quorum.is_outvoted_since(peer.now + 1) != decides
    assert not peer.quorum.is_outvoted_since(peer.now)
    peer.set("x", ALIVE, tail=_tail(born=1))
    assert (peer.quorum.is_voter("x"), peer.has_quorum) == (decides, decides)


def test_the_younger_half_decides_once_all_others_have_died_on_evidence():
    peer = Voters("a")
    peer.set("bc", ALIVE, tail=_OLDER)
    peer.set("bc", DEAD)
    for name, decides in [("b", False), ("c", True)]:
        peer.set(name, DEAD, definite=True)
        assert peer.has_quorum == decides


def test_the_younger_of_two_peers_promotes_nobody_while_its_probes_fail():
    peer = Voters("")
    peer.set("a", ALIVE, tail=_OLDER)
    peer.context.answers.is_loss = True
    peer.set("x", ALIVE)
    assert peer.learners == "x"


def test_the_losing_half_keeps_the_dead_voters_after_the_end_of_loss():
    peer = Voters("")
    peer.set("a", DEAD, tail=_OLDER)
    for is_suspected in (True, False):
        peer.quorum.suspect_partition(is_suspected)
        assert peer.quorum.keeps_dead_voters


def test_a_web_server_has_one_vote_until_its_last_peer_is_gone():
    peer = Voters("ab")
    peer.set("wxyz", ALIVE, tail=_tail(server=7))
    peer.drop("w")
    peer.set("x", DEAD)
    peer.set("y", SUSPECT)
    assert peer.votes == (4, 4)
    peer.set("yz", DEAD)
    assert (peer.votes, peer.quorum.is_outvoted_since(peer.now + 1)) == ((3, 4), False)
    peer.confirm("ab")
    assert peer.votes == (3, 3)


def test_the_peers_of_a_web_server_confirm_a_death_only_once():
    peer = Voters("abc")
    peer.set("xyz", ALIVE, tail=_tail(server=7))
    peer.set("c", DEAD)
    peer.confirm("xyz")
    assert peer.votes == (4, 5)
    peer.confirm("a")
    assert peer.votes == (4, 4)


def test_a_web_server_keeps_its_vote_when_it_replaces_its_workers_in_a_minority():
    peer = _minority()
    peer.set("a", ALIVE, tail=_tail(server=7))
    peer.set("x", ALIVE, tail=_tail(server=7))
    peer.set("a", LEFT)
    assert (peer.votes, peer.learners) == ((2, 5), "")


def test_one_new_web_server_replaces_one_on_its_host():
    for servers, may_vote in [((8, 8), False), ((8, 9), True)]:
        peer = Voters("")
        for port, (name, server) in enumerate(zip("abc", (6, 6, 7), strict=True), 1):
            peer.set(name, DEAD, address=("10.1.1.1", port), tail=_tail(server=server))
        for port, (name, server) in enumerate(zip("xy", servers, strict=True), 1):
            peer.set(name, ALIVE, address=("10.1.1.1", port), tail=_tail(server=server))
        assert peer.quorum.is_voter("x") == may_vote


@pytest.mark.parametrize("seed", range(10))
def test_the_running_counts_equal_a_recount(seed):
    rng, peer = Random(seed), Voters("")
    peer.me.say(server=seed % 2)
    for epoch in range(EPOCH, EPOCH + 150):
        name = rng.choice("abcdefg")
        if rng.random() < 0.15:
            peer.adopt(rng.choice([name, "me"]), rng.choice([ALIVE, DEAD]), epoch=epoch)
        elif rng.random() < 0.2:
            peer.confirm(row.name for row in peer.table if row.status is ALIVE)
        else:
            peer.set(name, rng.choice([ALIVE, *Status]), epoch=epoch, tail=_tail(server=epoch % 4))
        voters = [
            (row.about.server or row.name, row.status)
            for row in peer.table
            if peer.quorum.is_voter(row.name)
        ]
        voters += [(peer.me.server or "me", ALIVE)] * peer.quorum.is_voter("me")
        heard = {seat for seat, status in voters if status is ALIVE}
        assert peer.votes == (len(heard), len(dict(voters)))
