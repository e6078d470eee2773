"""Long arrays of JSON, in which only the items that have changed are encoded again."""

from collections.abc import Callable, Hashable, Iterable, Mapping
from io import BytesIO
from typing import NamedTuple, TypeVar

from ._messages import encode_json
from ._response_cache import Making

Identity = TypeVar("Identity", bound=Hashable)
Item = TypeVar("Item")

# A slice encodes at most this many small items.
_SLICE_ITEMS = 128
# Copying an item is about this many times as fast as encoding it.
_COPY_SPEED = 16
# The bytes of memory for the place of one item.
_PLACE_BYTES = 256


class JsonArray(NamedTuple):
    """An encoded array."""

    body: bytes
    places: Mapping[Hashable, slice]
    """Where the body has each item, by its identity."""

    @property
    def size(self) -> int:
        """The bytes that it takes."""
        return len(self.body) + _PLACE_BYTES * len(self.places)


def encode_array(
    items: Iterable[tuple[Identity, Item]],
    show: Callable[[Identity, Item], object],
    earlier: JsonArray | None,
    *,
    slice_bytes: int,
    around: tuple[bytes, bytes] = (b"[", b"]"),
) -> Making[JsonArray]:
    """Encode the document that `show` returns for each item, unless `earlier` has its identity.

    An identity must change whenever its document does.
    """
    old_body, old_places = earlier or (b"", {})
    places: dict[Hashable, slice] = {}
    # It grows in place: a copy of a very long array would stop the loop.
    body = BytesIO()
    end, effort, item_effort = body.write(around[0]), 0, slice_bytes // _SLICE_ITEMS
    for identity, item in items:
        if places:
            end += body.write(b",")
        if (place := old_places.get(identity)) is not None:
            length = body.write(old_body[place])
            effort += (length + item_effort) // _COPY_SPEED
        else:
            length = body.write(encode_json(show(identity, item)))
            effort += length + item_effort
        places[identity] = slice(end, end := end + length)
        if effort > slice_bytes:
            effort = 0
            yield
    body.write(around[1])
    # Requests that wait for a change keep their array, so equal ones must be one object.
    return earlier if earlier and places == old_places else JsonArray(body.getvalue(), places)
