"""Reports data that a peer set aside although nobody meant it to change its mesh.

That happens to a restored directory, or to one whose seeds are unchanged, if the other peers have
started empty and founded a new mesh. The data has a marker file until the mesh has its keys and
permanent instances, or an operator deletes it.
"""

import shlex
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import trio

from gossamer.peers.model import FailingComponent

from ._opening import UNMERGED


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

    @property
    def trouble(self) -> FailingComponent | None:
        """As `ReportsProblems.trouble`."""
        if places := self.places:
            reason = (
                "this peer joined a mesh of another id, and set its data aside: run 'gossamer"
                f" snapshot restore {shlex.quote(str(places[0]))} --merge', or delete that"
                " directory to discard it"
            )
        elif self._is_expected():
            reason = "this peer joined a mesh of another id, and is setting its data aside"
        else:
            return None
        return FailingComponent("restore", True, len(places) or 1, self._since, reason)
