"""What an update about another member changes: its row, events, signals and rumors."""

from itertools import product

from virtual.cores import EPOCH, NOW, about, address_of
from virtual.stage import Rumor, Stage

from gossamer.gossip import Status
from gossamer.gossip.context import Outcome
from gossamer.gossip.membership import LocalMember, Membership, ProbeOrder
from gossamer.gossip.replication import AbsentOwners
from gossamer.gossip.state import (
    INCARNATION_JUMP,
    INCARNATION_LIMIT,
    OWN_TAIL,
    MemberFlags,
    decode_member_update,
    write_tail,
)

ALIVE, SUSPECT, DEAD, LEFT = Status
CHANGED, UNCHANGED, DECLINED = Outcome
ELSEWHERE = address_of("elsewhere")


class Members(Stage):
    """A peer that has met these members."""

    def __init__(self, names="abc", **config):
        super().__init__(**config)
        self.absent_owners = AbsentOwners(gone=EPOCH)
        self.order = ProbeOrder(self.context.rng)
        self.local = LocalMember(self.context, self.broadcaster)
        self.membership = Membership(
            self.context,
            self.broadcaster,
            self.order,
            self.local,
            left_by=self.absent_owners.epoch,
        )
        for name in names:
            self.hear(name, channel="met")
        self.events()
        self.rumors()

    def hear(self, name, status=ALIVE, *, channel="rumor", **changes):
        update = about(name, status, **changes)
        return self.membership.merge(update, update.encode(), "teller", channel, self.now)

    def exchange(self, *updates, age=0, **options):
        rows = [(update, update.encode(), age) for update in updates]
        self.membership.merge_table(rows, "teller", self.now, **options)

    def status(self, name):
        row = self.table.get(name)
        return row and row.status

    def reported(self):
        return [type(event).__name__.removeprefix("Member") for event in self.events()]

    def is_probed(self, name):
        return name in self.order.draw(100)

    def reap(self, seconds):
        self.now += seconds
        self.membership.reap(self.now)


def test_each_change_of_status_has_its_events_and_signals():
    restart = {"epoch": EPOCH + 1}
    for before, after, changes, events, signals in [
        (None, ALIVE, {}, "Joined", "revived"),
        (None, SUSPECT, {}, "Suspected Joined", "revived"),
        (None, DEAD, {}, "", ""),
        (ALIVE, ALIVE, {}, "", ""),
        (ALIVE, ALIVE, {"zone": "new"}, "Updated", ""),
        (ALIVE, ALIVE, {"address": ELSEWHERE}, "Updated", ""),
        (ALIVE, ALIVE, restart, "Returned", "life_over revived"),
        (ALIVE, SUSPECT, {}, "Suspected", ""),
        (ALIVE, DEAD, {}, "Failed", "departed"),
        (ALIVE, DEAD, {"definite": True}, "Failed", "departed died"),
        (ALIVE, LEFT, {}, "Left", "departed"),
        (SUSPECT, ALIVE, {}, "Returned", ""),
        (SUSPECT, SUSPECT, {}, "Suspected", ""),
        (DEAD, ALIVE, {}, "Returned", "member_returned revived"),
        (DEAD, DEAD, {}, "", "departed"),
        (DEAD, DEAD, {"definite": True}, "Failed", "departed"),
        (DEAD, LEFT, {"accuser": "operator"}, "Left", "departed removed"),
        (LEFT, ALIVE, restart, "Returned", "life_over revived"),
    ]:
        peer = Members()
        if before is not None:
            peer.hear("x", before)
        peer.events()
        names = ("departed", "died", "life_over", "member_returned", "removed", "revived")
        calls = {name: peer.record(name) for name in names}
        assert peer.hear("x", after, incarnation=1, **changes) is CHANGED
        assert peer.reported() == events.split(), (before, after, changes)
        assert [name for name in names for _ in calls[name]] == signals.split()
        assert peer.is_probed("x") == after.living
        assert peer.membership.suspicions.names == ["x"] * (after is SUSPECT)
        assert peer.membership.quorum.is_voter("x") == (after is not LEFT)


def test_an_accepted_update_is_passed_on_once_in_the_name_of_its_author():
    peer = Members()
    for status, origin, in_digest in [
        (ALIVE, "x", True),
        (SUSPECT, "judge", False),
        (DEAD, "judge", True),
        (LEFT, "x", False),
    ]:
        peer.now += 1
        digest, changed_at = peer.context.digest.value, peer.context.digest.changed_at
        assert [peer.hear("x", status), peer.hear("x", status)] == [CHANGED, UNCHANGED]
        payload = about("x", status).encode()
        assert peer.rumors() == [Rumor(payload, origin, "teller", in_digest=in_digest)]
        has_changed = peer.context.digest.value != digest
        assert peer.context.digest.changed_at == (peer.now if has_changed else changed_at)


