"""Reports data that an operator expects in the mesh, but that the peer did not bring in.

- A restored directory, or one whose seeds are unchanged, is set aside if the other peers have
  started empty and founded a new mesh.
- An old snapshot adds nothing to a mesh that has run on, since that may have deleted it.

The data has a marker file until the mesh has its keys and permanent instances, or an operator
deletes it.
"""

import shlex
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import trio

from gossamer.gossip import compose, the_command
from gossamer.peers.model import FailingComponent

from ._opening import OLD_SNAPSHOT, UNMERGED


class UnmergedData:
    """The directories with such data in one data directory."""

    def __init__(self, directory: Path, since: float, is_expected: Callable[[], bool]) -> None:
        """`is_expected` returns whether the peer has yet to move such data."""
        self._directory, self._since = directory.resolve(), since
        self._is_expected = is_expected
        self.places: tuple[Path, ...] = ()
        self._found = trio.Event()
        self.search()

    def search(self) -> None:
        """Find the marked directories."""
        self.places = tuple(sorted(path.parent for path in self._directory.glob(f"*/{UNMERGED}")))
        if self.places:
            self._found.set()

    async def wait(self) -> None:
        """Return when there are `places`."""
        while not self.places:
            self._found = trio.Event()
            await self._found.wait()

    def resolve(self, place: Path) -> None:
        """Stop reporting a directory."""
        self.places = tuple(path for path in self.places if path != place)
        with suppress(OSError):  # the next start compares it again
            (place / UNMERGED).unlink()
        if place.name == OLD_SNAPSHOT:
            shutil.rmtree(place, ignore_errors=True)  # only a copy

    @property
    def trouble(self) -> FailingComponent | None:
        """As `ReportsProblems.trouble`."""
        if places := self.places:
            reason = _describe(places[0])
        elif self._is_expected():
            reason = "this peer joined a mesh of another id, and is setting its data aside"
        else:
            return None
        return FailingComponent("restore", True, len(places) or 1, self._since, reason)


def _describe(place: Path) -> str:
    command = compose(the_command("snapshot restore"), f" {shlex.quote(str(place))} --merge")
    if place.name == OLD_SNAPSHOT:
        advice = compose(
            "this peer was restored from an old snapshot, and leaves out what the mesh may have"
            " deleted since: run '",
            command,
            "' to list that, and add --force to restore it",
        )
    else:
        advice = compose(
            "this peer joined a mesh of another id, and set its data aside: run '", command, "'"
        )
    return compose(advice, ", or delete that directory to discard it")
