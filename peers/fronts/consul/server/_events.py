"""Consul's events, which are broadcasts with the same name, payload and filters.

A watch of Consul computes an index from each `ID`, and takes the events behind the one with the
index that it knows; if there is none, it takes all. So that it gets each event once:

- The list is in the order of arrival, and loses only its oldest events.
- An answer reaches back to the event of the client's index, however many have come since.
- An empty list keeps the client's index, so events that leave the list wake nobody.
"""

from base64 import b64encode
from collections.abc import Callable
from contextlib import closing
from functools import partial
from hashlib import blake2b
from itertools import zip_longest
from uuid import UUID

import trio

from gossamer.peers.model.api import Broadcasting
from gossamer.peers.model.broadcasts import Broadcast
from gossamer.peers.system.http import Answer, HttpError, Pending, Request, Response, encode_json

from ._datacenters import Datacenters, datacenter_of
from ._indexes import index_at
from ._requests import read_query, read_wait

# An answer has as many events as an agent keeps, unless its client needs more.
_LISTED = 256
# Events that are encoded in one slice; a payload may have 16 KiB.
_SLICE = 32
_FILTERS = ("NodeFilter", "ServiceFilter", "TagFilter")


def answer(
    catalog: Broadcasting, others: Datacenters, request: Request, *, small_indexes: bool
) -> Answer:
    """Fire an event, or list them; with `index`, as soon as there is a later one."""
    query = read_query(request)
    if others.other(datacenter_of(request)) is not None:
        raise HttpError(403, "Events stay in their datacenter: ask one of its peers", "dc")
    encode = partial(_encode, small_indexes=small_indexes)
    if request.method != "PUT":
        listing = partial(_list, catalog, encode, query.get("name") or None, *read_wait(query))
        return Pending(listing, abandoned=True)
    filters = [query.get(each, "") for each in ("node", "service", "tag")]
    sent = catalog.broadcast_to(request.parameters["name"], request.body, filters)
    return Response(200, encode(sent))


async def _list(
    catalog: Broadcasting,
    encode: Callable[[Broadcast], bytes],
    name: str | None,
    given: int | None,
    wait: float,
) -> Response:
    with closing(catalog.broadcasts(name, since="now")) as later:
        events = catalog.kept_broadcasts(name)
        if given is not None and (not events or _index(events[-1]) == given):
            with trio.move_on_after(wait):
                async for event in later:
                    if not event.missed:
                        break
            events = catalog.kept_broadcasts(name)
    pieces, is_known = [], given is None
    for event in reversed(events):
        pieces.append(encode(event))
        is_known = is_known or _index(event) == given
        if is_known and len(pieces) >= _LISTED:
            break
        if len(pieces) % _SLICE == 0:
            await trio.lowlevel.checkpoint()
    index = b"%d" % (_index(events[-1]) if events else given or 1)
    body = b"[%b]" % b",".join(reversed(pieces))
    return Response(200, body, headers=((b"X-Consul-Index", index),))


def _id(broadcast: Broadcast) -> bytes:
    return blake2b(broadcast.id.encode(), digest_size=16).digest()


def _index(broadcast: Broadcast) -> int:
    """Return the index that Consul's clients compute from the `ID`."""
    whole = _id(broadcast)
    return int.from_bytes(whole[:8]) ^ int.from_bytes(whole[8:])


def _encode(broadcast: Broadcast, *, small_indexes: bool) -> bytes:
    return encode_json(
        {
            "ID": str(UUID(bytes=_id(broadcast))),
            "Name": broadcast.name,
            "Payload": b64encode(broadcast.payload).decode() or None,
            **dict(zip_longest(_FILTERS, broadcast.filters, fillvalue="")),
            "Version": 1,
            "LTime": index_at(broadcast.at) if small_indexes else round(broadcast.at * 1000),
        }
    )
