"""Keeps the body of a declined response for the caller, while the request tries other instances.

It is read ahead, which frees its connection: calls that held one while they wait for the next
could block each other. The caller later reads the same bytes, and gets the same error.
"""

import io
from collections.abc import AsyncIterator, Iterator
from typing import Any

# In bytes. The rest of a larger body stays in its connection, until the response is dropped.
_MAX_READ_AHEAD = 1 << 20


class _KeptBody:
    def __init__(self, source: Any, errors: type[Exception]) -> None:
        """`errors` is the library's class for a body that breaks."""
        self._source = source
        self._errors = errors
        self._start = bytearray()
        self._error: Exception | None = None


class KeptBody(_KeptBody):
    """The body for a blocking client."""

    def read_ahead(self, parts: Iterator[bytes]) -> None:
        """Read the parts of the source, up to the limit."""
        self._rest = parts
        try:
            for part in parts:
                self._start += part
                if len(self._start) > _MAX_READ_AHEAD:
                    return
        except self._errors as error:
            self._error = error
        self.close()

    def __iter__(self) -> Iterator[bytes]:
        """Yield the whole body."""
        yield bytes(self._start)
        if self._error is not None:
            raise self._error
        yield from self._rest

    def close(self) -> None:
        """Free the connection."""
        source, self._source = self._source, None
        if source is not None:
            source.close()


class AsyncKeptBody(_KeptBody):
    """The body for an async client."""

    async def read_ahead(self, parts: AsyncIterator[bytes]) -> None:
        """Read the parts of the source, up to the limit."""
        self._rest = parts
        try:
            async for part in parts:
                self._start += part
                if len(self._start) > _MAX_READ_AHEAD:
                    return
        except self._errors as error:
            self._error = error
        await self.aclose()

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield the whole body."""
        yield bytes(self._start)
        if self._error is not None:
            raise self._error
        async for part in self._rest:
            yield part

    async def aclose(self) -> None:
        """Free the connection."""
        source, self._source = self._source, None
        if source is not None:
            await source.aclose()


class BodyFile(io.RawIOBase):
    """A `KeptBody` as a file, for urllib3."""

    def __init__(self, body: KeptBody) -> None:
        self._body = body
        self._parts = filter(None, body)
        self._part = io.BytesIO()

    def readable(self) -> bool:
        """Return True."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Read from the current part, or else from the next."""
        if count := self._part.readinto(buffer):
            return count
        self._part = io.BytesIO(next(self._parts, b""))
        return self._part.readinto(buffer)

    def close(self) -> None:
        """Free the connection."""
        self._body.close()
        super().close()
