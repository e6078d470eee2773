"""Results of an attached program that work with and without `await`.

An embedded peer awaits `kv.put(cas=...)`, `join` and `part`, and an attached program returns their
results at once. These results serve code of both styles.
"""

from collections.abc import Generator
from dataclasses import fields
from typing import Any

from gossamer.peers.model import KeyValue


class AwaitableTuple[Item](tuple[Item, ...]):
    """A tuple; awaiting it gives a plain one."""

    __slots__ = ()

    def __await__(self) -> Generator[Any, None, tuple[Item, ...]]:
        yield from ()
        return tuple(self)

    def __reduce__(self) -> tuple[Any, ...]:
        return tuple, (tuple(self),)


class AwaitableKeyValue(KeyValue):
    """A value that equals the plain one, which awaiting or pickling it gives."""

    __slots__ = ()

    def __await__(self) -> Generator[Any, None, KeyValue]:
        yield from ()
        return KeyValue(*_values(self))

    def __eq__(self, other: object) -> bool:
        return KeyValue(*_values(self)) == other

    __hash__ = KeyValue.__hash__

    def __repr__(self) -> str:
        return repr(KeyValue(*_values(self)))

    def __reduce__(self) -> tuple[Any, ...]:
        return KeyValue, _values(self)


def awaitable_value(value: KeyValue) -> AwaitableKeyValue:
    """Return a copy that may be awaited."""
    return AwaitableKeyValue(*_values(value))


def _values(value: KeyValue) -> tuple[Any, ...]:
    return tuple(getattr(value, field.name) for field in fields(KeyValue))
