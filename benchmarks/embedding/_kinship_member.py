"""A member of `rivals.py` that embeds kinship; `_rival_mesh.py` describes its input and output."""

import json
import os
import sys
import threading
import time

import kinship


def report(member: str, state: str, at: float) -> None:
    os.write(1, f"{member} {state} {at}\n".encode())


def watch() -> None:
    events = cluster.events()
    for member in cluster.members():
        report(member.name, member.meta["version"], time.time())
    for event in events:
        at = time.time()
        match event:
            case kinship.MemberSuspect():
                report(event.member.name, "suspect", at)
            case kinship.MemberDead() | kinship.MemberLeft():
                report(event.member.name, "removed", at)
            case kinship.MemberJoined() | kinship.MemberUpdated() | kinship.MemberRecovered():
                report(event.member.name, event.member.meta["version"], at)


name, host, settings, *seeds = sys.argv[1:]
config = kinship.Config.lan(
    name=name,
    bind=f"{host}:0",
    seeds=seeds,
    meta={"version": "0"},
    insecure_plaintext=True,
    **json.loads(settings),
)
with kinship.blocking.Cluster(config) as cluster:
    report("address", cluster.local.addr, time.time())
    threading.Thread(target=watch, daemon=True).start()
    for line in sys.stdin:
        began = time.time()
        cluster.set_meta({"version": line.strip()})
        report("published", line.strip(), began)
