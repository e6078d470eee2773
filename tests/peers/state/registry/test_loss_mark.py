"""When one peer reports the lasting `loss`, and the census that it shares."""

from math import inf

import pytest
from virtual.cores import about
from virtual.scripted_core import ScriptedCore, announce, member_from_disk, ms

from gossamer.gossip import (
    MemberFailed,
    MemberForgotten,
    MemberJoined,
    MemberLeft,
    MemberReturned,
    Status,
    decode,
    encode,
)
from gossamer.peers.state.records import CENSUS, CLOSING, FORM, RecordRefused, RecordUnknown
from gossamer.peers.state.registry.losses import LossMark, SeatReader, SettledDeaths


class Peer:
    """Plays steps such as `die:ab`, on the peer `me`.

    A letter is a member, in upper case a job. Digits are the workers of one web server.
    """

    def __init__(self, members, story="", has_instances=lambda name: len(name) <= 2):
        self.core = core = ScriptedCore()
        self.shortfall, self.vacant_hosts, self.has_half = 0, (), False
        core.warn_newcomers = self._warn_newcomers
        settled = SettledDeaths(core, is_alive_at=self._is_alive_at, is_reporter=lambda: False)
        self.mark = LossMark(core, SeatReader(core, settled, has_instances), preserve_window=60)
        self._settled = settled
        for letter in members:
            self.live(letter)
        self.play(f"wait:100 {story}")

    def play(self, story):
        for verb, names in (step.split(":") for step in story.split()):
            if verb in ("wait", "close", "greet", "silence"):
                getattr(self, verb)(int(names))
            else:
                for letter in names:
                    getattr(self, verb)(letter)
            self.mark.review(self.core.now)
        return self

    def wait(self, seconds):
        core, until = self.core, self.core.now + seconds
        while self.mark.deadline <= until:
            core.now = max(core.now, self.mark.deadline)
            self.mark.review(core.now)
        core.now = until
        for member in core.members.values():
            if member.status.living:
                member.heard = until

    def silence(self, seconds):
        """Let time pass in which no member is heard."""
        self.core.now += seconds

    def live(self, letter, name=None, port=7940):
        name, now = name or _name(letter), self.core.now
        is_listed = name in self.core.members
        member = self.core.add(name, since=now, epoch=ms(now))
        member.address, member.heard = (f"10.0.2.{ord(letter)}", port), now
        if letter.isdigit():
            member.address = "10.0.1.1", port + int(letter)
            announce(member, server=1)
        self._handle(MemberReturned(member) if is_listed else MemberJoined(member))

    def rename(self, letter):
        self.live(letter, f"{letter}2")

    def neighbor(self, letter):
        self.live(letter, f"{letter}2", port=7941)

    def die(self, letter, is_definite=False):
        member = self._end(letter, Status.DEAD)
        member.definite = is_definite
        self._handle(MemberFailed(member, "me", is_definite))

    def suspect(self, letter):
        self._end(letter, Status.SUSPECT)

    def crash(self, letter):
        self.die(letter, is_definite=True)

    def leave(self, letter):
        self._handle(MemberLeft(self._end(letter, Status.LEFT), ""))

    def dead(self, letter):
        """List a member that was dead before this peer joined."""
        self._end(letter, Status.DEAD).heard = -inf

    def forget(self, letter):
        self._handle(MemberForgotten(self.core.members.pop(_name(letter)).name))

    def settle(self, letter):
        self._settled.accept([letter], self.core.now)

    def close(self, seconds_ago):
        self.mark.closed(ms(self.core.now - seconds_ago), self.core.now)

    def greet(self, shortfall):
        self.mark.greeted(shortfall, self.core.now)

    def read(self, writer, value):
        self.mark.apply(writer, CENSUS, value, self.core.now)
        self.mark.review(self.core.now)

    def record(self, key=CENSUS):
        return self.core.part.records.get(key)

    def _warn_newcomers(self, lost, _names, vacant_hosts=(), *, has_half=False):
        self.shortfall, self.vacant_hosts, self.has_half = lost, vacant_hosts, has_half

    def _end(self, letter, status):
        member = self.core.members.get(f"{letter}2") or self.core.members[_name(letter)]
        member.status, member.since = status, self.core.now
        return member

    def _handle(self, event):
        self.mark.member_changed(event, self.core.now)

    def _is_alive_at(self, address):
        return any(x.address == address and x.status.living for x in self.core.members.values())


