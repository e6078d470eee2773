"""The lasting mark `loss` at real peers whose hosts are cut off, reboot, and are replaced."""

import pytest
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import eventually, everywhere, throughout

pytestmark = [*needs_namespaces(), pytest.mark.long, outside_ci]


def start_mesh(hosts):
    peers = [host.peer(f"p{n}", "--join", hosts[0].seed) for n, host in enumerate(hosts)]
    # A member that a peer has never heard is dropped in a cut, unless it has an instance.
    for peer in peers:
        peer.register("web", peer.name)
    names = {peer.name for peer in peers}
    everywhere(peers, lambda peer: peer.is_calm(len(peers)) and peer.lookup("web") == names, 60)
    return peers


def all_report_loss(peers):
    """Fail if a peer is unmarked; `isolated` replaces `loss` while most of its probes fail."""
    marks = [{"loss", "isolated"}.intersection(peer.reasons()) for peer in peers]
    assert all(marks), marks
    return all("loss" in codes for codes in marks)


def assert_stay_marked(peers, alive):
    """The mark of failing probes ends five seconds after the last death."""
    everywhere(peers, lambda peer: len(peer.members("alive", "suspect")) == alive, 90)
    eventually(lambda: all_report_loss(peers), 60)
    throughout(lambda: all("loss" in peer.reasons() for peer in peers), 15)


def test_both_halves_stay_marked_while_a_host_reboots(lab):
    a, b, c, d = hosts = lab.hosts(4)
    peers = start_mesh(hosts)
    lab.cut([a, b], [c, d])
    assert_stay_marked(peers, 2)
    power_cut = [lab.drop(a, b), lab.drop(b, a)]
    peers[1].kill()
    everywhere(peers[:1], lambda peer: len(peer.members("dead")) == 3, 90)
    for fault in power_cut:
        fault.end()
    peers[1] = b.peer("p1", "--join", a.seed)
    assert_stay_marked(peers, 2)
    lab.heal()
    everywhere(peers, lambda peer: peer.is_calm(4), 90)


def test_the_mark_ends_when_the_last_lost_host_is_replaced(lab):
    hosts = lab.hosts(8)
    peers = start_mesh(hosts[:5])
    lab.cut(hosts[2:5], hosts[:2] + hosts[5:])
    while len(peers) > 2:
        peers.pop().kill()
    for number, host in enumerate(hosts[5:], 5):
        assert_stay_marked(peers, len(peers))
        peers.append(host.peer(f"p{number}", "--join", hosts[0].seed))
    everywhere(peers, lambda peer: len(peer.members("alive")) == 5, 30)
    # Self-preservation still lists the instances of the lost hosts.
    everywhere(peers, lambda peer: {*peer.reasons()} <= {"unverified"}, 30)
