"""Divides long work into slices, between which the event loop goes on."""

from collections.abc import Iterable
from time import perf_counter

import trio

from gossamer.peers.system.http import FairScheduler, encode_json

# In seconds.
_SLICE = 0.005
# Items of a list that are encoded at once; few instances have more than 8 KiB.
_ITEMS = 200
_NESTED = frozenset({dict, list})

# Shared by all long work of a loop: a hundred requests must not take a slice each in one pass.
_turns = trio.lowlevel.RunVar[FairScheduler | None]("gossamer_nacos_turns")


async def take_turn() -> None:
    """Return when this task may work for a slice."""
    if (turns := _turns.get(None)) is None:
        _turns.set(turns := FairScheduler())
    await turns.take_turn()


def is_long(document: object) -> bool:
    """Whether a document has a list that is too long to encode at once."""
    if isinstance(document, dict):
        return any(map(is_long, [each for each in document.values() if type(each) in _NESTED]))
    return isinstance(document, list) and len(document) > _ITEMS


class Pacer:
    """The slices of one piece of work; short work never waits."""

    def __init__(self) -> None:
        self._until = perf_counter() + _SLICE

    async def step(self) -> None:
        """Let other tasks run if the present slice is used up."""
        if perf_counter() > self._until:
            await take_turn()
            self._until = perf_counter() + _SLICE

    async def encode(self, document: object) -> bytes:
        """As `encode_json`."""
        if not is_long(document):
            return encode_json(document)
        if isinstance(document, dict):
            members = [(encode_json(key), await self.encode(it)) for key, it in document.items()]
            return b"{%b}" % b",".join(map(b":".join, members))
        assert isinstance(document, list), "nothing else is long"
        parts = []
        for first in range(0, len(document), _ITEMS):
            parts.append(encode_json(document[first : first + _ITEMS])[1:-1])
            await self.step()
        return b"[%b]" % b",".join(parts)

    async def run(self, steps: Iterable[object]) -> None:
        """Do all steps of a generator."""
        for _ in steps:
            await self.step()
