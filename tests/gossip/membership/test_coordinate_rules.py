"""Coordinates alone: what a probe asks for, what an ack tells, and how one sample moves a peer."""

from math import ceil, hypot
from struct import iter_unpack, pack, unpack
from zlib import crc32

import pytest
from virtual.cores import EPOCH
from virtual.stage import OVERLOADED, Detector

from gossamer.gossip import BRIDGE_CLUSTER, Status
from gossamer.gossip.membership import Coordinates, coordinate_bytes

HEIGHT = 2**-10
UNPLACED = 1.5


def place(x=0.0, y=0.0, z=0.0, height=HEIGHT, error=0.125):
    return pack("<3f2e", x, y, z, height, error)


def numbered(count):
    return [f"{number:02}" for number in range(count)]


class Located(Detector):
    def __init__(self, *names, **options):
        super().__init__(*(names or "ab"), **options)
        self.coordinates = Coordinates(self.context)

    @property
    def own(self):
        return self.coordinates.of(self.me.name)

    def asks(self, probes):
        """Return the start and length of the runs that further probes ask for, counted from 1."""
        row = next(iter(self.rows.values()))
        items = {number: self.coordinates.ask(row) for number in range(1, probes + 1)}
        return {number: unpack("<16xIB", item) for number, item in items.items() if item}

    def answer(self, start, length, theirs=b""):
        """Return the start, the checksum and the entries of the answer to a ping."""
        row = next(iter(self.rows.values()))
        item = self.coordinates.answer(pack("<16sIB", theirs, start, length), row, self.now)
        return *unpack("<16xII", item[:24]), list(iter_unpack("<16sH", item[24:]))

    def sample(self, took, theirs=None, *, name="a", before="same"):
        """Learn an ack without a run; `before` is the member's previous round trip."""
        row = self.rows[name]
        row.rtt = took if before == "same" else before
        item = pack("<16sII", theirs or place(), 0, 0)
        self.coordinates.learn(item, row, self.now - took, self.now)

    def settle(self, took=0.02, samples=30):
        for _ in range(samples):
            self.sample(took)
        return self

    def estimate(self, name="a"):
        return self.coordinates.estimate(self.me.name, name)


# Asking and answering


def test_a_new_peer_asks_for_a_run_in_each_probe_and_later_in_one_of_16():
    peer = Located(*numbered(49))
    asks = peer.asks(130)
    assert list(asks) == [*range(1, 60 + 25), 96, 112, 128]
    runs = list(asks.values())
    assert sorted(runs[:3]) == [(0, 24), (24, 24), (48, 24)]
    assert runs[3:] == runs[:-3]


def test_30_probes_ask_for_the_latest_members_in_turn():
    peer = Located()
    peer.coordinates.is_new = False
    peer.add("c")
    peer.add("d")
    asks = peer.asks(31)
    assert list(asks) == list(range(1, 30))
    assert asks.pop(16) == (0, 24)
    runs = list(asks.values())
    assert sorted(runs[:2]) == [(2, 1), (3, 1)]
    assert runs[2:] == runs[:-2]
    peer.add("e")
    asks = peer.asks(40)
    assert list(asks) == [*range(1, 30), 33]
    assert set(asks.values()) == {(0, 24), (4, 1)}


@pytest.mark.parametrize(
    ("usual", "took", "checks"),
    [(0.02, 0.017, 0), (0.02, 0.015, 3), (0.02, 0.03, 3), (0.003, 0.0045, 0)],
)
def test_a_sample_that_is_off_by_a_quarter_and_2_ms_makes_the_next_probes_ask(usual, took, checks):
    peer = Located().settle(usual)
    peer.coordinates.is_new = False
    peer.asks(16)
    peer.sample(took)
    assert list(peer.asks(15)) == list(range(1, checks + 1))


def test_a_misfit_does_not_end_the_search_for_a_newcomer():
    peer = Located()
    peer.coordinates.is_new = False
    peer.add("c")
    peer.sample(0.1)
    assert len(peer.asks(30)) == 29


def test_an_answer_has_each_coordinate_of_the_run_with_its_age_rounded_up():
    peer = Located(*"abcd")
    for name, age in {"b": 1.25, "c": 6553.45}.items():
        peer.rows[name].coordinate, peer.rows[name].located = place(0.5), peer.now - age
    empty = (bytes(16), 0xFFFF)
    entries = [(place(0.5), 13), empty, empty, empty]
    assert peer.answer(1, 24) == (1, crc32(b"b\0c\0d\0me"), entries)
    assert peer.coordinates.of("a") is None
    assert peer.answer(0, 1, theirs=place(0.25)) == (0, crc32(b"a"), [(place(0.25), 1)])


