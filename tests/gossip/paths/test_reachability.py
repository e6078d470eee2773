"""A peer detects that no member reaches its address, and the others do not accuse it."""

import pytest
from virtual.cores import ROOT, Bench, about, address_of

from gossamer.gossip import AddressFailed, MemberSuspected, ReachChanged, SeenElsewhere, Status
from gossamer.gossip.messages import Ack, Gone, Nack, Ping, PingReq
from gossamer.gossip.state import OWN_TAIL, MemberFlags, decode_member_update, read_tail, write_tail

UNREACHED = write_tail(OWN_TAIL, marks=MemberFlags.UNREACHED)


class Reached(Bench):
    """A core whose probes are answered immediately; the test decides which members ping it."""

    def answer(self, periods: int, source: tuple[str, int] | None = None) -> None:
        """Let periods pass, and answer each ping with the `source` address that members see."""
        names = {address_of(name): name for name in self.core.members}
        for _ in range(periods * 10):
            self.run(0.1)
            for item in self.sent(Ping):
                ping = item.told(Ping)
                self.hear(names[item.address], Ack(ping.sequence, ROOT, None, source))

    def accuse(self, status: Status = Status.SUSPECT) -> None:
        """Let `a` accuse this peer of being suspect, or dead, in its present incarnation."""
        accusation = about("me", status, incarnation=self.core.incarnation, tail=b"")
        self.hear("a", updates=[accusation.encode()])

    def says_so(self) -> bool:
        """Return whether the peer announces that it is unreachable."""
        tail = decode_member_update(self.core.own_update).tail
        return MemberFlags.UNREACHED in read_tail(tail).marks

    @property
    def reasons(self) -> dict[str, str]:
        return dict(self.core.reasons)


def _bench(*names: str) -> Reached:
    bench = Reached(probe_interval=1.0, probe_timeout=0.5)
    bench.meet(*names)
    return bench


@pytest.mark.parametrize(("status", "accusations"), [(Status.SUSPECT, 2), (Status.DEAD, 1)])
def test_who_is_accused_and_was_never_pinged_says_that_its_address_is_wrong(
    status: Status, accusations: int
) -> None:
    """A peer that is accused but was never pinged announces that its address is wrong.

    One death is enough, as evidence or a long silence comes before it. A single suspicion may
    follow from a lost ping.
    """
    bench = _bench("a", "b", "c")
    for number in range(accusations):
        assert not bench.says_so()
        bench.accuse(status)
        assert bench.core.incarnation == number + 1
    assert bench.says_so()


def test_who_is_pinged_refutes_and_no_more() -> None:
    """One ping proves the address, so later accusations have other reasons and are only refuted."""
    bench = _bench("a", "b", "c")
    bench.hear("a", Ping(1, "me"))
    for _ in range(5):
        bench.accuse()
    bench.accuse(Status.DEAD)
    assert not bench.says_so()


@pytest.mark.parametrize("pinged", [False, True])
def test_answers_without_a_ping_tell_it_too(pinged: bool) -> None:
    """A peer without accusations detects it too, later: members answer its pings, but send none."""
    bench = _bench("a", "b", "c")
    if pinged:
        bench.hear("a", Ping(1, "me"))
    bench.answer(23 if pinged else 4)
    assert not bench.says_so()
    bench.answer(4)
    assert bench.says_so()
    assert not bench.reasons
    bench.answer(4)
    assert "unreachable" in bench.reasons
    assert len(bench.events(ReachChanged)) == 1


def test_who_hears_no_answers_does_not_blame_its_address() -> None:
    """A peer without any answers is cut off, which does not mean that its address is wrong."""
    bench = _bench("a", "b", "c")
    bench.run(60.0)
    assert not bench.says_so()


def test_the_reason_names_where_others_see_the_peer() -> None:
    """The reason names both addresses, and the setting to correct."""
    bench = _bench("a", "b", "c")
    bench.answer(10, source=("192.0.2.7", 40001))
    assert bench.events(SeenElsewhere) == [SeenElsewhere(("192.0.2.7", 40001))]
    host, port = bench.core.address
    assert bench.reasons["unreachable"] == (
        f"no member can reach this peer at {host}:{port}: others see 192.0.2.7:40001;"
        " give an address that other members can reach with the setting advertise"
    )


