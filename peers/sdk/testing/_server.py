"""One application under `mesh.serve`, as its own web helpers see it."""

import gc
from collections.abc import Callable, Iterator
from types import CellType, FunctionType
from typing import Any
from weakref import WeakKeyDictionary

from gossamer.peers.runtime.peer import PauseSwitch, Peer
from gossamer.peers.runtime.settings import PeerConfig
from gossamer.peers.sdk.contrib.desired_state import Spec
from gossamer.peers.sdk.contrib.response_counter import ResponseCounter
from gossamer.peers.sdk.contrib.serving import ServedApplication
from gossamer.peers.sdk.contrib.simulated import current_server, open_meshes
from gossamer.peers.sdk.embedding import blocking_view

from ._loop import MeshLoop

# In references; each layer of middleware takes about three.
_MAX_DEPTH = 30


class Server:
    """The `SimulatedServer` of an application; `asgi` and `wsgi` call it in that context."""

    def __init__(
        self, app: Callable[..., Any], peer: Peer, brake: PauseSwitch, loop: MeshLoop
    ) -> None:
        self.peer, self.brake = blocking_view(peer), brake
        self.clients = WeakKeyDictionary[Any, Any]()
        self.ports: dict[str, Any] = {}
        """For each service that a helper with a configuration registers: its port."""
        self._app, self._loop = app, loop
        self.helpers: list[ServedApplication] = []
        """Those that have no lifespan, so that the mesh has to start them."""
        for helper in _helpers_in(app):
            self.add_helper(helper.copy_for(self))

    @property
    def is_mesh_open(self) -> bool:
        """Whether its test still runs."""
        return self._loop in open_meshes

    def add_helper(self, helper: ServedApplication) -> None:
        """Wrap the application in a helper."""
        self.helpers.append(helper)
        self._app = helper.wrap(self._app)

    def adopt(self, spec: Spec) -> Spec:
        """Note a helper's registration, and return it without the address of a real host."""
        self.ports[spec.service] = spec.fields.get("port")
        fields = {name: value for name, value in spec.fields.items() if name != "address"}
        return Spec(spec.service, fields)

    def count_with(self, counter: ResponseCounter) -> None:
        """Count the responses of its ASGI application."""
        self._app = counter.wrap_asgi(self._app)

    async def asgi(self, scope: Any, receive: Any, send: Any) -> None:
        """Call the application; each call has a task of its own."""
        current_server.set(self)
        await self._app(scope, receive, send)

    def wsgi(self, environ: Any, start_response: Any) -> Any:
        """Call the application; each call has a context of its own."""
        current_server.set(self)
        return self._app(environ, start_response)


def _helpers_in(app: object) -> Iterator[ServedApplication]:
    """Yield the helpers with a configuration that wrap an application, also within middleware."""
    seen, layer = {id(app)}, [app]
    for _ in range(_MAX_DEPTH):
        parts = {id(part): part for outer in layer for part in _parts(outer)}
        layer = [part for key, part in parts.items() if key not in seen]
        seen.update(parts)
        for part in layer:
            if type(part) is ServedApplication and isinstance(part.peers.given, PeerConfig):
                yield part


def _parts(outer: object) -> list[object]:
    """Return what an application holds, but not its module, which may have other applications."""
    # Not `isinstance`, which would evaluate lazy objects such as Django's settings.
    kind = type(outer)
    if kind is FunctionType:
        return [*(getattr(outer, "__closure__", None) or ())]
    is_application = callable(outer) and not issubclass(kind, type)
    is_container = issubclass(kind, dict | list | tuple | CellType)
    return gc.get_referents(outer) if is_application or is_container else []
