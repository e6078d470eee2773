"""Python's garbage collection does not delay a peer's answers."""

import gc
from collections.abc import Iterator
from typing import Any

import pytest

from gossamer.peers import collect_rarely


@pytest.fixture
def searches() -> Iterator[list[int]]:
    """The collected generations; 2 means all objects. The settings are restored in the end."""
    found: list[int] = []

    def note(phase: str, told: dict[str, Any]) -> None:
        if phase == "start":
            found.append(told["generation"])

    before = gc.get_threshold()
    gc.callbacks.append(note)
    try:
        yield found
    finally:
        gc.callbacks.remove(note)
        gc.set_threshold(*before)
        gc.unfreeze()


def test_thousands_of_connections_are_not_searched_through(searches: list[int]) -> None:
    """Clients come and go without full collections.

    A cycle that a program leaves behind is still found.
    """
    collect_rarely()
    searches.clear()
    held = [[{number: [number]} for number in range(10)] for _ in range(5_000)]
    assert 0 < len(searches) < 60
    # The older objects are searched while they are still few.
    assert set(searches) == {0, 1}
    del held
    cycle: list[object] = []
    cycle.append(cycle)
    del cycle
    assert gc.collect() > 0
