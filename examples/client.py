"""Calls the services of the shop in a loop, each time at a healthy instance."""

import json
import os
import sys
import time
from contextlib import suppress

import httpx

from gossamer import PeerConfig, run_in_thread
from gossamer.contrib.grpc import channel
from gossamer.contrib.httpx import transport

URLS = {
    "prices": "http://prices/prices/tea",
    "orders": "http://orders/orders/1",
    "carts": "http://carts/carts/ann",
    "accounts": "http://accounts/accounts/ann",
}

# `Count` changes nothing, so gRPC may repeat it at another instance.
RETRY_COUNT = {
    "name": [{"service": "shop.Stock", "method": "Count"}],
    "retryPolicy": {
        "maxAttempts": 4,
        "initialBackoff": "0.05s",
        "maxBackoff": "1s",
        "backoffMultiplier": 2,
        "retryableStatusCodes": ["UNAVAILABLE"],
    },
}
GRPC_OPTIONS = [("grpc.service_config", json.dumps({"methodConfig": [RETRY_COUNT]}))]


def main() -> None:
    """Call the services given as arguments, or all."""
    services = sys.argv[1:] or [*URLS, "stock"]
    config = PeerConfig(bind="127.0.0.1:0", join=[os.environ["SEED"]])
    with (
        run_in_thread(config) as peer,
        httpx.Client(transport=transport(peer)) as http,
        channel(peer, "stock", options=GRPC_OPTIONS) as stock,
    ):
        # With a .proto file, this is `StockStub(stock).Count`.
        count = stock.unary_unary("/shop.Stock/Count", str.encode, bytes.decode)
        for service in services:
            peer.wait_for(service, timeout=60)
        while True:
            for service in services:
                if service == "stock":
                    server, answer = count("tea", timeout=5).split()
                else:
                    response = http.get(URLS[service]).raise_for_status()
                    server, answer = response.extensions["instance"].netloc, response.json()
                print(service, server, answer, flush=True)
            time.sleep(0.02)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):  # Ctrl-C
        main()
