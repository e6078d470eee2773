"""The values of many keys as JSON; only those that have changed are encoded again."""

from collections.abc import Callable, Iterable, Mapping
from io import BytesIO
from typing import NamedTuple

from gossamer.peers.model import KeyValue
from gossamer.peers.model.api import StoredValue

from ._messages import encode_json
from ._response_cache import Making

# A key, with the stamp and the expiry of its value.
_Version = tuple[str, str, float | None]

# A slice encodes at most this many small items.
_SLICE_ITEMS = 128
# Copying an item is about this many times as fast as encoding it.
_COPY_SPEED = 16
# The bytes of memory for the place of one item.
_PLACE_BYTES = 256


class JsonArray(NamedTuple):
    """An encoded array."""

    body: bytes
    places: Mapping[_Version, slice]
    """Where the body has each value."""

    @property
    def size(self) -> int:
        """The bytes that it takes."""
        return len(self.body) + _PLACE_BYTES * len(self.places)


def encode_values(
    values: Iterable[tuple[str, StoredValue]],
    show: Callable[[KeyValue], object],
    earlier: JsonArray | None,
    *,
    slice_bytes: int,
    around: tuple[bytes, bytes] = (b"[", b"]"),
) -> Making[JsonArray]:
    """Encode the document that `show` returns for each value, or copy it from `earlier`."""
    old_body, old_places = earlier or (b"", {})
    places: dict[_Version, slice] = {}
    # It grows in place: a copy of a very long array would stop the loop.
    body = BytesIO()
    end, effort, item_effort = body.write(around[0]), 0, slice_bytes // _SLICE_ITEMS
    for key, stored in values:
        version = key, stored.id, stored.ends_ms
        if places:
            end += body.write(b",")
        if (place := old_places.get(version)) is not None:
            length = body.write(old_body[place])
            effort += (length + item_effort) // _COPY_SPEED
        else:
            length = body.write(encode_json(show(stored.show(key))))
            effort += length + item_effort
        places[version] = slice(end, end := end + length)
        if effort > slice_bytes:
            effort = 0
            yield
    body.write(around[1])
    # Requests that wait for a change keep their array, so equal ones must be one object.
    return earlier if earlier and places == old_places else JsonArray(body.getvalue(), places)
