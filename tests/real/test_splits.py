"""Real peers with disks: a mistaken join, the command that undoes it, and restarts."""

import json
from pathlib import Path

import pytest
from real.command_line import gossamer
from real.needed import outside_ci
from real.ports import free_address
from real.processes import GOSSAMER, RunningPeer, eventually, peers_in, throughout
from releases.versions import earlier_version

pytestmark = [pytest.mark.processes, pytest.mark.long]

_LIMIT = 90.0


class _Place:
    """One peer with its disk, across restarts."""

    def __init__(
        self, directory: Path, name: str, *seeds: str, program: list[str] = GOSSAMER
    ) -> None:
        self._program = program
        self._directory = directory
        self._name = name
        self._seeds = [flag for seed in seeds for flag in ("--join", seed)]
        self._bind = free_address()
        self.peer = self._run()

    def restart(self, *, by_force: bool) -> None:
        """End the process, and restart it with the same settings."""
        if not by_force:
            gossamer("leave", http=self.peer.http)
            self.peer.wait()
        self.peer.kill()
        self.peer = self._run()

    def _run(self) -> RunningPeer:
        flags = ("--bind", self._bind, "--http", "127.0.0.1:0", *self._seeds)
        disk = str(self._directory / self._name)
        flags = (*flags, "--data-dir", disk)
        return RunningPeer(self._directory, self._name, *flags, program=self._program)


def _is_mesh(*places: _Place) -> bool:
    """Whether these peers list exactly one another as alive."""
    names = {place.peer.name for place in places}
    return all(set(place.peer.members("alive")) == names for place in places)


@outside_ci
def test_a_join_by_mistake_is_undone_for_good(tmp_path: Path) -> None:
    """The meshes stay separate when all peers restart with their own seeds, even by force."""
    first = _Place(tmp_path, "prod-1")
    second = _Place(tmp_path, "prod-2", first.peer.gossip)
    third = _Place(tmp_path, "staging-1")
    fourth = _Place(tmp_path, "staging-2", third.peer.gossip)
    places = [first, second, third, fourth]
    try:
        eventually(lambda: _is_mesh(first, second) and _is_mesh(third, fourth), _LIMIT)
        gossamer("join", first.peer.gossip, http=fourth.peer.http)
        eventually(lambda: _is_mesh(*places), _LIMIT)

        said = gossamer("part", "staging-1", "staging-2", "--json", http=first.peer.http)
        assert said.code == 0
        assert [each["parted"] for each in json.loads(said.out)["members"]] == [True, True]
        eventually(lambda: _is_mesh(first, second) and _is_mesh(third, fourth), _LIMIT)

        for number, place in enumerate((third, first, fourth, second)):
            place.restart(by_force=number % 2 == 0)
        eventually(lambda: _is_mesh(first, second) and _is_mesh(third, fourth), _LIMIT)
        meshes = [place.peer.info()["mesh"] for place in places]
        assert (meshes[0], meshes[2]) == (meshes[1], meshes[3])
        assert meshes[0] != meshes[2]
    finally:
        for place in places:
            place.peer.kill()


def test_peers_of_the_last_release_are_parted_too(tmp_path: Path) -> None:
    """One still has the mistaken seed, without effect."""
    earlier = earlier_version(tmp_path / "version")
    first = _Place(tmp_path, "prod-1")
    second = _Place(tmp_path, "prod-2", first.peer.gossip, program=earlier)
    third = _Place(tmp_path, "staging-1")
    fourth = _Place(tmp_path, "staging-2", third.peer.gossip, program=earlier)
    places = [first, second, third, fourth]
    try:
        eventually(lambda: _is_mesh(first, second) and _is_mesh(third, fourth), _LIMIT)
        second.peer.ask("POST", "/v1/join", {"addresses": [third.peer.gossip]})
        eventually(lambda: _is_mesh(*places), _LIMIT)

        assert gossamer("part", "staging-1", "staging-2", http=first.peer.http).code == 0
        eventually(lambda: _is_mesh(first, second) and _is_mesh(third, fourth), _LIMIT)
        second.restart(by_force=True)
        eventually(lambda: _is_mesh(first, second), _LIMIT)
        throughout(lambda: _is_mesh(first, second) and _is_mesh(third, fourth), 5)
    finally:
        for place in places:
            place.peer.kill()


def test_a_member_that_cannot_be_parted_is_named(tmp_path: Path) -> None:
    """The exit code is 1, and the error names the member and the reason."""
    with peers_in(tmp_path) as peers:
        first, second, third = peers.mesh(3)
        third.kill()
        refused = gossamer("part", second.name, third.name, http=first.http)
        assert refused.code == 1
        assert f"1 member with a mesh of their own: {second.name}" in refused.out
        assert f"{third.name} does not respond" in refused.err
        unknown = gossamer("part", "nobody", http=first.http)
        assert (unknown.code, "no member 'nobody'" in unknown.err) == (1, True)
        everybody = gossamer("part", first.name, http=second.http)
        assert everybody.code != 0
