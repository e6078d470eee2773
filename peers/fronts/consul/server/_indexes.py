"""The indexes of blocking queries, which a client may use at any peer.

Peers share no log, so an index cannot be a position in one. It is a time, so that it grows, also
over restarts; its low bits identify the answer. All indexes are below 2**53, as JavaScript needs.

- The index of a key follows from the stamp of its write alone, and is the same at all peers.
- The index of a list ends with a digest of its content. A request waits as long as this peer's
  answer has the digest of the request's index, whichever peer made that index.
- The digest leaves out what peers see differently, such as the output of a check. An answer with
  such parts never repeats the index of another peer, since it may have changed.
- Two peers may disagree for long, as in a partition, and an index may be from another mesh. A
  request with an unknown index that is ahead, or that comes again, is therefore delayed for a
  second, unless the answer changes. So no client's loop spins.
- Lua prints a number with 14 digits. Such an index stands for the one that this peer issued near
  it, or else for the one with the answer's digest. So a Lua watch that moves to another peer during
  a change misses that change once in 10,000 times.

Many clients read the indexes in a body into 32 bits, which cannot hold both order and identity:

- Services, nodes and checks show seconds, so changes within a second share an index.
- Keys need identity for `cas`, so their small index is a digest, and has no order. A peer shows it
  only with `consul_small_indexes`, but every peer accepts it.
"""

from collections.abc import Awaitable, Callable
from hashlib import blake2b
from typing import NamedTuple, Protocol

import trio

from gossamer.peers.model.api import BoundedMap

# The time in an index starts again at 0 every 17 years, next in 2039; clients then read once more.
_LIMIT = 1 << 53
_PER_MS = 1 << 14
# The digest of a list takes the place of 64 ms.
_DIGESTS = 1 << 20
# A higher index than that of a minute from now is of no peer.
_AHEAD = 60_000 * _PER_MS
_REMEMBERED = 8192
# In seconds.
_DELAY = 1.0
# The start of 2020 in Unix seconds; 31 bits of seconds since then last until 2088.
_EPOCH = 1_577_836_800

MAX_SMALL_INDEX = (1 << 31) - 1
MAX_ROUNDING = 50
"""The largest error of an index that was rounded to 14 digits."""
UNWRITTEN = 1
"""The index of a key of which no write is known."""


def modify_index(stamp: str) -> int:
    """Return the `ModifyIndex` of the write with a stamp.

    Of two writes that two peers make in one millisecond, one pair in 256 has the same.
    """
    ms, counter, digest = int(stamp[:12], 16), int(stamp[12:16], 16), int(stamp[16:18], 16)
    return (ms * _PER_MS + (counter << 8) + digest) % _LIMIT


def small_index(stamp: str) -> int:
    """Return the `ModifyIndex` in 31 bits of the write with a stamp."""
    return UNWRITTEN + 1 + int.from_bytes(_digest(stamp)) % (MAX_SMALL_INDEX - UNWRITTEN)


def index_at(time: float | None) -> int:
    """Return the index in 31 bits of a change at a Unix time."""
    return min(max(int(time or 0.0) - _EPOCH, 1), MAX_SMALL_INDEX)


def stamp_of(index: int, time: float) -> int:
    """Return the first 64 bits of the stamp of a recent write with a `ModifyIndex`, or else 0."""
    if index <= MAX_SMALL_INDEX:
        return 0
    latest = int(time * 1000) * _PER_MS + _AHEAD
    ms, rest = divmod(latest - (latest - index) % _LIMIT, _PER_MS)
    return max(ms << 16 | rest >> 8, 1)


class RoundedIndex(int):
    """An index of which a client has sent only 14 digits."""


class Version(NamedTuple):
    """The state of an answer."""

    number: int
    """Its index for clients."""
    content: int = 0
    """A digest of a whole list; 0 for a key, whose index says all."""
    is_shared: bool = True
    """Whether the answer is the same at each peer whose index has the same digest."""
    small: int | None = None
    """The small index of a key, with which a client may wait too."""


class Versioned(Protocol):
    """An answer to a blocking query."""

    @property
    def version(self) -> Version:
        """Its state."""