def _name(letter):
    return f"{letter.lower()}-0123abcd" if letter.isupper() else letter


@pytest.mark.parametrize(
    ("members", "story", "shortfall"),
    [
        # Many: more than half, or 40 % and three, or any if no other member runs.
        ("abcdefg", "die:ab", 0),
        ("abcdefg", "die:abc", 3),
        ("abcdefgh", "die:abc", 0),
        ("abcd", "leave:abc wait:1 die:d", 1),
        ("abcd", "die:a crash:bcd", 1),
        ("abcd", "die:a crash:bcd live:b", 0),
        ("abcd", "leave:abcd", 0),
        ("abcd", "crash:abc", 0),
        ("abcdefgh", "die:abc crash:defg", 0),
        ("abcdefgh", "die:abc leave:d", 3),
        ("abcdefgh", "die:abc leave:d wait:5 live:d", 0),
        ("abc", "forget:bc die:a", 1),
        ("abc123", "die:123", 0),
        ("ab123", "die:a123", 2),
        ("ab123", "die:a12", 0),
        ("ab123", "suspect:23 die:a1", 2),
        ("ab123", "die:1 wait:20 suspect:23 die:a", 0),
        ("a123", "die:1 wait:20 suspect:23 die:a", 0),
        ("a123", "crash:1 suspect:23 die:a", 0),
        ("a123", "leave:1 suspect:23 die:a", 0),
        ("ab12", "die:1 wait:20 leave:2 die:a", 0),
        # Deaths add up for 15 minutes.
        ("abcdefg", "die:ab wait:899 die:c", 3),
        ("abcdefg", "die:ab wait:901 die:c", 0),
        ("abcdefg", "die:a wait:800 die:b wait:200 die:cd", 3),
        ("abcdefghij", "die:a leave:bcd wait:901 die:efg", 3),
        ("abcdefg", "die:ab live:x wait:20 die:x wait:890 die:cd", 3),
        ("abcdefg", "die:abc wait:901 die:d", 4),
        ("abc", "die:a wait:3600 die:b wait:3600 die:c", 1),
        # New members replace missing ones.
        ("abcdefg", "die:ab live:x wait:1 die:c", 0),
        ("abcdefg", "die:abc live:xy", 1),
        ("abcdefg", "die:abc live:xyz", 0),
        ("abcdefg", "die:abc live:xy wait:20 die:x", 2),
        ("abcdefg", "die:abc live:xy leave:x", 2),
        ("abcdefg", "die:abc live:xyz wait:5 leave:xyz", 0),
        ("abcdefg", "die:abc live:xyz wait:20 die:def", 3),
        ("abc", "die:a live:x wait:20 leave:x wait:20 die:b", 0),
        ("abc", "silence:2 live:xy silence:5 die:ab", 0),
        ("ab", "live:x wait:2 silence:5 die:ab", 2),
        ("abc", "silence:5 live:x silence:30 die:abc", 3),
        ("abc", "live:x wait:2 die:abx", 3),
        ("", "live:ab silence:1 live:c silence:5 die:ab", 2),
        ("a", "silence:2 live:x silence:5 die:a", 0),
        # A restart replaces nobody.
        ("abc", "silence:2 live:c silence:5 die:ab", 2),
        ("abc", "die:ab leave:c live:c", 2),
        ("abc", "die:ab rename:c", 2),
        ("abc", "die:ab crash:c neighbor:c", 2),
        ("abc", "die:ab neighbor:c", 1),
        ("abcde", "die:ab leave:c rename:c wait:20 die:c", 3),
        ("abc", "die:ab leave:c forget:c rename:c", 2),
        ("abcde", "die:ab leave:c rename:c wait:20 die:c wait:20 forget:ab", 3),
        ("abc", "neighbor:c wait:1 die:c wait:901 die:a forget:c", 0),
        ("ab1", "die:ab live:2 leave:1", 2),
        # A return ends the mark if more than half run.
        ("abcdefghi", "die:abcde wait:20 live:a", 0),
        ("abcdefghi", "die:abcde wait:20 rename:a", 0),
        ("abcdefghi", "die:abcdef wait:20 live:a", 5),
        ("abcdefghi", "die:abcdef wait:20 live:ax", 0),
        ("abcdefghi", "die:bcde wait:10 die:f wait:10 die:a wait:20 live:af", 0),
        ("abcdefghi", "die:abcd wait:20 die:e wait:20 live:e", 4),
        ("abcdefghi", "die:abcde wait:20 live:a wait:5 die:f", 0),
        # Operators, and the expiry of the dead.
        ("abcdefg", "die:abc close:0", 0),
        ("abcdefg", "die:abc wait:5 close:10", 3),
        ("abcdefg", "die:abc close:-60", 3),
        ("abcdefg", "die:ab close:0 wait:20 die:c", 0),
        ("abcdefg", "die:abc settle:a wait:5", 0),
        ("abcdefg", "die:abc forget:abc", 3),
        ("abcdefg", "die:abc forget:a rename:a", 0),
        ("abcdefg", "die:abcd leave:a forget:a", 3),
        # Jobs count only if they vanish together with another member, or stay.
        ("A", "die:A", 0),
        ("ABc", "die:A silence:16 die:B", 0),
        ("Abc", "die:A silence:16 die:b", 0),
        ("ABc", "die:A silence:14 die:B", 2),
        ("AB", "die:AB wait:20 forget:A", 2),
        ("a", "die:a live:X wait:55", 1),
        ("a", "die:a live:X wait:65", 0),
        # An older peer reports only its shortfall.
        ("abc", "dead:ab greet:0", 0),
        ("abc", "dead:ab greet:2", 2),
        ("abc", "dead:ab greet:1", 1),
        ("abc", "dead:ab greet:1 live:x", 0),
        ("abc", "dead:ab greet:2 live:a", 0),
        ("abc", "dead:ab greet:2 close:0", 0),
        ("abcd", "dead:c wait:901 dead:ab greet:2 live:c", 1),
        ("a", "greet:2", 2),
        ("a", "greet:2 live:xy", 0),
        ("a123", "dead:123 leave:a greet:3", 1),
        ("a", "greet:1000000", 10_000),
    ],
)
def test_a_peer_is_marked_while_many_are_missing(members, story, shortfall):
    peer = Peer(members, story)
    assert (peer.shortfall, peer.mark.reason is not None) == (shortfall, shortfall > 0)


