"""The records of broadcasts; all their items are frozen.

    b LIFE NUMBER   [FORM, mesh's time, wall clock, name, payload]   a broadcast
    b LIFE          [FORM, mesh's time, wall clock, NUMBER]          the last one that is withdrawn

Line feeds separate the words of a key. LIFE names a process, which counts its broadcasts from 1;
the epoch cannot, since it may rise while the process runs. Times are in Unix milliseconds.
The second record, the *mark*, stays: it tells a peer that was away that it has missed some.
It may be in the part of any peer.
The three filters of an event of Consul follow its name, after line feeds: a reader that does not
know filters then refuses it, and runs nothing that was meant for others.
"""

from typing import NamedTuple

from gossamer.gossip import encode
from gossamer.peers.model.broadcasts import NAME, PAYLOAD_BYTES
from gossamer.peers.state.records import BROADCASTS, FORM, RecordRefused, read_items, read_whole

KEPT_FOR = 300.0
"""In seconds."""
FILTER_BYTES = 512
"""For all filters of a broadcast, as for a whole event of Consul."""
_MOST = 1 << 53
# In the year 6429. A time that no date can show would break each stream that reaches it.
_LATEST = 1 << 47
_LIFE_LENGTH = 32


class Sent(NamedTuple):
    """When a broadcast was sent, by two clocks of its sender."""

    mesh: int
    wall: int


def key_of(life: str, number: int | None = None) -> str:
    """Return the key of a broadcast, or without a number that of the mark."""
    return f"{BROADCASTS}\n{life}" if number is None else f"{BROADCASTS}\n{life}\n{number}"


def parse_key(key: str) -> tuple[str, int | None]:
    """Return the arguments of `key_of`; raises `RecordRefused`."""
    life, has_number, number = key.partition("\n")[2].partition("\n")
    is_life = life.isascii() and life.isalnum() and len(life) <= _LIFE_LENGTH
    if not is_life or (has_number and not (number.isascii() and number.isdigit())):
        raise RecordRefused("the key of a broadcast is damaged")
    return life, read_whole(int(number), _MOST) if has_number else None


def encode_record(sent: Sent, *items: str | bytes | int) -> bytes:
    """Return a broadcast for a name and a payload, or a mark for a number."""
    return encode([FORM, *sent, *items])


def read_broadcast(value: bytes) -> tuple[Sent, str, bytes]:
    """Return the time, the name with its filters, and the payload; raises as `read_items`."""
    (_, mesh, wall, name, payload), _ = read_items(value, 5, large=True)
    if type(name) is not str or not NAME.fullmatch(name.partition("\n")[0]):
        raise RecordRefused("the name of a broadcast is damaged")
    if type(payload) is not bytes or len(payload) > PAYLOAD_BYTES:
        raise RecordRefused("the payload of a broadcast is damaged")
    return Sent(read_whole(mesh, _LATEST), read_whole(wall, _MOST)), name, payload


def read_mark(value: bytes) -> tuple[Sent, int]:
    """Return the time and the number; raises as `read_items`."""
    (_, mesh, wall, number), _ = read_items(value, 4)
    return Sent(read_whole(mesh, _MOST), read_whole(wall, _MOST)), read_whole(number, _MOST)
