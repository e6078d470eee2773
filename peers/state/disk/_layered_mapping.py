"""A read-only view of two mappings."""

from collections.abc import Iterator, Mapping


class LayeredMapping[V](Mapping[str, V]):
    """Two mappings as one; the first one wins."""

    def __init__(self, first: Mapping[str, V], second: Mapping[str, V]) -> None:
        self._first = first
        self._second = second

    def __getitem__(self, key: str) -> V:
        return self._first[key] if key in self._first else self._second[key]

    def __iter__(self) -> Iterator[str]:
        return iter(dict.fromkeys([*self._first, *self._second]))

    def __len__(self) -> int:
        return len(self._first.keys() | self._second.keys())
