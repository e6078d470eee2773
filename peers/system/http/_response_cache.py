"""Caches answers that take long to build: each is built once, in slices, for equal requests."""

from collections import OrderedDict
from collections.abc import Callable, Generator, Hashable
from typing import Protocol

import trio

from gossamer.gossip import BoundedMap

# The room for answers that were asked for only once.
ONCE_BYTES = 2 * 1024 * 1024
# The objects of a question and of its answer, without their texts.
ENTRY_BYTES = 1024


class Cacheable(Protocol):
    """An answer that can be cached."""

    @property
    def size(self) -> int:
        """The bytes that it takes."""
        ...


type Making[Answer: Cacheable] = Generator[None, None, Answer]
"""It yields after each slice, and returns the answer."""


class ResponseCache[CacheKey: Hashable, Answer: Cacheable]:
    """A cache of answers by question.

    It is bounded in bytes, which include the questions, and drops the least recently used answer
    first. A limit in number would leave nothing to a gateway that reads more services in turn.
    The newest always stays: while it is sent, it needs its memory anyway.
    Answers to new questions share `ONCE_BYTES` until they are asked for again, so that a client
    with ever new names or filters leaves little behind.
    """

    def __init__(self, *, size: int = 64 * 1024 * 1024) -> None:
        self._most_bytes = size
        self._bytes = 0
        self._kept: OrderedDict[CacheKey, Answer] = OrderedDict()
        self._sizes: dict[CacheKey, int] = {}
        # The sizes of the answers that were asked for only once, and the hashes of dropped ones.
        self._once: OrderedDict[CacheKey, int] = OrderedDict()
        self._once_bytes = 0
        self._dropped = BoundedMap[int, None](size // ENTRY_BYTES)
        # Answers that are being built; each event is set at the end.
        self._under_way: dict[CacheKey, trio.Event] = {}

    def last(self, question: CacheKey) -> Answer | None:
        """Return the cached answer, however old it is."""
        return self._kept.get(question)

    def find(self, question: CacheKey, is_new: Callable[[Answer], bool]) -> Answer | None:
        """Return the cached answer, if it is new enough."""
        kept = self._kept.get(question)
        if kept is None or not is_new(kept):
            return None
        self._kept.move_to_end(question)
        if self._once:
            self._once_bytes -= self._once.pop(question, 0)
        return kept

    def make_at_once(self, question: CacheKey, making: Making[Answer]) -> Answer | None:
        """Return an answer that takes a single slice; None if it takes longer."""
        if question in self._under_way:
            return None
        try:
            next(making)
        except StopIteration as done:
            answer: Answer = done.value
            self.keep(question, answer)
            return answer
        making.close()
        return None

    async def wait(
        self,
        question: CacheKey,
        is_new: Callable[[Answer], bool],
        make: Callable[[], Making[Answer]],
    ) -> Answer:
        """Return an answer that is new enough; other tasks run while it is built."""
        while (kept := self.find(question, is_new)) is None:
            if question in self._under_way:
                await self._under_way[question].wait()
                continue
            ended = self._under_way[question] = trio.Event()
            try:
                self.keep(question, made := await _finish(make()))
            finally:
                del self._under_way[question]
                ended.set()
            if is_new(made):
                return made
        return kept

    def keep(self, question: CacheKey, answer: Answer) -> None:
        """Cache an answer, in place of an earlier one."""
        size = ENTRY_BYTES + len(repr(question)) + answer.size
        if question in self._kept:
            self.drop(question)
        elif hash(question) not in self._dropped:
            self._once[question] = size
            self._once_bytes += size
        self._kept[question], self._sizes[question] = answer, size
        self._bytes += size
        while len(self._kept) > 1 and self._bytes > self._most_bytes:
            self.drop(next(iter(self._kept)))
        while question in self._once and self._once_bytes > ONCE_BYTES:
            if (oldest := next(iter(self._once))) == question:
                break
            self.drop(oldest)
            self._dropped.keep(hash(oldest), None)

    def drop(self, question: CacheKey) -> None:
        """Drop an answer, if it is cached."""
        if self._kept.pop(question, None) is not None:
            self._bytes -= self._sizes.pop(question)
            self._once_bytes -= self._once.pop(question, 0)


async def _finish[Answer: Cacheable](making: Making[Answer]) -> Answer:
    while True:
        try:
            next(making)
        except StopIteration as done:
            answer: Answer = done.value
            return answer
        await trio.lowlevel.checkpoint()
