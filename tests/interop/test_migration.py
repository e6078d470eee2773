"""The migration from real Eureka servers to peers that eureka.md describes."""

import json
import re
import time
from http.client import HTTPConnection
from typing import Any

import yaml
from manual import manual_page
from real.command_line import spawn
from real.importing import await_event, importing
from real.needed import only_all
from real.ports import free_port
from real.processes import Peers, RunningPeer, eventually, meanwhile
from vendors.eureka import instance
from vendors.eureka_programs import QUICK, Programs, Spring

LIMIT = 60.0
NAMES = ("audit", "orders", "payments", "stock")


def sources(peer: RunningPeer) -> dict[str, set[str]]:
    """Return the sources of the registered instances, for each service that moves."""
    return {
        name: {
            each["source"]
            for each in peer.ask("GET", f"/v1/services/{name}")[1].get("instances", [])
        }
        for name in NAMES
    }


def documented(servers: list[int], mesh: list[RunningPeer]) -> dict[str, Any]:
    """Return the page's settings for Spring's clients meanwhile, with these addresses."""
    page = manual_page("eureka.md").read_text()
    (block,) = re.findall(r"```yaml\n([^`]*servers,peers[^`]*)```", page)
    for number, port in enumerate(servers, 1):
        block = block.replace(f"eureka-{number}:8761", f"localhost:{port}")
    for host, peer in zip(("10.0.0.7", "10.0.0.8"), mesh, strict=True):
        block = block.replace(f"{host}:8761", peer.http)
    assert ":8761/" not in block
    client = yaml.safe_load(block)["eureka"]["client"]
    return {f"eureka.client.{name}": value for name, value in client.items()} | QUICK


def say(netloc: str, method: str, name: str, duration: int = 90) -> None:
    """Register (POST) or deregister (DELETE) an instance of ORDERS, as its client does."""
    lease = {"renewalIntervalInSecs": max(1, duration // 3), "durationInSecs": duration}
    since = str(int(1000 * time.time()))
    document = instance(
        instanceId=name, leaseInfo=lease, hostName="localhost", lastDirtyTimestamp=since
    )
    path, body = ("", json.dumps({"instance": document})) if method == "POST" else (f"/{name}", "")
    connection = HTTPConnection(netloc, timeout=LIMIT)
    connection.request(
        method, f"/eureka/apps/ORDERS{path}", body, {"Content-Type": "application/json"}
    )
    assert connection.getresponse().status in {200, 204, 404}
    connection.close()


def test_a_server_that_lists_the_dead_does_not_bring_them_back(
    peers: Peers, eureka: Spring
) -> None:
    """A server without heartbeats lists ended instances; only new registrations are copied."""
    server, peer = f"127.0.0.1:{eureka.port}", peers.start("mesh")
    names = {"moves", "ended", "stays"}
    say(server, "POST", "dead", duration=1)
    is_over = time.monotonic() + 2  # two intervals
    for name in names:
        say(server, "POST", name)
    eventually(lambda: time.monotonic() > is_over, LIMIT)
    try:
        with importing(f"eureka://{server}", peer):
            assert peer.lookup("orders") == names
            say(peer.http, "POST", "moves")
            say(peer.http, "DELETE", "moves")
            assert peer.ask("DELETE", "/v1/services/orders/instances/ended")[0] == 200
        with importing(f"eureka://{server}", peer) as command:
            assert peer.lookup("orders") == {"stays"}
            say(server, "POST", "ended")
            await_event(command, "copied", "ended")
            assert peer.lookup("orders") == {"stays", "ended"}
    finally:
        for name in {*names, "dead"}:
            say(server, "DELETE", name)


@only_all
def test_services_move_from_eureka_servers_to_peers(peers: Peers, programs: Programs) -> None:
    """No lookup and no call fails while clients get longer server lists and the servers stop."""
    ports = free_port(), free_port()
    servers = [programs.server(*ports, **QUICK), programs.server(*ports[::-1], **QUICK)]
    mesh = peers.mesh(2)
    old = [f"http://localhost:{port}/eureka" for port in ports]
    both = old + [f"http://{peer.http}/eureka" for peer in mesh]
    for server in servers:
        server.await_ready("/eureka/apps")
    # A server that has just started does not list itself yet; then nothing marks the servers.
    own = re.compile(r"isCoordinatingDiscoveryServer\W+true")
    eventually(lambda: all(own.search(each.ask("/eureka/apps") or "") for each in servers), LIMIT)

    # Not the Python client, which can deadlock after a failed request.
    payments = programs.client("javascript", "payments", old)
    audit = programs.client("javascript", "audit", both)
    settings = documented([*ports], mesh)
    programs.service("orders", [], settings)
    stock = programs.service("stock", [], settings)
    # A Java client can spend a whole heartbeat on the stopped servers, and move only at the next.
    patience = ("--interval", "1", "--keep", "20")
    follower = spawn("import", ",".join(old), *patience, "--http", mesh[0].http)
    try:
        stock.await_ready("/call/orders")
        eventually(lambda: audit.known("payments"), LIMIT)
        eventually(lambda: sources(mesh[1]) == {name: {"import"} for name in NAMES}, LIMIT)
        lookups = {
            "a call": lambda: stock.ask("/call/orders") == "orders",
            "a lookup by a client": lambda: audit.known("payments"),
            "a lookup in the mesh": lambda: mesh[1].lookup("payments"),
        }
        with meanwhile(lookups):
            restarted = programs.client("javascript", "payments", both)
            eventually(lambda: restarted.id in mesh[1].lookup("payments"), LIMIT)
            payments.stop()
            eventually(lambda: mesh[1].lookup("payments") == {restarted.id}, LIMIT)
            eventually(lambda: audit.known("payments") == {restarted.id: "UP"}, LIMIT)

            for server in servers:
                server.stop()
            eventually(lambda: sources(mesh[1]) == {name: {"http"} for name in NAMES}, LIMIT)
            _, said = follower.communicate(timeout=LIMIT)
            assert follower.returncode == 0, said
    finally:
        follower.kill()
        follower.communicate()
