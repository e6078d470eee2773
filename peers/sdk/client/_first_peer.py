"""The first peer in the list of an attached program, which stands for the program's host.

- After a failover, the program probes its first peer, and returns as soon as that can serve it.
- At any other peer it is a *guest*: that peer's maintenance does not apply to its instances.
- If the first peer was in maintenance when it was lost, a guest registers as `OUT_OF_SERVICE`.
"""

import threading
from collections.abc import Callable
from contextlib import closing

from gossamer.peers.api_client import ApiRequest, ConnectionSettings, parse_document
from gossamer.peers.api_client.blocking import Connection
from gossamer.peers.inputs import Server, routes
from gossamer.peers.model import Effect, effects_of

from ._threads import DaemonThread

# In seconds.
_PROBE_INTERVAL = 0.5
_PROBE_TIMEOUT = 2.0


def as_guest(settings: ConnectionSettings) -> ConnectionSettings:
    """Return the settings for other peers than the first."""
    return settings._replace(headers={**settings.headers, "X-Gossamer-Guest": "true"})


class ReturnProbe:
    """Waits for the first peer in its own thread, so that a hung one delays no lookup."""

    def __init__(
        self, server: Server, settings: ConnectionSettings, delay: float, wake: Callable[[], object]
    ) -> None:
        """Begin to probe after `delay` seconds, and call `wake` on success."""
        self.has_succeeded = False
        self._is_stopped = False
        self._server = server
        self._settings = settings
        DaemonThread("gossamer probes", self._run, delay, wake).start()

    def stop(self) -> None:
        """End it after its current pause; takes no lock, so it is safe after a fork."""
        self._is_stopped = True

    def _run(self, delay: float, wake: Callable[[], object]) -> None:
        while not self._is_stopped:
            if delay < 0 and self._can_serve():
                self.has_succeeded = True
                wake()
                return
            threading.Event().wait(_PROBE_INTERVAL)
            delay -= _PROBE_INTERVAL

    def _can_serve(self) -> bool:
        """Whether the peer accepts this program, and its instances would reach the mesh there."""
        try:
            with closing(Connection(self._server, self._settings, _PROBE_TIMEOUT)) as connection:
                connection.send(ApiRequest(routes.FOLLOW, bool, body={}))
                if connection.read_head() != 200:
                    return False
                chunks, received = connection.pieces(), b""
                while received.count(b"\n") < 2:
                    received += next(chunks)
            hello, state = map(parse_document, received.split(b"\n")[:2])
            effects = effects_of(reason["code"] for reason in state["synced"])
        except OSError, ValueError, LookupError, TypeError, StopIteration:
            return False
        is_cut_off = effects & (Effect.WITHOUT_MESH | Effect.MAYBE_PARTITIONED)
        return not is_cut_off and not hello.get("unfound")
