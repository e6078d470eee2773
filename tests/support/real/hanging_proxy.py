"""A proxy in this process that forwards connections until it hangs."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Event, Thread


class HangingProxy:
    """Forwards loopback connections to a port."""

    def __init__(self, target: int) -> None:
        self._target = target
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        self._ends: list[socket.socket] = [self._listener]
        self._hangs = Event()
        Thread(target=self._accept, daemon=True).start()

    def hang(self) -> None:
        """Stop forwarding on the present connections, and keep them open."""
        self._hangs.set()
        self._hangs = Event()

    def close(self) -> None:
        """Close all connections."""
        for each in self._ends:
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()

    def _accept(self) -> None:
        with suppress(OSError):  # closed
            while True:
                near, _ = self._listener.accept()
                far = socket.create_connection(("127.0.0.1", self._target))
                self._ends += near, far
                for source, target in ((near, far), (far, near)):
                    Thread(target=_copy, args=(source, target, self._hangs), daemon=True).start()


def _copy(source: socket.socket, target: socket.socket, hangs: Event) -> None:
    with suppress(OSError):  # one side was closed
        while data := source.recv(65_536):
            if hangs.is_set():
                return
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


@contextmanager
def hanging_proxy(target: int) -> Iterator[HangingProxy]:
    """Yield a proxy in front of a port; its connections close with the block."""
    proxy = HangingProxy(target)
    try:
        yield proxy
    finally:
        proxy.close()
