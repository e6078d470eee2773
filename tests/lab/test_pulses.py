"""Pulses between real kernels tell a silent host from a stopped process."""

import signal

import pytest
from real.namespaces import needs_namespaces
from real.processes import eventually, everywhere, throughout
from releases.versions import earlier_version

pytestmark = [*needs_namespaces(), pytest.mark.long]

LIMIT = 60


def total(peers, statistic):
    return sum(peer.info()["counters"][statistic] for peer in peers)


def test_a_silent_host_is_reported_and_a_stopped_process_is_not(lab, tmp_path):
    """The victim runs the last release, which has to accept pulses."""
    first, second, third = hosts = lab.hosts(3)
    watchers = [first.peer("one"), second.peer("two", "--join", first.seed)]
    victim = third.peer("old", "--join", first.seed, program=earlier_version(tmp_path))
    peers = [*watchers, victim]
    eventually(lambda: total(peers, "lifelines") == 2 * len(peers), LIMIT)

    victim.signal(signal.SIGSTOP)
    throughout(lambda: total(watchers, "silences_reported") == 0, 1.5)
    victim.signal(signal.SIGCONT)
    everywhere(peers, lambda peer: len(peer.members("alive")) == len(peers), LIMIT)
    assert total(peers, "lifelines_broken") == total(peers, "refused_malformed") == 0

    lab.cut(hosts[:2], [third])
    eventually(lambda: total(watchers, "silences_reported") == 1, LIMIT)