class Indexes:
    """Makes the indexes of lists, and decides for how long a request waits."""

    def __init__(self, time: Callable[[], float]) -> None:
        """`time` returns the mesh's time in Unix seconds."""
        self._time = time
        # The latest version of each list, by a digest of its question.
        self._latest = BoundedMap[bytes, Version](_REMEMBERED)
        # The content of each index that this peer has given to clients.
        self._issued = BoundedMap[int, int](_REMEMBERED)
        self._unknown = BoundedMap[int, None](_REMEMBERED)

    def of_list(self, question: object, shared: int, local: int | None = None) -> Version:
        """Return the version of a list.

        `shared` is a checksum of what all peers show alike; `local` is one of the whole list, if
        it has other parts.
        """
        name = _digest(repr(question))
        digest = int.from_bytes(_digest(f"{name.hex()} {shared}"))
        content = digest ^ (local or 0)
        last = self._latest.get(name)
        if last is None or last.content != content:
            index = _above(0 if last is None else last.number, self._now(), digest)
            last = Version(index, content, local is None)
        self._latest.keep(name, last)
        return last

    def at_once(self, version: Version, given: int | None) -> int | None:
        """Return the index for a request that need not wait; None if it must."""
        given = self._exact(version, given)
        if given is not None and (self._is_same(version, given) or self._is_early(version, given)):
            return None
        return self._issue(version, given)

    async def wait[Found: Versioned](
        self,
        read: Callable[[], Awaitable[Found]],
        changed: Callable[[Found], Awaitable[object]],
        given: int | None,
        seconds: float,
    ) -> tuple[Found, int]:
        """Return an answer and its index, as soon as it is not the one of the given index.

        `changed` returns when an answer may be out of date.
        """
        result = await read()
        given = self._exact(result.version, given)
        if (index := self.at_once(result.version, given)) is not None:
            return result, index
        assert given is not None
        began = trio.current_time()
        while True:
            before = result.version
            most = seconds if self._is_same(before, given) else min(seconds, _DELAY)
            with trio.move_on_at(began + most) as waiting:
                await changed(result)
                result = await read()
            after = result.version
            if waiting.cancelled_caught:
                return result, self._issue(after, given)
            # This peer may only have caught up with the one that the client asked before.
            has_caught_up = self._is_same(after, given) and not self._is_same(before, given)
            if _identity(after) != _identity(before) and not has_caught_up:
                return result, self._issue(after, given)

    def _exact(self, version: Version, given: int | None) -> int | None:
        """Return the index that a client most likely had before it rounded it."""
        if not isinstance(given, RoundedIndex):
            return given
        near = range(given - MAX_ROUNDING, given + MAX_ROUNDING + 1)
        issued_for_lists = [index for index in near if self._issued.get(index)]
        candidates = issued_for_lists or near
        same = (index for index in candidates if self._is_same(version, index))
        return next(same, issued_for_lists[0] if issued_for_lists else int(given))

    def _is_same(self, version: Version, given: int) -> bool:
        if not version.content:
            return given in (version.number, version.small)
        if given in self._issued:
            return self._issued[given] == version.content
        return given % _DIGESTS == version.number % _DIGESTS

    def _is_early(self, version: Version, given: int) -> bool:
        """Whether a request with the index of another answer is to be delayed."""
        if given in self._issued or given == UNWRITTEN:
            return False
        if given in self._unknown:
            return True
        return version.number // _DIGESTS < given // _DIGESTS and given < self._now() + _AHEAD

    def _issue(self, version: Version, given: int | None) -> int:
        index = version.number
        if given is not None:
            is_same, is_own = self._is_same(version, given), given in self._issued
            if is_same and version.content and (is_own or version.is_shared):
                index = given
            elif version.content and index <= given < self._now() + _AHEAD:
                index = _above(given, 0, index)  # some clients discard a lower one
            if not (is_same or is_own):
                self._unknown.keep(given, None)
        self._issued.keep(index, version.content)
        return index

    def _now(self) -> int:
        return int(self._time() * 1000) * _PER_MS % _LIMIT


def _identity(version: Version) -> int:
    return version.content or version.number


def _above(last: int, now: int, digest: int) -> int:
    """Return the index with a digest that is above the last one, and not before now."""
    step = max(last // _DIGESTS + 1, now // _DIGESTS)
    return (step * _DIGESTS + digest % _DIGESTS) % _LIMIT


def _digest(text: str) -> bytes:
    return blake2b(text.encode("utf-8", "replace"), digest_size=8).digest()