@pytest.mark.parametrize(
    ("members", "story", "has_half"),
    [
        ("abc", "die:ab", True),
        ("abcd", "die:abc", False),
        ("abcd", "die:abc live:x", True),
        ("abcd", "die:abc live:X", False),
        ("ab123", "die:a123", True),
        ("abc123", "die:abc", False),
    ],
)
def test_the_main_side_needs_half_of_the_census(members, story, has_half):
    peer = Peer(members, story)
    assert (peer.mark.reason is not None, peer.has_half) == (True, has_half)


@pytest.mark.parametrize(
    ("story", "is_inherited"),
    [
        ("die:abc", False),
        ("greet:0 wait:1 die:abc", False),
        ("die:abc wait:5 greet:0", True),
        ("die:a greet:0 wait:61 die:bc", False),
        ("die:a greet:0 wait:60 die:b wait:60 die:c", True),
        ("die:abc greet:0 wait:100 die:d", True),
        ("die:abc wait:5 forget:abc greet:0", True),
        ("die:abc greet:0 live:abc", False),
        ("dead:abc greet:3", True),
    ],
)
def test_a_loss_is_inherited_if_its_series_of_deaths_began_before_the_join(story, is_inherited):
    assert Peer("abcde", story).mark.is_inherited == is_inherited


def test_a_replacement_that_joins_before_the_deaths_counts_itself_as_new():
    peer = Peer("")
    peer.core.own_update = about("me", epoch=ms(peer.core.now)).encode()
    for letter in "abc":
        peer.live(letter)
        peer.core.members[letter].epoch, peer.core.members[letter].heard = ms(0), -inf
    assert peer.play("silence:5 die:ab").shortfall == 0


