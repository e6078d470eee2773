"""The programs of the test's pods; they need only the standard library.

    orders           calls the nodes' peers with lookups and compare-and-set
    call SERVICE...  looks these services up, and calls one of their instances
    serve            is a web server
    stock            also registers once at the central peers, with Consul's own command

Callers print `TIME CALL RESULT DETAIL`.
A result is `right`, `marked` (wrong, and says so), `refused` (no response, or 503) or `wrong`.
"""

import http.client
import http.server
import itertools
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time
from functools import partial
from pathlib import Path

PORT = 8080
REAPED_AFTER = 60
"""The seconds of `DeregisterCriticalServiceAfter`; Consul allows no fewer."""
_CENTRAL = ("gossamer-central", 8500)


def request(method, path, body=None, *, at=("gossamer-http", 8761)):
    token = os.environ.get("CONSUL_HTTP_TOKEN")
    connection = http.client.HTTPConnection(*at, timeout=10)
    try:
        connection.request(
            method, path, body, {"Authorization": f"Bearer {token}"} if token else {}
        )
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


def call(service):
    if service == "stock":
        status, text, _ = request("GET", "/v1/health/service/stock?passing", at=_CENTRAL)
        entries = [entry["Service"] for entry in json.loads(text)] if status == 200 else []
        addresses = [(entry["Address"], entry["Port"]) for entry in entries]
    else:
        status, text, _ = request("GET", f"/v1/services/{service}")
        instances = json.loads(text).get("instances", ())
        addresses = [(instance["address"], instance["port"]) for instance in instances]
    if not addresses:
        return f"no-instance-{status}", False, False
    status, _, _ = request("GET", "/openapi.json", at=random.choice(addresses))
    return status, status == 200, False


def repeat(calls, pause):
    for name, attempt in itertools.cycle(calls.items()):
        try:
            detail, is_right, is_marked = attempt()
        except (OSError, http.client.HTTPException) as error:
            detail, result = type(error).__name__, "refused"
        else:
            failure = "refused" if detail == 503 else "marked" if is_marked else "wrong"
            result = "right" if is_right else failure
        os.write(1, f"{time.time():.2f} {name} {result} {detail}\n".encode())
        time.sleep(pause)


class Handler(http.server.BaseHTTPRequestHandler):
    """`PUT /500` sets the status of later responses, and `PUT /kill` ends the process at once."""

    status = 200

    def do_GET(self):
        self.send_response(self.status)
        self.end_headers()

    def do_PUT(self):
        self.send_response(204)
        self.end_headers()
        if self.path == "/kill":
            os._exit(137)
        Handler.status = int(self.path[1:])

    def log_message(self, *_):
        pass


def consul(*words):
    subprocess.run(
        ["consul", *words[:-1], "-http-addr={}:{}".format(*_CENTRAL), words[-1]], check=True
    )


def register_stock():
    address = os.environ["POD_IP"]
    check = {
        "http": f"http://{address}:{PORT}/",
        "interval": "2s",
        "deregister_critical_service_after": f"{REAPED_AFTER}s",
    }
    service = {"name": "stock", "id": f"stock-{address}", "address": address, "port": PORT}
    (path := Path("/tmp/stock.json")).write_text(
        json.dumps({"service": service | {"check": check}})
    )
    consul("services", "register", path)
    return path


def start(target, *arguments):
    threading.Thread(target=target, args=arguments, daemon=True).start()


def main(program, *services):
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    start(http.server.ThreadingHTTPServer(("", PORT), Handler).serve_forever)
    if program == "orders":
        start(repeat, {step.__name__: step for step in (read_key, replace_key, create_key)}, 0.5)
        start(repeat, {"look_up": look_up}, 0.25)
    elif program == "call":
        start(repeat, {service: partial(call, service) for service in services}, 0.1)
    definition = register_stock() if program == "stock" else None
    signal.sigwait([signal.SIGTERM])
    if definition:
        consul("services", "deregister", definition)
    time.sleep(2)  # for callers that have just looked it up


if __name__ == "__main__":
    main(*sys.argv[1:])