@pytest.mark.parametrize("source", ["\x1b[2J", "localhost", "127.0.0.1"])
def test_nonsense_about_the_source_is_not_repeated(source: str) -> None:
    """An address reported by a member is shown to people only if it is usable."""
    bench = _bench("a", "b", "c")
    bench.answer(10, source=(source, 1))
    assert source not in bench.reasons["unreachable"]
    assert not bench.events(SeenElsewhere)


def test_pings_of_two_members_end_it() -> None:
    """Pings of two members end the state; one member alone does not stand for the mesh."""
    bench = _bench("a", "b", "c")
    bench.accuse(Status.DEAD)
    bench.answer(4)
    assert "unreachable" in bench.reasons
    for _ in range(3):
        bench.hear("a", Ping(1, "me"))
        assert bench.says_so()
    bench.hear("b", Ping(1, ""))  # pings to any peer at an address prove nothing about this peer
    assert bench.says_so()
    bench.hear("b", Ping(1, "me"))
    assert not bench.says_so()
    assert not bench.reasons
    assert bench.events(ReachChanged)[-1] == ReachChanged(None)


def test_only_members_outside_of_its_network_tell_whether_they_reach_it() -> None:
    """Behind NAT, pings of neighbours do not count, since members outside cannot reach the peer."""
    bench = _bench("a", "b", "c")
    bench.hear("b", Ping(1, "me"))
    outside = {"a": ("192.0.2.7", 7940)}
    names = {address_of(name): name for name in "abc"}
    for _ in range(30):
        bench.run(0.1)
        for item in bench.sent(Ping):
            name = names[item.address]
            bench.hear(name, Ack(item.told(Ping).sequence, ROOT, None, outside.get(name)))
    for _ in range(2):
        assert not bench.says_so()
        for neighbour in "bc":
            bench.hear(neighbour, Ping(1, "me"))
        bench.accuse()
    assert bench.says_so()
    bench.answer(4)
    assert "members outside its network cannot reach this peer" in bench.reasons["unreachable"]
    for neighbour in "bc":
        bench.hear(neighbour, Ping(1, "me"))
    assert bench.says_so()
    bench.hear("a", Ping(1, "me"))
    assert not bench.says_so()


@pytest.mark.parametrize(("pinger", "is_told"), [("b", True), ("a", False)])
def test_a_ping_counts_only_until_its_sender_proves_to_be_a_neighbour(pinger, is_told) -> None:
    bench = _bench("a", "b")
    outside = {"a": ("192.0.2.7", 7940)}
    names = {address_of(name): name for name in "ab"}

    def answer(name_set, seconds):
        for _ in range(10 * seconds):
            bench.run(0.1)
            for item in bench.sent(Ping):
                if (name := names[item.address]) in name_set:
                    bench.hear(name, Ack(item.told(Ping).sequence, ROOT, None, outside.get(name)))

    answer("a", 2)
    bench.hear(pinger, Ping(1, "me"))
    answer("ab", 15)
    assert bench.says_so() == is_told


def test_a_neighbour_treats_it_like_any_other() -> None:
    """A member that reaches such a peer probes and accuses it like any other."""
    bench = _bench("a")
    bench.hear("a", updates=[about("a", incarnation=1, tail=UNREACHED).encode()])
    assert bench.core.blocked_paths
    bench.answer(2)
    assert not bench.core.blocked_paths
    bench.run(3.0)
    assert bench.core.members["a"].status is Status.SUSPECT


def test_in_a_mesh_of_two_one_ping_ends_it() -> None:
    """In a mesh of two, no second member could ping."""
    bench = _bench("a")
    bench.accuse(Status.DEAD)
    assert bench.says_so()
    bench.hear("a", Ping(1, "me"))
    assert not bench.says_so()


