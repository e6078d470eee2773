"""The demo in your browser: the dashboards of all peers, with buttons to break the mesh."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Literal, TypedDict

import trio

from gossamer.gossip import Address
from gossamer.peers.model import GossamerError, format_address
from gossamer.peers.model.api import Catalog
from gossamer.peers.runtime.peer import http_front
from gossamer.peers.system.http import (
    Contract,
    HttpError,
    Remedies,
    Request,
    Response,
    Route,
    encode_json,
    json_response,
)

from ._mesh import DemoMesh, DemoPeer, digest_of
from ._story import SERVICES

HOST = "127.0.0.1"
# Seconds between two changes, which give the timeline of the dashboard something to show.
_PAUSE = 4.0


class PlaceJson(TypedDict):
    """A peer of the demo."""

    name: str
    state: Literal["waiting", "running", "crashed", "left"]
    side: int
    root: str
    url: str


class NetworkJson(TypedDict):
    """The network of the demo."""

    cut: bool
    peers: list[PlaceJson]


class AcceptedJson(TypedDict):
    """The change has begun."""

    accepted: Literal[True]


class DemoMount:
    """The HTTP API behind the buttons."""

    name = "demo"
    prefixes = ("/demo",)
    skips_empty = False
    remedies = Remedies()

    def __init__(self, show: WebShow) -> None:
        self._show = show

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes of the API."""
        contract = Contract(answer=NetworkJson)
        change = Contract(answer=AcceptedJson, statuses=(202,))
        return [
            Route("GET", "/demo/network", self._network, contract),
            Route("POST", "/demo/cut", self._partition, contract),
            Route("POST", "/demo/heal", self._heal, contract),
            Route("POST", "/demo/crash/{name}", self._crash, change),
            Route("POST", "/demo/start/{name}", self._start, change),
        ]

    def refuse(self, error: HttpError) -> Response:
        """Return an error as the native API does."""
        return json_response({"error": str(error), "field": error.field}, error.status)

    def _network(self, _: Request) -> Response:
        """List the peers with their digests."""
        return json_response(self._show.network())

    def _partition(self, _: Request) -> Response:
        """Partition the network."""
        self._show.mesh.partition()
        return json_response(self._show.network())

    def _heal(self, _: Request) -> Response:
        """Heal the partition."""
        self._show.mesh.heal()
        return json_response(self._show.network())

    def _crash(self, request: Request) -> Response:
        """Power off the machine of a peer."""
        return self._change(request, "running", self._show.crash)

    def _start(self, request: Request) -> Response:
        """Start a peer that crashed."""
        return self._change(request, "crashed", self._show.start)

    def _change(self, request: Request, state: str, act: Callable[[DemoPeer], object]) -> Response:
        name = request.parameters["name"]
        place = next((each for each in self._show.mesh.places if each.name == name), None)
        if place is None or place.state != state:
            raise HttpError(409, f"{name} is not {state}; look at /demo/network.", "name")
        # Act after the answer: the peer that crashes may be the one that sends it.
        return Response(202, encode_json({"accepted": True}), then=partial(act, place))


class WebShow:
    """Serves the dashboard of each peer, and registers instances from time to time."""

    def __init__(self, mesh: DemoMesh) -> None:
        self.mesh = mesh
        self._urls: dict[str, Address] = {}
        mesh.beside = self._serve

    async def start_peers(self) -> str:
        """Start all peers; return the address of the first dashboard."""
        await self.mesh.start_all()
        self.mesh.ask(list(SERVICES))
        self.mesh.nursery.start_soon(self._go_on)
        return _url(self._urls[self.mesh.places[0].name])

    def network(self) -> NetworkJson:
        """Return the peers with their digests."""
        return {
            "cut": self.mesh.is_partitioned,
            "peers": [
                {
                    "name": place.name,
                    "state": place.state,
                    "side": place.side,
                    "root": digest_of(place),
                    "url": _url(self._urls[place.name]),
                }
                for place in self.mesh.places
            ],
        }

    def crash(self, place: DemoPeer) -> None:
        """Begin to power off the machine of a peer."""
        self.mesh.nursery.start_soon(self.mesh.crash, place)

    def start(self, place: DemoPeer) -> None:
        """Begin to restart a peer that crashed."""
        self.mesh.nursery.start_soon(self.mesh.start, place)

    async def _serve(
        self, place: DemoPeer, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Register the services of a peer, and serve its dashboard until cancelled."""
        peer = place.peer
        assert peer is not None
        for service, names in SERVICES.items():
            if place.name in names:
                port = 8000 + self.mesh.places.index(place)
                peer.register(service, port=port, id=f"{service}-{place.name}")
        front = http_front(peer, demo=DemoMount(self))
        # Use the same port after a restart, so that an open page reconnects.
        at = self._urls.get(place.name, (HOST, 0))
        async with trio.open_nursery() as nursery:
            self._urls[place.name] = await nursery.start(front.serve, peer, at)
            task_status.started()

    async def _go_on(self) -> None:
        """Register and deregister instances at one peer after the other."""
        for number in count(1):
            await trio.sleep(_PAUSE)
            place = self.mesh.places[number % len(self.mesh.places)]
            if place.peer is None or place.state != "running":
                continue
            job = place.peer.register("batch", port=9000 + number % 1000, id=f"job-{number}")
            await trio.sleep(_PAUSE)
            with suppress(GossamerError):  # the peer has crashed, or a user deregistered the job
                place.peer.deregister("batch", job.id)


def _url(at: Address) -> str:
    return f"http://{format_address(at)}/"