def test_a_peer_whose_clock_is_ahead_does_not_count_itself_as_new():
    peer = Peer("abc")
    peer.core.own_update = about("me", epoch=ms(3600)).encode()
    assert peer.play("silence:5 die:ab").shortfall == 2


@pytest.mark.parametrize(
    ("name", "has_instances", "shortfall"),
    [("a-0123abcd", False, 0), ("a-0123abcd", True, 1), ("a", False, 1)],
)
def test_a_job_has_both_a_generated_name_and_no_instances(name, has_instances, shortfall):
    peer = Peer("", has_instances=lambda _name: has_instances)
    peer.live("a", name)
    peer.die(name)
    assert peer.play("wait:5").shortfall == shortfall


def test_a_job_counts_itself_as_new_only_after_a_minute(witness):
    peer = newcomer(witness, "live:xy")
    peer.core.name = "job-0123abcd"
    peer.core.own_update = about(peer.core.name, epoch=ms(peer.core.now)).encode()
    peer.core.address = "10.0.0.101", 7940
    assert peer.play("wait:55").shortfall == 1
    assert peer.play("wait:10").shortfall == 0


def test_a_worker_does_not_miss_its_own_server():
    peer = Peer("1")
    peer.core.server = 1
    assert peer.play("die:1").shortfall == 0


def test_members_that_come_and_go_cause_no_review_and_leave_nothing_behind():
    peer = Peer("abc")
    for number in range(100):
        peer.live("x", f"x{number}")
        assert peer.mark.deadline == inf
        peer.silence(10)
    assert len(peer.mark._seats._listed_at) <= 4


def test_members_from_the_disk_are_no_company_and_publish_nothing(witness):
    peer = Peer("a")
    peer.core.members["w"] = member_from_disk("w")
    peer.read("w", witness.record())
    assert peer.shortfall == 0
    assert peer.play("die:a").shortfall == 1


def newcomer(witness, story=""):
    """Return a restart of the witness, which reads its census from the member `w`."""
    peer = Peer("abcw", "dead:abc")
    peer.core.now = witness.core.now
    peer.play(story).read("w", witness.record())
    return peer


@pytest.fixture
def witness():
    return Peer("abcw", "die:abc wait:5")


def test_a_peer_that_saw_no_death_is_marked_by_the_census_of_a_live_member(witness):
    assert newcomer(witness).shortfall == 3
    assert newcomer(witness, "leave:w").shortfall == 0
    assert newcomer(witness, "close:0").shortfall == 0
    assert newcomer(witness, "close:0 close:60").shortfall == 0


def test_a_census_that_arrives_before_its_writer_counts_once_that_is_listed(witness):
    peer = Peer("abc", "dead:abc")
    peer.read("w", witness.record())
    assert peer.shortfall == 0
    assert peer.play("live:w").shortfall == 3


def test_a_census_supersedes_the_shortfall_of_a_greeting(witness):
    peer = newcomer(witness, "live:x live:y dead:xy greet:4")
    assert peer.play("leave:ab").shortfall == 0


def test_the_census_with_the_larger_shortfall_prevails():
    young, peer = Peer("abw", "die:ab wait:5"), Peer("abcw", "die:ab wait:5")
    peer.read("w", young.record())
    assert peer.play("wait:20 die:c wait:5").shortfall == 3
    young.play("wait:25").read("w", peer.record())
    assert young.shortfall == 3


def test_another_peer_publishes_the_census_only_when_its_writer_has_ended(witness):
    peer = newcomer(witness).play("wait:60")
    assert peer.record() is None
    assert decode(peer.play("crash:w wait:5").record())[2:] == decode(witness.record())[2:]


def test_peers_write_in_the_order_of_their_names():
    peer = Peer("abcdefg", "die:efg wait:2")
    assert peer.record() is None
    value = peer.play("wait:1").record()
    peer.read("a", value)
    assert (peer.shortfall, peer.record()) == (3, None)


def test_a_peer_waits_only_for_live_members_with_earlier_names():
    assert Peer("abcwxyz", "die:abc wait:1").record() is not None
    assert Peer("abcdefghij", "die:ghij leave:abcde wait:1").record() is not None


def test_of_two_writers_the_one_with_the_earlier_name_goes_on(witness):
    witness.read("w", value := witness.record())
    assert witness.record() == value