def test_among_many_suspicions_only_accusations_without_evidence_can_wait():
    peer = Members("abcdefghijklm")
    for name in "abcdefgh":
        peer.hear(name, SUSPECT)
    peer.rumors()
    peer.hear("i", SUSPECT)
    peer.hear("j", DEAD)
    peer.hear("k", DEAD, definite=True)
    peer.hear("l", LEFT)
    peer.hear("m", incarnation=1)
    assert [rumor.urgent for rumor in peer.rumors()] == [False, False, True, True, True]


def test_a_refused_update_is_counted_and_declined_only_if_it_may_become_acceptable():
    ahead, leap = {"epoch": EPOCH + 10**9}, {"incarnation": INCARNATION_JUMP + 1}
    for name, changes, outcome, counter in [
        ("x", {"address": ("127.0.0.1", 7940)}, DECLINED, "refused_loopback"),
        ("x", ahead, DECLINED, "refused_epoch_ahead"),
        ("a", ahead, DECLINED, "refused_epoch_ahead"),
        ("x", leap, UNCHANGED, "refused_incarnation"),
        ("a", leap, UNCHANGED, "refused_incarnation"),
        ("a", {"incarnation": 1, "nonce": 1}, UNCHANGED, "refused_nonce"),
        ("gone", {}, UNCHANGED, "refused_tombstone"),
        ("x", {}, DECLINED, "refused_members"),
    ]:
        peer = Members(member_limit=3)
        assert peer.hear(name, **changes) is outcome
        assert (peer.counters[counter], peer.rumors()) == (1, [])


def test_incarnations_rise_in_bounded_steps_and_leave_room_for_a_refutation():
    peer = Members()
    assert peer.hear("x", incarnation=INCARNATION_JUMP) is CHANGED
    assert peer.hear("x", SUSPECT, incarnation=2 * INCARNATION_JUMP, nonce=1) is CHANGED
    peer.put("a", incarnation=INCARNATION_LIMIT - 2)
    assert peer.hear("a", incarnation=INCARNATION_LIMIT) is UNCHANGED
    assert peer.hear("a", incarnation=INCARNATION_LIMIT - 1) is CHANGED


def test_an_update_about_this_peer_is_refuted_and_never_listed():
    peer = Members()
    assert peer.hear("me", SUSPECT) is UNCHANGED
    peer.exchange(about("me", DEAD, incarnation=1), age=10**6)
    peer.exchange(about("me", LEFT, incarnation=2), age=10**6)
    assert peer.reported() == ["Refuted", "Refuted", "EpochRaised"]
    assert peer.status("me") is None


def test_an_exchange_kills_only_a_suspect_and_only_on_evidence():
    for before, definite in product((ALIVE, SUSPECT), (False, True)):
        peer = Members()
        peer.hear("a", before)
        peer.now += 0.5
        peer.exchange(about("a", DEAD, definite=definite))
        assert peer.status("a") is (DEAD if before is SUSPECT and definite else SUSPECT)
        if before is ALIVE:
            assert peer.rumors()[0].payload == about("a", SUSPECT, accuser="teller").encode()


def test_old_evidence_in_two_exchanges_leaves_a_member_time_to_refute():
    peer = Members()
    for _ in range(2):
        peer.exchange(about("a", DEAD, definite=True))
        peer.now += 0.4
    assert peer.status("a") is SUSPECT


def test_evidence_in_an_exchange_counts_at_once_for_a_dead_member():
    peer = Members()
    peer.hear("a", DEAD)
    peer.exchange(about("a", DEAD, definite=True))
    assert peer.table.rows["a"].definite


def test_many_accusations_in_one_exchange_are_deferred():
    peer = Members("abcdefgh")
    peer.exchange(*(about(name, DEAD) for name in "abcdefgh"))
    assert len(peer.membership.suspicions) == 0
    peer.run(3.1)
    assert len(peer.membership.suspicions) == 8


def test_only_a_rumor_of_the_same_suspicion_confirms_it():
    for status, channel, incarnation, confirms in [
        (SUSPECT, "rumor", 1, True),
        (SUSPECT, "rumor", 0, False),
        (SUSPECT, "exchange", 1, False),
        (ALIVE, "rumor", 1, False),
    ]:
        peer = Members()
        peer.hear("a", SUSPECT, incarnation=1)
        ends_at = peer.membership.suspicions.ends_at("a")
        peer.hear("a", status, channel=channel, incarnation=incarnation, accuser="b")
        assert (peer.membership.suspicions.ends_at("a") < ends_at) == confirms


