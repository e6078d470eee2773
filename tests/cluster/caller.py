"""Runs in a pod: calls the Service of the nodes' peers, and prints `TIME CALL RESULT DETAIL`.

A result is `right`, `marked` (wrong, and says so), `refused` (no response, or 503) or `wrong`.
"""

import http.client
import itertools
import json
import os
import threading
import time


def request(method, path, body=None):
    connection = http.client.HTTPConnection("gossamer-http", 8761, timeout=10)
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
    threading.Thread(target=repeat, args=([read_key, replace_key, create_key], 0.5)).start()
    repeat([look_up], 0.25)
