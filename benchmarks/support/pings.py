"""Pings from outside the mesh, which show how fast a peer answers."""

import socket
import time

from gossamer.gossip.envelope import ChecksumSeal
from gossamer.gossip.messages import Ack, Ping, decode_body, encode_body

# Seconds to wait for an answer; a ping without one counts as this.
LONGEST = 2.0
PINGS_A_SECOND = 50


class Pinger:
    """Pings a peer at equal intervals, without waiting for answers."""

    def __init__(self, address: str) -> None:
        host, _, port = address.rpartition(":")
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.connect((host, int(port)))
        self._seal = ChecksumSeal("default")
        self.epoch = 0
        """The epoch of the peer, after its first answer.

        Senders that do not know it share one rate limit.
        """
        self._sent: list[float] = []
        self._took: dict[int, float] = {}

    def ping(self) -> None:
        """Send one ping."""
        body = encode_body("outside", 1, [Ping(len(self._sent), "")], [])
        self._sent.append(time.monotonic())
        self._socket.send(self._seal.seal(body, self.epoch))

    def listen(self, until: float) -> None:
        """Receive answers until the time `until`."""
        while (left := until - time.monotonic()) > 0:
            self._socket.settimeout(left)
            try:
                answer = self._socket.recv(2048)
            except TimeoutError:
                return
            now = time.monotonic()
            body = decode_body(self._seal.open(answer)[1])
            self.epoch = body.epoch
            for message in body.messages:
                if isinstance(message, Ack):
                    self._took[message.sequence] = now - self._sent[message.sequence]

    def keep_on(self, seconds: float) -> None:
        """Ping at equal intervals for `seconds`."""
        began = time.monotonic()
        for number in range(int(seconds * PINGS_A_SECOND)):
            self.ping()
            self.listen(began + (number + 1) / PINGS_A_SECOND)

    def round_trips(self) -> list[float]:
        """Return the time that each ping took, in milliseconds."""
        numbers = range(len(self._sent))
        return [1000 * min(self._took.get(number, LONGEST), LONGEST) for number in numbers]
