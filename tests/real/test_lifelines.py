"""Lifelines of real processes: kills, forks, and few descriptors."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

import pytest
from real.processes import eventually, peers_in, throughout

pytestmark = [pytest.mark.processes, pytest.mark.long]

LIMIT = 60

# For each line of its input it forks a child, and prints the child's id.
# Python's hooks close the peer's sockets in the child; a fork of the C library runs no hooks.
FORKS = """
import ctypes, os, sys
from gossamer import PeerConfig, start_peer

peer = start_peer(PeerConfig(name="parent", bind="127.0.0.1:0", http=None, join=[sys.argv[1]]))
libc = ctypes.PyDLL(None)
for line in sys.stdin:
    child = os.fork() if line.strip() == "closes" else libc.fork()
    if not child:
        libc.sleep(600)
        libc._exit(0)
    print(child, flush=True)
"""


def count(peer, statistic):
    return peer.info()["counters"][statistic]


@contextmanager
def forking_program(seed):
    with subprocess.Popen(
        [sys.executable, "-W", "ignore::DeprecationWarning", "-c", FORKS, seed.gossip],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True,
    ) as program:  # fmt: skip
        try:
            yield program
        finally:
            with suppress(ProcessLookupError):
                os.killpg(program.pid, signal.SIGKILL)


def fork(program, child_kind):
    print(child_kind, file=program.stdin, flush=True)
    return int(program.stdout.readline())


@pytest.mark.parametrize("child_kind", ["closes", "inherits"])
def test_a_forked_child_neither_ends_a_lifeline_nor_hides_a_kill(tmp_path, child_kind):
    with peers_in(tmp_path) as peers:
        watcher = peers.start("watcher")
        with forking_program(watcher) as program:
            eventually(lambda: count(watcher, "lifelines") == 2, LIMIT)
            os.kill(fork(program, child_kind), signal.SIGKILL)
            fork(program, child_kind)
            throughout(lambda: count(watcher, "lifelines_broken") == 0, 1.5)

            program.kill()
            eventually(lambda: "parent" in watcher.members("dead"), LIMIT)
            # A child that keeps the streams also keeps the port, so the parent is merely silent.
            is_closed = child_kind == "closes"
            assert count(watcher, "lifelines_broken") == 2 * is_closed
            assert count(watcher, "suspicions_begun") == (not is_closed)


def test_a_graceful_stop_is_no_death(tmp_path):
    with peers_in(tmp_path) as peers:
        watcher, leaver = peers.mesh(2)
        eventually(lambda: count(watcher, "lifelines") == 2, LIMIT)
        leaver.signal(signal.SIGTERM)
        assert leaver.wait() == 0
        eventually(lambda: count(watcher, "lifelines") == 0, LIMIT)
        assert leaver.name in watcher.members("left")
        assert count(watcher, "probes_definite") == 0


def test_a_member_without_lifelines_holds_none_and_does_not_complain(tmp_path):
    few_descriptors = ["sh", "-c", 'ulimit -n 80; exec "$@"', "sh"]
    with peers_in(tmp_path) as peers:
        new = peers.start("new")
        other = peers.start("other", "--join", new.gossip, prefix=few_descriptors)
        eventually(lambda: count(new, "exchanges_lifeline") >= 3, LIMIT)
        assert count(new, "lifelines") == count(new, "lifelines_broken") == 0
        assert count(other, "streams_silent") == count(other, "unknown") == 0
        assert count(other, "refused_malformed") == 0

        other.kill()
        eventually(lambda: "other" in new.members("dead"), LIMIT)
