"""A member of `rivals.py` that embeds Zenoh; `_rival_mesh.py` describes its input and output.

It holds the liveliness token `members/NAME/VERSION`. A token has no value, so a change declares a
new one and then ends the old one. Multicast scouting is off; Zenoh's gossip scouting connects each
member to the others that the seed knows.
"""

import json
import os
import socket
import sys
import threading
import time

import zenoh


def report(member: str, state: str, at: float) -> None:
    os.write(1, f"{member} {state} {at}\n".encode())


def watch() -> None:
    versions: dict[str, str] = {}
    for sample in subscriber:
        at = time.time()
        _, member, version = str(sample.key_expr).split("/")
        if sample.kind == zenoh.SampleKind.PUT:
            versions[member] = version
            report(member, version, at)
        elif versions.get(member) == version:
            report(member, "removed", at)


name, host, settings, *seeds = sys.argv[1:]
# A session does not tell which port it got.
with socket.create_server((host, 0)) as placeholder:
    address = f"{host}:{placeholder.getsockname()[1]}"
config = zenoh.Config()
for key, value in {
    "mode": "peer",
    "listen/endpoints": [f"tcp/{address}"],
    "connect/endpoints": [f"tcp/{seed}" for seed in seeds],
    "scouting/multicast/enabled": False,
    **json.loads(settings),
}.items():
    config.insert_json5(key, json.dumps(value))
with zenoh.open(config) as session:
    report("address", address, time.time())
    liveliness = session.liveliness()
    token = liveliness.declare_token(f"members/{name}/0")
    subscriber = liveliness.declare_subscriber("members/**", history=True)
    threading.Thread(target=watch, daemon=True).start()
    for line in sys.stdin:
        began = time.time()
        previous, token = token, liveliness.declare_token(f"members/{name}/{line.strip()}")
        previous.undeclare()
        report("published", line.strip(), began)
