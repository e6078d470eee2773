"""Messages and frames of a later version: they end with items that this version does not know."""

# For each kind that can be sent with fewer items than this version knows: the full number.
_MESSAGES = {0: 7, 1: 9}
_FRAMES = {0: 6, 1: 4, 3: 3, 5: 3, 6: 4, 11: 2}


def later_message(items: list[object], *further: object) -> list[object]:
    """Return a message with further items."""
    return _extended(items, _MESSAGES, further)


def later_frame(items: list[object], *further: object) -> list[object]:
    """Return a frame with further items."""
    return _extended(items, _FRAMES, further)


def _extended(
    items: list[object], known: dict[int, int], further: tuple[object, ...]
) -> list[object]:
    kind = items[0]
    assert type(kind) is int
    return [*items, *[None] * (known.get(kind, 0) - len(items)), *further]
