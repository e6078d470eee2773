"""The applications that share a process with one peer of a test mesh."""

from collections.abc import Callable
from typing import Any, NamedTuple, cast

from gossamer.peers.model import BadInput, ServiceFields, Unavailable, check_port
from gossamer.peers.runtime.peer import PauseSwitch, Peer
from gossamer.peers.sdk.contrib.options import HelperOptions
from gossamer.peers.sdk.contrib.serving import ServedApplication, is_asgi

from ._applications import AsgiApplication, AsgiLoop, WsgiApplication
from ._host import ProgramHost, SimulatedListing
from ._http import Handler, HttpServer
from ._server import Server

_DEFAULT_PORT = 8000
_OPTIONS = HelperOptions(grace=10.0)


class _Release(NamedTuple):
    server: HttpServer
    application: AsgiApplication | WsgiApplication
    listings: list[SimulatedListing]


class Process:
    """Serves applications, which pause and crash with the peer."""

    def __init__(self, peer: Peer, host: ProgramHost, brake: PauseSwitch) -> None:
        self._peer, self._host, self._brake = peer, host, brake
        self._releases: dict[int, _Release] = {}
        self._starting: set[AsgiApplication | WsgiApplication] = set()

    async def serve(
        self, app: Callable[..., Any], service: str | None, fields: dict[str, Any], on: AsgiLoop
    ) -> list[SimulatedListing]:
        """Start an application in place of the one at its port, and return its listings."""
        self._check(app, service, fields)
        given_port = fields.get("port")
        port = None if given_port is None else check_port(given_port)
        loop = self._host.loop
        loop.watch_threads()
        served = Server(app, self._peer, self._brake, loop)
        application: AsgiApplication | WsgiApplication = WsgiApplication(served.wsgi, loop)
        if is_asgi(app):
            application = AsgiApplication(served.asgi, loop, on)
        self._starting.add(application)
        try:
            await application.start()
            port = self._register(served, service, fields, port)
            server = await self._server_at(port, application.handle)
            if application not in self._starting:
                server.kill()
                raise Unavailable(f"{self._peer.name} has stopped while the application started")
        except BaseException:
            application.kill()
            for helper in served.helpers:
                helper.close()
            raise
        finally:
            self._starting.discard(application)
        listings = [listing for listing in self._unserved() if listing.port == port]
        for listing in listings:
            listing.is_served = True
        if (earlier := self._releases.get(port)) is not None:
            for listing in earlier.listings:
                listing.end()
            earlier.application.stop()
        self._releases[port] = _Release(server, application, listings)
        return listings

    def kill(self) -> None:
        """End all applications at once."""
        for release in self._releases.values():
            release.application.kill()
        self.stop()

    def stop(self) -> None:
        """Close all ports, and let the applications shut down."""
        while self._starting:
            self._starting.pop().kill()
        for release in self._releases.values():
            release.server.kill()
            release.application.stop()
        self._releases.clear()

    def _check(self, app: object, service: str | None, fields: dict[str, Any]) -> None:
        if not callable(app):
            raise BadInput(
                "app", f"app must be an ASGI or WSGI application, not {type(app).__name__}"
            )
        if not self._peer.is_running:
            raise BadInput("peer", f"{self._peer.name} does not run: restart it first")
        if service is None and (unused := sorted(fields.keys() - {"port"})):
            raise BadInput("service", f"{unused[0]} is part of a registration: name the service")

    def _register(
        self, served: Server, service: str | None, fields: dict[str, Any], port: int | None
    ) -> int:
        """Start the helpers of an application whose lifespan has begun, and return its port."""
        if service is not None:
            port = port or served.ports.get(service) or _DEFAULT_PORT
            if fields or service not in served.ports:
                registration = cast(ServiceFields, {**fields, "port": port})
                served.add_helper(ServedApplication(served.peer, service, _OPTIONS, registration))
        for helper in served.helpers:
            helper.start()
        return port or self._port_of_helper()

    def _unserved(self) -> list[SimulatedListing]:
        return [
            listing
            for listing in self._host.listings
            if listing.peer._target is self._peer and not (listing.is_served or listing.is_closed)
        ]

    def _port_of_helper(self) -> int:
        listings = self._unserved()
        # A crash closes the listings; `serve` reports that cause.
        if not listings and self._peer.is_running:
            raise BadInput(
                "service",
                f"the application registers nothing at {self._peer.name}: name the service, or give"
                " its helper a PeerConfig or that peer; to register it yourself, give port",
            )
        ports = sorted({listing.port for listing in listings if listing.port})
        if len(ports) > 1:
            raise BadInput("port", f"helpers of {self._peer.name} have the ports {ports}: give one")
        return ports[0] if ports else _DEFAULT_PORT

    async def _server_at(self, port: int, handler: Handler) -> HttpServer:
        if port in self._releases:
            server = self._releases[port].server
            server.handler = handler
            return server
        try:
            endpoint = await self._host.memory.bind("0.0.0.0", port)
        except OSError:
            raise BadInput("port", f"port {port} of {self._host.memory.ip} is taken") from None
        server = HttpServer(endpoint, self._brake, handler)
        self._host.loop.nursery.start_soon(server.run)
        return server