def test_only_a_peer_that_stands_aside_believes_that_an_accused_process_is_alive():
    for is_aside, before, told, incarnation, outcome in [
        (True, SUSPECT, ALIVE, 1, CHANGED),
        (True, DEAD, ALIVE, 1, CHANGED),
        (True, LEFT, ALIVE, 1, UNCHANGED),
        (True, DEAD, SUSPECT, 1, UNCHANGED),
        (True, DEAD, ALIVE, 0, UNCHANGED),
        (False, DEAD, ALIVE, 1, UNCHANGED),
    ]:
        peer = Members()
        peer.me.aside = is_aside
        peer.hear("a", before, incarnation=1)
        assert peer.hear("a", told, incarnation=incarnation) is outcome


def test_an_exchange_dates_an_exit_but_not_a_death_after_silence():
    peer = Members()
    exits = peer.record("exit_reported")
    left, killed = about("a", LEFT), about("b", DEAD, definite=True)
    peer.exchange(left, killed, about("c", DEAD), age=30)
    peer.exchange(left)
    assert exits == [(left, NOW - 30), (killed, NOW - 30)]


def test_an_unknown_member_that_is_gone_is_listed_for_the_rest_of_its_time():
    for status, age, has_joined, is_listed in [
        (LEFT, 59, True, True),
        (LEFT, 60, False, False),
        (DEAD, 99, True, True),
        (DEAD, 100, True, False),
        (DEAD, 100, False, True),
    ]:
        peer = Members(dead_for=100.0)
        if has_joined:
            peer.signals.joined(peer.now)
        peer.exchange(about("x", status), about("gone", status), age=age)
        ages = dict(peer.membership.table_updates(peer.now))
        assert ages.pop(about("x", status, accuser="").encode(), None) == (
            age if is_listed else None
        )
        assert ages == {about(name).encode(): 0 for name in ("me", "a", "b", "c")}


def test_an_exchange_does_not_backdate_a_listed_member():
    peer = Members()
    peer.exchange(about("a", LEFT), age=100)
    assert [age for _, age in peer.membership.table_updates(NOW + 5)] == [0, 5, 0, 0]


def test_only_a_newcomer_lists_the_unknown_members_of_an_exchange_unchecked():
    peer = Members("a", hearsay_members=0)
    peer.exchange(about("x"))
    assert peer.status("x") is None
    peer.exchange(about("y"), about("a", DEAD, incarnation=1, epoch=EPOCH + 1), newcomer=True)
    assert (peer.status("y"), peer.status("a")) == (ALIVE, SUSPECT)
    assert peer.order.unverified.names == []


def test_a_member_that_waits_for_its_check_is_listed_although_its_part_came_meanwhile():
    peer = Members("a", hearsay_members=0)
    assert peer.hear("x") is DECLINED
    peer.absent_owners["x"] = EPOCH
    [(_, _, ping, _)] = peer.sent()
    peer.membership.unverified_members.on_ack(ping.sequence, "x", EPOCH, peer.now)
    assert (peer.status("x"), peer.order.unverified.names) == (ALIVE, [])


def test_a_reported_member_is_unverified_whenever_it_lives():
    peer = Members()
    peer.hear("y", DEAD)
    for status, incarnation, unverified in [(ALIVE, 0, ["x"]), (DEAD, 0, []), (ALIVE, 1, ["x"])]:
        peer.hear("x", status, incarnation=incarnation)
        peer.hear("a", status, incarnation=incarnation)
        assert peer.order.unverified.names == unverified


def test_an_unverified_member_that_fails_a_probe_is_dropped_without_a_trace():
    peer = Members()
    peer.hear("x", SUSPECT)
    peer.context.clock.record("x", EPOCH, peer.now)
    peer.events()
    peer.rumors()
    peer.membership.accuse("x", peer.now)
    assert (peer.status("x"), peer.reported(), peer.rumors()) == (None, ["Forgotten"], [])
    assert (peer.is_probed("x"), peer.membership.suspicions.names) == (False, [])
    assert (peer.membership.quorum.votes()[:2], peer.context.clock.offset_of("x")) == ((4, 4), None)
    assert peer.hear("y") is DECLINED
    peer.absent_owners["x"] = EPOCH
    assert peer.hear("x", channel="met") is CHANGED


def test_a_suspect_dies_early_and_on_evidence_if_its_host_refused_the_probe():
    for options, lasts in [({}, 24), ({"refused": True}, 4)]:
        peer = Members()
        peer.membership.accuse("a", peer.now, **options)
        peer.run(lasts - 0.1)
        assert peer.status("a") is SUSPECT
        peer.run(0.2)
        assert [rumor.payload for rumor in peer.rumors()] == [
            about("a", SUSPECT, accuser="me").encode(),
            about("a", DEAD, accuser="me", definite=bool(options)).encode(),
        ]


def test_this_peers_accusation_confirms_that_of_another():
    peer = Members()
    peer.hear("a", SUSPECT)
    peer.membership.accuse("a", peer.now)
    assert peer.membership.suspicions.accuser("a") == "judge"
    assert peer.membership.suspicions.ends_at("a") < NOW + 24


