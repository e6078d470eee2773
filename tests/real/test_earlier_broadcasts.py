"""Broadcasts between this version and 0.11.0, the first one that has them."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from real.processes import GOSSAMER, RunningPeer, eventually
from releases.versions import earlier_version

from gossamer.client import Client, attach

pytestmark = [pytest.mark.processes, pytest.mark.long]

_FIRST = "bbb5ad57dab4bf83a58baac648b2101041bacdb5"


@pytest.fixture(scope="module")
def mesh(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[RunningPeer]]:
    """A peer of 0.11.0, and one of this version."""
    directory = tmp_path_factory.mktemp("mesh")
    programs = {"earlier": earlier_version(directory / "version", _FIRST), "today": GOSSAMER}
    peers: list[RunningPeer] = []
    with ExitStack() as stack:
        for name, program in programs.items():
            flags = ["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]
            flags += ["--join", peers[0].gossip] if peers else []
            peers.append(RunningPeer(directory, name, *flags, program=program))
            stack.callback(peers[-1].kill)
        eventually(lambda: all(len(each.members("alive")) == 2 for each in peers), 60)
        yield peers


@pytest.mark.parametrize("connect", [Client, attach])
def test_a_program_receives_at_a_peer_that_is_not_upgraded_yet(mesh, connect) -> None:
    earlier, today = mesh
    with connect(earlier.http) as program, program.broadcasts("flush") as watch:
        with Client(today.http) as sender:
            sent = sender.broadcast("flush", "all")
        assert next(watch).id == sent.id
