"""The service `stock`, with gRPC: the peer runs in its own thread."""

import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc

from gossamer import PeerConfig, run_in_thread

STOCK = {"tea": 12, "coffee": 3}


def make_server(port: int) -> grpc.Server:
    """Return a server. Its messages are plain text, so that the example needs no .proto file."""
    address = f"127.0.0.1:{port}"

    def count(item: str, _context: grpc.ServicerContext) -> str:
        """Return who responds, and how many pieces of an item are in stock."""
        return f"{address} {STOCK.get(item, 0)}"

    method = grpc.unary_unary_rpc_method_handler(
        count, request_deserializer=bytes.decode, response_serializer=str.encode
    )
    server = grpc.server(ThreadPoolExecutor())
    server.add_generic_rpc_handlers(
        [grpc.method_handlers_generic_handler("shop.Stock", {"Count": method})]
    )
    server.add_insecure_port(address)
    return server


def main() -> None:
    """Serve until SIGINT or SIGTERM, then drain, so that no request fails."""
    port = int(os.environ["PORT"])
    stop = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stop.set())
    server = make_server(port)
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", join=[os.environ["SEED"]])) as peer:
        server.start()
        peer.register("stock", port=port, scheme="grpc")
        stop.wait()
        peer.drain(grace=5)
        server.stop(grace=5).wait()


if __name__ == "__main__":
    main()
