"""Chooses the peer for each request.

The peer that responded last comes first, so that leased instances stay at one owner. A request
goes to the next peer if it was not sent, or if its response was lost and it may be retried.
"""

from collections.abc import Callable, Generator, Sequence

from gossamer.peers.inputs import Server

from ._errors import NoPeerReached, ResponseLost
from ._messages import ApiRequest, Failure, Reply

# In seconds. A peer sends an attached program a sign of life every 2 s.
ATTACH_SILENCE = 6.0
ATTACH_CONNECT_TIMEOUT = 2.0
ATTACH_FIRST_WAIT = 2.0


class TryNextPeer(Exception):
    """The reader of a reply wants that of another peer."""

    def __init__(self, reply: Reply, *, is_usable: bool) -> None:
        """If no peer does better, the first usable reply counts, or else the last one."""
        self.reply = reply
        self.is_usable = is_usable


class Failover:
    """The peers of a client, the preferred one first; thread-safe."""

    def __init__(self, servers: Sequence[Server]) -> None:
        self.configured = tuple(servers)
        """The peers in the user's order."""
        self._servers = self.configured

    def in_order(self) -> Sequence[Server]:
        """Return the peers in the order in which to try them."""
        return self._servers

    def prefer(self, server: Server) -> None:
        """Try this peer first from now on, and then those behind it in the list."""
        servers = self._servers
        at = servers.index(server)
        self._servers = servers[at:] + servers[:at]

    def pass_over(self, server: Server) -> None:
        """Try this peer last from now on, if it is the first."""
        servers = self._servers
        if servers[0] == server:
            self._servers = servers[1:] + servers[:1]

    def try_peers[Result](
        self, request: ApiRequest[object], read: Callable[[Reply], Result]
    ) -> Generator[Server, Reply | Failure, Result]:
        """Yield each peer to try, and receive the outcome; return the first result of `read`.

        Raises `ResponseLost`, `NoPeerReached`, or the best `TryNextPeer` that `read` raised.
        """
        failures = []
        fallback: TryNextPeer | None = None
        for server in self._servers:
            outcome = yield server
            if isinstance(outcome, Failure):
                failures.append(f"{server.written} ({outcome.why})")
                if outcome.was_sent and not request.is_repeatable:
                    raise ResponseLost(failures[-1])
                continue
            try:
                result = read(outcome)
            except KeyError, TypeError, ValueError, AttributeError:
                failures.append(f"{server.written} (not a Gossamer peer, or of another version)")
            except TryNextPeer as declined:
                if fallback is None or not fallback.is_usable:
                    fallback = declined
            else:
                self.prefer(server)
                return result
        raise fallback or NoPeerReached(", ".join(failures))