def test_a_new_loss_counts_while_the_last_one_waits_to_be_closed(witness):
    peer = newcomer(witness).play("live:xyz wait:60 live:stu wait:60")
    assert peer.play("die:xy wait:5 die:z").shortfall == 3


def test_deaths_with_one_cause_share_a_draft():
    """Otherwise they would displace the draft of the first death."""
    names = "".join(chr(0x4E00 + number) for number in range(50))
    peer = Peer(names)
    for name in names[:20]:
        peer.play(f"die:{name} wait:1")
    assert peer.shortfall == 20


def test_a_steady_loss_is_published_once_and_keeps_its_size(witness):
    for _ in range(50):
        witness.play("live:x wait:20 die:x wait:20 forget:x")
    assert witness.core.published == [witness.record()]


@pytest.mark.parametrize("story", ["live:abc", "live:xyz", "leave:ab"])
def test_the_census_ends_with_the_mark(witness, story):
    witness.play(f"{story} wait:5")
    assert (witness.record(), witness.mark.deadline) == (None, inf)
    assert witness.record(CLOSING) is not None


def test_a_loss_is_not_closed_while_another_peer_publishes_its_census(witness):
    peer = newcomer(witness).play("live:abc wait:60")
    assert (peer.shortfall, peer.record(CLOSING)) == (0, None)
    peer.read("w", None)
    assert peer.play("wait:5").record(CLOSING) is not None


def test_the_census_of_a_returning_peer_does_not_mark_the_far_side():
    """A laptop has missed that `a` to `e` ran on, and then were terminated."""
    laptop = Peer("abcdew", "die:abcde wait:5")
    peer = Peer("abcdew", "wait:30")
    for old, new in zip("abcd", "stuv", strict=True):
        peer.play(f"die:{old} live:{new} wait:20")
    peer.play("die:e").read("w", laptop.record())
    assert peer.shortfall == 0


def test_a_full_part_changes_no_verdict():
    peer = Peer("abcw")
    peer.core.refuses = lambda _key: True
    assert peer.play("die:abc wait:5").shortfall == 3
    assert peer.play("live:xyz wait:5 leave:xyz").shortfall == 0


def test_a_large_mesh_rests_between_reviews():
    names = [chr(0x4E00 + number) for number in range(100)]
    peer = Peer(names, f"die:{names[0]} die:{''.join(names[1:50])}")
    assert (peer.shortfall, peer.play("wait:2").shortfall) == (0, 50)


@pytest.mark.parametrize(("members", "rest"), [(16, 0), (26, 0.2), (64, 0.96), (200, 2)])
def test_the_rest_between_reviews_grows_with_the_mesh(members, rest):
    first, *others = (chr(0x4E00 + number) for number in range(members - 1))
    peer = Peer([first, *others], f"die:{first}")
    peer.die(others[0])
    assert peer.mark.deadline - peer.core.now == pytest.approx(rest)


def test_a_census_has_all_deaths_of_one_review_in_a_young_mesh():
    peer = Peer("", "live:abc")
    peer.die("a")
    peer.silence(1)
    assert peer.play("die:b").shortfall == 2


def test_the_stored_form_of_a_census_stays_readable():
    value = bytes.fromhex(
        "84011b0000018bcfe87540581806b9df6f86f7193971beeff9f1f029afe8"
        "b7be43614f343e501c630b12144ec324ac5292c20e4919a1"
    )
    peer = Peer("abcw", "dead:abc")
    peer.read("w", value)
    assert peer.shortfall == 3
    peer.read("w", encode([*decode(value), "a later item"]))
    assert peer.shortfall == 3


@pytest.mark.parametrize(
    ("items", "error"),
    [
        ([FORM + 1], RecordUnknown),
        ([FORM, 1, b""], RecordRefused),
        ([FORM, -1, b"", b""], RecordRefused),
        ([FORM, 1, b"short", b""], RecordRefused),
        ([FORM, 1, b"", "12345678"], RecordRefused),
    ],
)
def test_an_unreadable_census_marks_nobody(items, error):
    peer = Peer("abcw", "dead:abc")
    with pytest.raises(error):
        peer.read("w", encode(items))
    assert peer.play("wait:5").shortfall == 0