def test_another_address_begins_anew() -> None:
    """Findings about the old address do not apply to a new one."""
    bench = _bench("a", "b", "c")
    bench.accuse(Status.DEAD)
    bench.answer(4)
    before = bench.core.incarnation
    bench.core.move(("10.9.9.9", 7940), bench.now)
    assert bench.core.incarnation == before + 1
    assert not bench.says_so()
    assert not bench.reasons
    assert bench.core.address == ("10.9.9.9", 7940)
    bench.sent()
    bench.core.move(("10.9.9.9", 7940), bench.now)
    assert bench.core.incarnation == before + 1


def test_a_host_that_lost_the_address_says_so_at_once() -> None:
    """If the host lost the address, the peer announces it before any member fails to reach it."""
    bench = _bench("a", "b", "c")
    bench.core.lose_address(("10.0.7.7", 7940), bench.now)
    assert bench.says_so()
    assert "this host has 10.0.7.7:7940 now" in bench.reasons["unreachable"]
    assert bench.core.own_update in bench.updates()


def test_the_others_spare_who_says_so_as_long_as_they_hear_of_it() -> None:
    """An unreachable member stays alive while it renews its incarnation, and is suspected later."""
    bench = _bench("a", "b")
    bench.hear("b", updates=[about("a", incarnation=1, tail=UNREACHED).encode()])
    assert bench.core.blocked_paths == {"a": "unreachable"}
    names = {address_of("a"): "a", address_of("b"): "b"}
    for second in range(40):
        if second in (5, 14):
            renewed = about("a", incarnation=2 + second, tail=UNREACHED)
            bench.hear("b", updates=[renewed.encode()])
        for _ in range(10):
            bench.run(0.1)
            for item in bench.sent(Ping):
                if names[item.address] == "b":
                    bench.hear("b", Ack(item.told(Ping).sequence, ROOT))
            bench.core.unreachable(address_of("a"), bench.now)
        if second < 23:
            assert bench.core.members["a"].status is Status.ALIVE, second
    assert [event.member.name for event in bench.events(MemberSuspected)] == ["a"]
    assert not bench.core.isolated
    assert bench.core.health == 0


@pytest.mark.parametrize("neighbour_has_moved", [False, True])
def test_a_member_on_the_same_host_does_not_vouch_for_the_address(neighbour_has_moved):
    bench = _bench("remote")
    host, port = bench.core.address
    source = ("192.168.56.7", port)
    neighbour = (source[0] if neighbour_has_moved else host, port + 1)
    bench.hear("beside", updates=[about("beside", address=neighbour).encode()], sender=neighbour)
    for _ in range(160):
        bench.run(0.1)
        for item in bench.sent(Ping):
            name = "beside" if item.address == neighbour else "remote"
            seen = source if name == "remote" or neighbour_has_moved else None
            bench.hear(name, Ack(item.told(Ping).sequence, ROOT, None, seen), sender=item.address)
        bench.hear("beside", Ping(1, "me"), sender=neighbour)
    assert "others see 192.168.56.7" in bench.reasons["unreachable"]


def _guessing_bench():
    """Return a peer that has guessed its address, with one member on its host and one elsewhere."""
    bench = _bench("local", "remote")
    bench.core.doubt_address({address_of("me")[0], address_of("local")[0]}, bench.now)
    return bench


@pytest.mark.parametrize(("sender", "stays_doubted"), [("local", True), ("remote", False)])
def test_only_a_ping_from_another_host_confirms_a_guessed_address(sender, stays_doubted):
    bench = _guessing_bench()
    bench.hear(sender, Ping(1, "me"))
    marks = decode_member_update(bench.core.own_update).about.marks
    assert (MemberFlags.UNCONFIRMED in marks) == bench.core.is_address_doubted == stays_doubted


@pytest.mark.parametrize(("is_refused", "rounds"), [(True, 1), (False, 3)])
def test_a_guessed_address_fails_if_another_host_does_not_reach_it(is_refused, rounds):
    bench = _guessing_bench()
    for _ in range(rounds):
        assert not bench.events(AddressFailed)
        [request] = [sent for sent in bench.sent(PingReq) if sent.told(PingReq).target == "me"]
        assert request.address == address_of("remote")
        sequence = request.told(PingReq).sequence
        bench.hear("remote", Gone(sequence) if is_refused else Nack(sequence, ROOT))
        bench.run(0.5)
    assert bench.events(AddressFailed)