def test_an_answer_has_at_most_24_entries_and_a_short_question_has_none():
    peer = Located(*numbered(30))
    assert len(peer.answer(2, 255)[2]) == 24
    assert peer.coordinates.answer(bytes(20), peer.rows["00"], peer.now) == b""


def test_bridges_exchange_no_coordinates():
    bridge = Located(cluster=BRIDGE_CLUSTER)
    assert bridge.coordinates.answer(bytes(21), bridge.rows["a"], bridge.now) == b""
    assert (bridge.asks(1), bridge.own) == ({}, None)


@pytest.mark.parametrize("members", [24, 25, 96])
def test_the_mean_cost_is_that_of_one_question_and_its_answer_in_16_probes(members):
    peer, framing = Located(*numbered(members - 1)), 11
    row, runs = peer.rows["00"], ceil(members / 24)
    questions = [peer.coordinates.ask(row) for _ in range(runs)]
    answers = [peer.coordinates.answer(question, row, peer.now) for question in questions]
    mean = sum(map(len, questions + answers)) / runs
    assert coordinate_bytes(members) == (mean + framing) / 16


@pytest.mark.parametrize(
    ("names", "entries", "trailer", "ages"),
    [
        ("b c me", [(0.5, 20), (0.5, 40), (0.5, 1)], b"", [2, 3]),
        ("b c", [(0.5, 0xFFFF), (0.5, 20)], b"", [None, 2]),
        ("b c", [(99.0, 1), (99.0, 1)], b"", [None, 3]),
        ("b x", [(0.5, 1), (0.5, 1)], b"", [None, 3]),
        ("b c me", [(0.5, 1)] * 4, b"", [None, 3]),
        ("b", [(0.5, 1)], b"?", [None, 3]),
    ],
)
def test_a_run_brings_sound_and_younger_coordinates_of_the_same_names(
    names, entries, trailer, ages
):
    peer = Located(*"abc")
    sent_at = peer.now - 0.5
    peer.rows["c"].coordinate, peer.rows["c"].located = place(0.25), sent_at - 3
    item = pack("<16sII", b"", 1, crc32(names.replace(" ", "\0").encode()))
    item += b"".join(pack("<16sH", place(x), age) for x, age in entries) + trailer
    peer.coordinates.learn(item, peer.rows["a"], sent_at, peer.now)
    rows = [peer.rows[name] for name in "bc"]
    assert [sent_at - row.located if row.coordinate else None for row in rows] == ages


def test_an_estimate_is_the_distance_or_else_the_measured_round_trip():
    peer = Located(*"abcd")
    estimate = peer.coordinates.estimate
    for name, x in {"a": 0.25, "b": 0.75, "d": 0.5}.items():
        peer.rows[name].coordinate, peer.rows[name].rtt = place(x), 0.1
    peer.tell("d", Status.LEFT)
    assert estimate("a", "b") == 0.5 + 2 * HEIGHT
    assert estimate("a", "me") == estimate("me", "a") == 0.1  # this peer has no place yet
    assert [estimate(name, name) for name in ("me", "c", "x")] == [0, 0, None]
    for pair in ("a c", "c a", "a d", "me d", "me c", "me x", "a x"):
        assert estimate(*pair.split()) is None
    assert peer.coordinates.of("x") is None


@pytest.mark.parametrize(
    ("theirs", "is_sample", "is_kept"),
    [
        (place(), True, True),
        (place(error=UNPLACED), True, False),
        (place(error=3), False, False),
        (place(error=0), False, False),
        (place(height=0), False, False),
        (place(6, 0, 0, height=8), False, False),
    ],
    ids=["sound", "unplaced", "error too large", "no error", "no height", "too far"],
)
def test_a_member_without_a_place_gives_a_sample_but_no_coordinate(theirs, is_sample, is_kept):
    peer = Located()
    peer.sample(0.01, theirs)
    assert (peer.own.error < UNPLACED) == is_sample
    assert (peer.coordinates.of("a") is not None) == is_kept


# One sample


@pytest.mark.parametrize("took", [0.018, 0.022])
def test_a_sure_peer_makes_the_step_of_the_paper(took):
    """The error is a moving average with c_e = 0.25, and the step is c_c = 0.25 of the misfit."""
    peer = Located().settle(samples=20)
    before, estimate = peer.own, peer.estimate()
    assert before.error < 1 / 12
    weight = before.error / (before.error + 0.125)

    peer.sample(took)

    step = 0.25 * weight * (took - estimate)
    assert peer.estimate() - estimate == pytest.approx(step, rel=0.02)
    wrong = abs(took - estimate) / took
    error = wrong * 0.25 * weight + before.error * (1 - 0.25 * weight)
    assert peer.own.error == pytest.approx(error, rel=0.005)
    growth = (before.height + HEIGHT) / estimate * (0.2 if step > 0 else 1)
    assert peer.own.height - before.height == pytest.approx(step * growth, rel=0.15)


