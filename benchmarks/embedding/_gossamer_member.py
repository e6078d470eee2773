"""A member of `rivals.py` that embeds Gossamer; `_rival_mesh.py` describes its input and output."""

import json
import os
import sys
import threading
import time

from gossamer import PeerConfig, run_in_thread


def report(member: str, state: str, at: float) -> None:
    os.write(1, f"{member} {state} {at}\n".encode())


def watch() -> None:
    previous: dict[str, str] = {}
    for lookup in peer.watch("members"):
        at = time.time()
        states = dict.fromkeys(previous, "removed")
        for instance in lookup:
            is_avoided = instance.suspect or not instance.verified
            states[instance.id] = "suspect" if is_avoided else instance.metadata["version"]
        for member, state in states.items() - previous.items():
            report(member, state, at)
        previous = states


def publish(version: str) -> None:
    peer.register("members", id=name, port=peer.address[1], metadata={"version": version})


name, host, settings, *seeds = sys.argv[1:]
config = PeerConfig(name=name, bind=f"{host}:0", join=seeds, protocol=json.loads(settings))
with run_in_thread(config) as peer:
    report("address", f"{host}:{peer.address[1]}", time.time())
    publish("0")
    threading.Thread(target=watch, daemon=True).start()
    for line in sys.stdin:
        began = time.time()
        publish(line.strip())
        report("published", line.strip(), began)
