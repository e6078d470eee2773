"""Runs in a pod: calls the Service of the nodes' peers, and prints `TIME CALL RESULT DETAIL`.

A result is `right`, `marked` (wrong, and says so), `refused` (no response, or 503) or `wrong`.
With the argument `payments`, it calls the guide's application by name instead. With `stock`, it
serves that service, registers it once as a Consul client, and calls it through the central peers.
"""

import http.client
import http.server
import itertools
import json
import os
import random
import sys
import threading
import time

_CENTRAL = ("gossamer-central", 8500)


def request(method, path, body=None, *, at=("gossamer-http", 8761)):
    connection = http.client.HTTPConnection(*at, timeout=10)
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.status, response.read().decode(), response.headers
    finally:
        connection.close()


def look_up():
    status, text, _ = request("GET", "/v1/services/orders")
    lookup = json.loads(text)
    addresses = {instance["address"] for instance in lookup.get("instances", ())}
    return status, addresses == {os.environ["POD_IP"]}, lookup.get("degraded")


def read_key():
    status, text, headers = request("GET", "/v1/kv/app/mode")
    return status, text == "blue", "X-Gossamer-Reasons" in headers


def replace_key():
    """The key exists, so this must never succeed."""
    status, _, _ = request("PUT", "/v1/kv/app/mode?cas=0", "green")
    return status, status == 412, False


def create_key():
    status, _, _ = request("PUT", f"/v1/kv/new/{time.time_ns()}?cas=0&ttl=1m", "1")
    return status, status == 201, False


def call_payments():
    _, text, _ = request("GET", "/v1/services/payments")
    instances = json.loads(text).get("instances", ())
    return _call_one([(each["address"], each["port"]) for each in instances], "/openapi.json")


def call_stock():
    _, text, _ = request("GET", "/v1/health/service/stock?passing", at=_CENTRAL)
    services = [each["Service"] for each in json.loads(text)]
    return _call_one([(each["Address"], each["Port"]) for each in services], "/")


def _call_one(addresses, path):
    if not addresses:
        return "no-instance", False, False
    status, _, _ = request("GET", path, at=random.choice(addresses))
    return status, status == 200, False


def serve_stock():
    address = os.environ["POD_IP"]
    server = http.server.ThreadingHTTPServer((address, 8080), http.server.SimpleHTTPRequestHandler)
    threading.Thread(target=server.serve_forever).start()
    check = {"HTTP": f"http://{address}:8080/", "Interval": "5s"}
    service = {"Name": "stock", "Address": address, "Port": 8080, "Check": check}
    request("PUT", "/v1/agent/service/register", json.dumps(service), at=_CENTRAL)


def repeat(calls, pause):
    for call in itertools.cycle(calls):
        try:
            detail, is_right, is_marked = call()
        except (OSError, http.client.HTTPException) as error:
            detail, result = type(error).__name__, "refused"
        else:
            failure = "refused" if detail == 503 else "marked" if is_marked else "wrong"
            result = "right" if is_right else failure
        os.write(1, f"{time.time():.2f} {call.__name__} {result} {detail}\n".encode())
        time.sleep(pause)


if __name__ == "__main__":
    match sys.argv[1]:
        case "orders":
            threading.Thread(target=repeat, args=([read_key, replace_key, create_key], 0.5)).start()
            repeat([look_up], 0.25)
        case "payments":
            repeat([call_payments], 0.1)
        case "stock":
            serve_stock()
            repeat([call_stock], 0.1)