def test_a_peer_without_a_place_moves_along_the_line_to_the_member_in_one_long_step():
    peer = Located()
    peer.sample(0.05, place(0.02, 0.04, -0.04, height=1e-5, error=UNPLACED))
    moved = 1.2 * 0.5 * (0.06 - 0.05)
    assert peer.own.vec == pytest.approx((moved / 3, moved * 2 / 3, -moved * 2 / 3), rel=0.01)
    assert peer.own.height == pytest.approx(1e-5, rel=0.01)


def test_peers_at_one_point_part_in_different_directions():
    points = []
    for nonce, probes in ((1, 0), (2, 0), (1, 2)):
        peer = Located()
        peer.me.nonce = nonce
        peer.asks(probes)
        peer.sample(0.1, place(error=UNPLACED))
        points.append(peer.own.vec)
        step = 1.2 * 0.5 * (0.1 - HEIGHT)
        assert hypot(*peer.own.vec) + peer.own.height == pytest.approx(step, rel=0.01)
    assert len(set(points)) == 3


def test_the_error_stays_within_its_bounds():
    peer = Located()
    for _ in range(100):
        peer.sample(0.02, place(error=0.001))
    assert peer.own.error == pytest.approx(0.01, rel=0.01)
    peer = Located()
    peer.sample(0.001, place(5.0))
    assert 1.4 < peer.own.error < UNPLACED


def test_misfits_below_a_millisecond_are_noise():
    peer = Located()
    peer.sample(0.0001, place(height=0.0005, error=0.001))
    assert peer.own.error == pytest.approx(0.75 * UNPLACED + 0.25 * 0.0004 / 0.002, rel=0.01)


def test_gravity_pulls_a_peer_that_fits_towards_the_origin():
    peer = Located()
    peer.sample(0.001, place(1.0, 1.0, 1.0))
    before = peer.own.vec
    peer.sample(peer.estimate(), place(1.0, 1.0, 1.0))
    kept = 1 - 0.001 * hypot(*before)
    assert peer.own.vec == pytest.approx([kept * value for value in before], rel=1e-4)


def test_no_sample_moves_a_peer_out_of_the_space():
    peer = Located()
    peer.sample(0.001, place(9.9))
    assert peer.own.error == UNPLACED


@pytest.mark.parametrize(("took", "before"), [(0.02, 0.5), (0.5, 0.02)])
def test_a_sample_is_the_shorter_of_the_last_two_round_trips(took, before):
    peer, reference = Located(), Located()
    peer.sample(took, before=before)
    reference.sample(0.02)
    assert peer.own.vec == pytest.approx(reference.own.vec)


def test_a_surprising_first_sample_counts_only_after_another_from_its_zone():
    peer = Located("east-0", "east-1", "west-0")

    def counts(name, excess):
        before = peer.own
        expected = hypot(*before.vec) + before.height + HEIGHT
        peer.sample(1.25 * expected + excess, name=name, before=None)
        return peer.own != before

    assert not counts("east-0", 0.0021)
    assert not counts("west-0", 0.0021)
    assert counts("east-1", 0.0021)
    assert counts("east-0", 0.0019)  # no surprise, so the zone starts again
    assert not counts("east-1", 0.0021)


@pytest.mark.parametrize("who", ["me", "a"])
def test_with_an_overloaded_peer_only_unsurprising_samples_count(who):
    peer = Located()
    if who == "me":
        peer.me.tail = OVERLOADED
    else:
        peer.tell("a", Status.ALIVE, tail=OVERLOADED)
    peer.sample(0.1)
    assert peer.own.error == UNPLACED
    peer.sample(0.002)
    assert peer.own.error < UNPLACED


@pytest.mark.parametrize(
    ("name", "their_error", "is_limited"),
    [("a", 0.125, True), ("a", 0.75, False), ("far-0", 0.125, False)],
)
def test_between_sure_peers_of_a_zone_a_sample_is_at_most_twice_the_estimate_and_2_ms(
    name, their_error, is_limited
):
    peer = Located("a", "far-0").settle()
    error, estimate = peer.own.error, peer.estimate()
    peer.sample(0.2, place(error=their_error), name=name)
    misfit = estimate + 0.002 if is_limited else 0.2 - estimate
    step = 0.25 * error / (error + their_error) * misfit
    assert peer.estimate() - estimate == pytest.approx(step, rel=0.02)


def test_a_restarted_member_is_sought_like_a_newcomer():
    peer = Located()
    peer.coordinates.is_new = False
    peer.tell("b", Status.ALIVE, epoch=EPOCH + 1)
    assert peer.asks(2) == {1: (1, 1), 2: (1, 1)}
