"""What one peer publishes for a TTL check that other peers have too, and when the owner follows."""

from math import inf

import pytest
from virtual.registry_bench import BORN, RegistryBench, record, removal
from virtual.scripted_core import ONE, member_from_disk, ms

from gossamer.gossip import MemberFailed, Status
from gossamer.peers.model import CheckState
from gossamer.peers.state.records import TtlResult
from gossamer.peers.state.registry import SharedCheck

TTL = 10
MINE, LATER, EARLIER = -100, -50, -150


def checked(at):
    return {"at": at, "source": "http", "checks": [CheckState("ttl", "passing")]}


class Exchange(RegistryBench):
    """This peer has the check from its disk, and plays the runner's part by hand."""

    def __init__(self):
        super().__init__()
        self.resume(record(**checked(MINE)))
        self.check, self.due_at = SharedCheck(ONE, "ttl", TTL), TTL

    def hears(self, peer, at, status="passing", *, since=-20, is_valid=True, ttl=TTL):
        """Deliver the record of a peer that has registered at this time, with its result."""
        heard = TtlResult("ttl", status, ms(since), "", is_valid, ttl * 1000)
        self.put(peer, record(**checked(at), heard_by=peer, heard=[heard]))

    def get_report(self, status="passing"):
        self.due_at = self.now + TTL
        self.registry.ttl_exchange.note(self.check, status, "", self.now, is_report=True)
        return self.exchange()

    def exchange(self):
        """Return when the check expires at all peers."""
        return self.registry.exchange_results(self.check, self.due_at, self.now)[1]

    def result(self):
        (result,) = self.mine().heard_at("me")
        return result


@pytest.fixture
def peer():
    return Exchange()


# Results


def test_a_report_that_agrees_changes_nothing_for_watchers(peer):
    peer.hears("a", EARLIER)
    before = peer.shown()
    peer.get_report()
    assert (peer.result().since_ms, peer.shown()) == (ms(-20), before)


def test_a_report_follows_a_result_from_a_clock_that_is_ahead(peer):
    peer.hears("a", LATER, since=3)
    peer.get_report("critical")
    assert peer.shown().status == "DOWN"


def test_the_owner_writes_the_merged_status_for_older_readers(peer):
    peer.hears("a", EARLIER)
    peer.get_report()
    peer.hears("a", EARLIER, "critical", since=1)
    assert peer.mine().status == "DOWN"


def test_a_result_from_a_disk_without_shared_results_is_valid(peer):
    peer.put("a", record(**checked(EARLIER)))
    assert (peer.exchange(), peer.result().is_valid) == (TTL, True)


def test_a_later_result_elsewhere_ends_the_ttl_here(peer):
    peer.hears("a", EARLIER)
    peer.get_report()
    peer.hears("a", EARLIER, since=1, ttl=2)
    assert peer.exchange() == inf
    peer.run(3)
    peer.hears("a", EARLIER, since=1, is_valid=False, ttl=2)
    assert peer.exchange() == 3 < peer.due_at


def test_the_result_of_a_vanished_record_lasts_for_one_ttl(peer):
    peer.hears("a", EARLIER)
    peer.get_report()
    peer.run(5)
    peer.withdraw("a", record(**checked(EARLIER)))
    assert peer.exchange() == 5 + TTL


def test_a_record_that_a_removal_has_ended_shares_nothing(peer):
    peer.hears("a", EARLIER)
    assert peer.registry.ttl_exchange.is_shared(ONE)
    peer.put("b", removal(EARLIER + 1, "a"))
    assert not peer.registry.ttl_exchange.is_shared(ONE)


def test_a_check_that_has_ended_here_leaves_no_result(peer):
    peer.hears("a", EARLIER)
    peer.get_report()
    peer.registry.keep_results(*ONE, set(), peer.now)
    assert peer.mine().heard_at("me") == ()


def test_a_repeated_registration_keeps_the_result(peer):
    peer.hears("a", EARLIER, "critical", is_valid=False)
    peer.get_report()
    before = peer.result()
    peer.run(1)
    peer.registry.keep_results(*ONE, set(), peer.now)  # as the new record replaces it
    peer.registry.ttl_exchange.note(peer.check, "passing", "", peer.now, is_report=False)
    peer.exchange()
    assert peer.result() == before


def test_an_absent_peer_with_a_valid_result_may_still_get_reports(peer):
    peer.hears("a", EARLIER)
    assert not peer.registry.check_ownership.may_go_on_elsewhere(ONE, peer.now)
    peer.handle(MemberFailed(peer.core.add("a", Status.DEAD, epoch=BORN), "me", definite=False))
    assert peer.registry.check_ownership.may_go_on_elsewhere(ONE, peer.now)


# The owner follows the client


@pytest.mark.parametrize(("is_valid", "owner"), [(True, "a"), (False, "me")])
def test_a_report_moves_the_instance_once_the_ttl_has_ended_at_the_owner(peer, is_valid, owner):
    peer.hears("a", LATER, is_valid=is_valid)
    peer.get_report()
    assert peer.shown().owner == owner
    assert peer.registry.ttl_exchange.is_reported_here(ONE)


def test_the_move_waits_three_ttls_while_a_third_peer_gets_reports(peer):
    peer.hears("a", LATER, is_valid=False)
    peer.hears("b", EARLIER)
    owners = []
    for _ in range(4):
        peer.get_report()
        owners.append(peer.shown().owner)
        peer.run(TTL)
    assert owners == ["a", "a", "a", "me"]


def test_a_report_takes_the_instance_from_an_owner_whose_check_has_no_ttl(peer):
    peer.hears("b", EARLIER)
    peer.put("a", record(**checked(LATER)))
    peer.get_report()
    assert peer.shown().owner == "me"


def test_a_report_leaves_the_instance_with_an_owner_that_only_the_disk_knows(peer):
    peer.core.members["a"].tail = member_from_disk("a").tail
    peer.put("a", record(**checked(LATER)))
    peer.get_report()
    assert peer.shown().owner == "a"
