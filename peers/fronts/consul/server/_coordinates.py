"""The coordinates of the peers, from which Consul's clients estimate round trips.

They change with each probe, so their index is a step of time: a request that waits gets them
every few seconds, as from Consul. Coordinates do not cross bridges: other regions have none.
"""

from functools import partial

import trio

from gossamer.peers.model.api import Reading
from gossamer.peers.system.http import Answer, Pending, Request, Response, encode_json

from ._catalog import check_joined, show_index
from ._datacenters import Datacenters, datacenter_of
from ._nodes import Nodes
from ._requests import read_query, read_wait
from ._self import show_coordinate

# In seconds.
_STEP = 5.0
# Coordinates that are encoded in one slice.
_SLICE = 100
# The error of a peer that has measured nothing yet; its coordinate would give false estimates.
_UNPLACED = 1.5


def answer(registry: Reading, nodes: Nodes, others: Datacenters, request: Request) -> Answer:
    """Return the coordinates of all nodes, of one, or of all by datacenter."""
    check_joined(registry)
    return Pending(partial(_answer, registry, nodes, others, request), abandoned=True)


async def _answer(
    registry: Reading, nodes: Nodes, others: Datacenters, request: Request
) -> Response:
    if request.segments[2] == "datacenters":
        found = {nodes.region: await _encode(registry), **dict.fromkeys(others.known, b"[]")}
        form = b'{"Datacenter":%b,"AreaID":"wan","Coordinates":%b}'
        pieces = (form % (encode_json(name), each) for name, each in found.items())
        return Response(200, b"[%b]" % b",".join(pieces))
    query, name = read_query(request), request.parameters.get("name")
    given, wait = read_wait(query)
    step, passed = divmod(registry.condition().time, _STEP)
    if given is not None and given >= step:
        await trio.sleep(min(wait, _STEP - passed))
        step += wait >= _STEP - passed
    is_here = others.other(datacenter_of(request)) is None and not query.get("segment")
    body = await _encode(registry, name) if is_here else b"[]"
    if name is not None and body == b"[]":
        return Response(404, b"", b"text/plain; charset=utf-8")
    return Response(200, body, headers=show_index(int(step)))


async def _encode(registry: Reading, only: str | None = None) -> bytes:
    pieces, found = [], registry.coordinates()
    for name in sorted(each for each in found if only is None or each.lower() == only.lower()):
        if found[name].error >= _UNPLACED and len(found) > 1:
            continue
        shown = {"Node": name, "Segment": "", "Coord": show_coordinate(found[name])}
        pieces.append(encode_json(shown))
        if len(pieces) % _SLICE == 0:
            await trio.lowlevel.checkpoint()
    return b"[%b]" % b",".join(pieces)
