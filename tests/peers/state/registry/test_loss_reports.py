"""Which peers publish lost services, when they do, and which pages a peer believes."""

from math import inf

import pytest
from virtual.scripted_core import ScriptedCore, member_from_disk, ms

from gossamer.gossip import Status, decode, encode
from gossamer.peers.state.records import FORM, LOSS_REPORT, RecordRefused
from gossamer.peers.state.registry.losses import LossReports, LostServices
from gossamer.peers.state.registry.losses._lost_services import Ending

KEY = f"{LOSS_REPORT}\n0"


def loss(service="orders", member="gone", at=10, why="peer-died"):
    return Ending(service, ms(at), why, member, ms(at))


def page(*rows):
    return encode([FORM, ms(0), [list(row) for row in rows], []])


class Peer:
    """The peer `me`, with living members that have these names."""

    def __init__(self, members=""):
        self.core, self.now = ScriptedCore(), 100
        for name in members:
            self.core.add(name)
        self.lost = LostServices(self.core, lambda _: False)
        self.reports = LossReports(self.core, self.lost)

    def learn(self, *endings):
        for ending in endings:
            self.lost.adopt(ending, self.now)

    def run(self, seconds):
        """Let time pass; return the published rows."""
        self.now += seconds
        for _ in range(100):
            if self.reports.deadline <= self.now:
                self.reports.tick(self.reports.deadline)
        assert self.reports.deadline > self.now
        pages = map(decode, self.core.part.records.values())
        return sorted(Ending(*row) for items in pages for row in items[2] + items[3])

    def lost_services(self):
        return [service.service for service in self.lost.current(self.now)]


@pytest.mark.parametrize(
    ("members", "absent", "is_reporter"),
    [("abxyz", None, True), ("abc", None, False), ("abc", "dead", True), ("abc", "disk", True)],
)
def test_the_first_three_live_members_report_all_and_others_their_own(members, absent, is_reporter):
    peer, rows = Peer(members), [loss("billing", "me"), loss()]
    if absent == "dead":
        peer.core.add("a", Status.DEAD)
    elif absent == "disk":
        peer.core.members["a"] = member_from_disk("a")
    peer.learn(*rows)
    peer.reports.tick(peer.now + 0.9)
    assert not peer.core.part.records
    assert peer.run(1) == peer.run(300) == (rows if is_reporter else rows[:1])
    assert len(peer.core.published) == len(peer.core.part.records)


def test_a_former_reporter_continues_for_a_minute():
    peer = Peer("ab")
    peer.learn(loss())
    peer.run(10)
    peer.core.add("c")
    peer.reports.members_changed(peer.now)
    assert (peer.run(60), peer.run(2)) == ([loss()], [])
    assert peer.reports.deadline == inf
    peer.core.add("c", Status.LEFT)
    peer.reports.members_changed(peer.now)
    assert (peer.run(0.5), peer.run(0.5)) == ([], [loss()])


def test_a_mesh_without_losses_has_nothing_to_do():
    peer = Peer()
    peer.reports.reconnected(peer.now)
    peer.reports.members_changed(peer.now)
    assert peer.reports.deadline == inf


def test_a_peer_that_was_cut_off_adds_what_live_members_lack_for_a_minute():
    peer, billing = Peer("abc"), loss("billing")
    peer.core.add("d", Status.DEAD)
    for owner in ("d", "forgotten", "me"):
        peer.reports.apply(owner, KEY, page(billing), peer.now)
    peer.reports.apply("a", KEY, page(loss()), peer.now)
    assert peer.run(10) == []
    peer.reports.reconnected(peer.now)
    assert peer.run(1) == [billing]
    peer.reports.apply("b", KEY, page(billing._replace(since=ms(9))), peer.now)
    assert peer.run(1) == []
    peer.reports.apply("b", KEY, None, peer.now)
    assert peer.run(1) == [billing]
    assert peer.run(120) == []


def test_a_peer_withdraws_its_own_loss_when_a_reporter_has_it():
    peer, own = Peer("abc"), loss(member="me")
    peer.learn(own)
    assert peer.run(10) == [own]
    peer.reports.apply("a", KEY, page(own), peer.now)
    assert peer.run(1) == []


def test_a_peer_becomes_a_reporter_only_when_it_has_something_to_report():
    peer = Peer("ab")
    peer.learn(loss(at=-90_000))
    assert peer.run(10) == []
    peer.core.add("c")
    peer.learn(loss("billing"))
    assert peer.run(1) == []


def test_a_decision_that_refutes_a_loss_travels_apart_from_losses_for_ten_minutes():
    peer, reader, decision = Peer(), Peer(), loss(at=20, why="deregistered")
    reader.learn(loss())
    peer.learn(loss(), decision)
    assert peer.run(590) == [decision]
    [(key, value)] = peer.core.part.records.items()
    assert decode(value)[2] == []  # earlier versions take each of these rows for a loss
    reader.reports.apply("a", key, value, reader.now)
    assert reader.lost_services() == []
    assert peer.run(71) == []


@pytest.mark.parametrize(("written", "counts"), [(47, False), (48.5, True), (60, True)])
def test_a_page_of_an_earlier_version_counts_if_it_is_from_after_the_first_contact(written, counts):
    peer = Peer()
    for name, now in (("a", 50), ("b", 90)):
        peer.reports.member_arrived(peer.core.add(name), now)
    peer.reports.apply("a", KEY, encode([FORM, ms(written), [list(loss()[:4])]]), peer.now)
    assert peer.lost_services() == (["orders"] if counts else [])


def test_a_restarted_peer_reads_its_own_report_and_skips_other_and_damaged_records():
    peer = Peer()
    peer.reports.apply("me", KEY, page(loss("echo")), peer.now)
    records = {f"{LOSS_REPORT}\n1": b"\xff", "other\n0": page(loss("other")), KEY: page(loss())}
    peer.reports.resume(records, peer.now)
    assert peer.lost_services() == ["orders"]
    with pytest.raises(RecordRefused):
        peer.reports.apply("a", KEY, page(["orders"]), peer.now)


def test_a_full_page_has_the_latest_losses():
    short, long = Peer(), Peer()
    short.learn(*(loss(f"s{number}", at=number) for number in range(130)))
    short.run(1)
    one_page = max((decode(value)[2] for value in short.core.part.records.values()), key=len)
    rows = [Ending(*row)._replace(member="m" * 25_000) for row in one_page]
    assert len(rows) > 2
    long.learn(*rows)
    assert long.run(1) == sorted(sorted(rows, key=lambda row: row.since)[-2:])
    reader = Peer()
    reader.reports.resume(long.core.part.records, reader.now)
    assert len(reader.lost_services()) == 2