def test_late_results_of_probes_do_not_touch_a_process_that_is_gone():
    peer = Members()
    peer.hear("a", LEFT)
    peer.rumors()
    for name in ("a", "stranger"):
        peer.membership.accuse(name, peer.now)
        peer.membership.declare_dead(name, EPOCH, peer.now)
    peer.membership.declare_dead("b", EPOCH - 1, peer.now)
    peer.membership.declare_dead("c", EPOCH, peer.now)
    [rumor] = peer.rumors()
    assert rumor.payload == about("c", DEAD, accuser="me", definite=True).encode()


def test_an_accused_member_is_warned_but_a_suspect_only_with_the_setting():
    for status, tell_suspects in product((ALIVE, SUSPECT, DEAD), (False, True)):
        peer = Members(tell_suspects=tell_suspects)
        peer.hear("a", status)
        row = peer.table.rows["a"]
        payload = about("a", status, accuser="judge" if status is SUSPECT else "").encode()
        is_warned = status is DEAD or (status is SUSPECT and tell_suspects)
        assert peer.membership.describe(row) == payload
        assert peer.membership.warning(row) == [payload] * is_warned


def test_an_outdated_update_about_a_forgotten_member_is_answered_with_its_leave():
    for end, told, epoch in product((DEAD, LEFT), Status, (EPOCH - 1, EPOCH, EPOCH + 1)):
        peer = Members("ab", dead_for=60.0)
        peer.hear("a", end)
        peer.reap(60)
        update = about("a", told, epoch=epoch, definite=told is DEAD)
        is_outdated = epoch <= EPOCH and (told.living or (told, end) == (DEAD, LEFT))
        leave = about("a", LEFT).encode()
        assert peer.membership.obituary(update) == (leave if is_outdated else None)
        assert peer.membership.seconds_since_leave("a", NOW + 70) == (70 if end is LEFT else 0)


def test_learners_and_confirmed_deaths_are_the_nonvoters():
    peer = Members("abcde")
    quorum = peer.membership.quorum
    peer.signals.joined(peer.now)
    for name, status in zip("abcd", (LEFT, DEAD, SUSPECT, SUSPECT), strict=True):
        peer.hear(name, status)
    assert peer.membership.nonvoters() == set()
    quorum.adopt_nonvoters([about("me"), about("e"), about("b", DEAD)], peer.now)
    names = {decode_member_update(payload).name for payload in peer.membership.nonvoters()}
    assert names == {"me", "b", "e"}
    peer.hear("c", incarnation=1)
    peer.reap(1)
    assert len(peer.membership.nonvoters()) == 1


def test_a_replaced_process_was_last_heard_when_it_was_accused_or_this_peer_was_cut_off():
    for status, is_cut_off, heard in [(ALIVE, False, 9), (ALIVE, True, 1), (SUSPECT, False, 2)]:
        peer = Members()
        ended = peer.record("life_over")
        peer.table.rows["a"].heard = NOW + 1
        peer.now += 2
        peer.hear("a", status)
        if is_cut_off:
            peer.context.isolation.note_silence(peer.now)
        peer.now += 7
        peer.hear("a", epoch=EPOCH + 1)
        assert ended == [("a", EPOCH, NOW + heard)]


def test_what_a_member_announces_about_itself_is_reported_once():
    peer = Members()
    for incarnation, (said, events) in enumerate(
        [
            ({"rival": ELSEWHERE}, ["Contested"]),
            ({"rival": ELSEWHERE, "written": 1}, []),
            ({"marks": MemberFlags.UNREACHED}, []),
        ],
        1,
    ):
        peer.hear("a", incarnation=incarnation, tail=write_tail(OWN_TAIL, **said))
        assert peer.reported() == events
    assert peer.membership.unreached.names == ["a"]
    for incarnation, events in enumerate((["OutOfReach", "Joined"], [])):
        peer.hear("x", incarnation=incarnation, address=("fd00::1", 7940))
        assert peer.reported() == events


def test_metrics_count_this_peer_by_its_status():
    peer = Members("abcdefghij")
    for name, status in zip("abcdef", (SUSPECT, DEAD, DEAD, LEFT, LEFT, LEFT), strict=True):
        peer.hear(name, status)
    for has_left, counts in [(False, [5, 1, 2, 3]), (True, [4, 1, 2, 4])]:
        peer.me.left = has_left
        values = {metric.statistic.key: metric.value for metric in peer.membership.metrics()}
        assert [values[f"members_{status.label}"] for status in Status] == counts


def test_reaping_ends_the_report_of_a_rival():
    peer = Members()
    peer.signals.challenged(ELSEWHERE, peer.now)
    peer.reap(61)
    assert peer.me.rival is None
