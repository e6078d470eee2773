"""Tools and frameworks for Consul go on working while one of two peers dies."""

import json
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from real.needed import only_all
from real.ports import free_address
from real.processes import Peers, RunningPeer, eventually
from vendors.consul_programs import LIMIT, PROGRAMS, address, ask, needs_consul, spring_service
from vendors.eureka_programs import BUILD, Program, ends

pytestmark = [needs_consul, only_all]


@pytest.fixture
def mesh(peers: Peers) -> list[RunningPeer]:
    return peers.mesh(2, "--consul", "127.0.0.1:0")


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def run(*command: object, input: str = "") -> str:
    """Return the output of a command that succeeds."""
    words = list(map(str, command))
    done = subprocess.run(
        words, input=input, capture_output=True, text=True, timeout=LIMIT, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_spring_uses_its_token_for_settings_and_services(
    peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    token, tokens = "6d0b6f0e5dd3a2b4c1c7f0a9e8d7c6b5", tmp_path / "tokens.toml"
    # A check of a loopback address needs `operate`.
    scopes = ["operate", "register:*", "kv:read:config/", "kv:write:config/"]
    tokens.write_text(f'[spring]\ntoken = "{token}"\nscopes = {json.dumps(scopes)}\n')
    tokens.chmod(0o600)
    one, two = (free_address() for _ in range(2))
    guarded = ("--http-token-file", str(tokens))
    second = peers.start("second", "--consul", two, *guarded)
    first = peers.start("first", "--consul", one, "--join", second.gossip, *guarded)
    assert ask(one, "GET", "/v1/catalog/services").status == 401

    def greet(text: str) -> None:
        path = f"/v1/kv/config/application/greeting?token={token}"
        assert ask(two, "PUT", path, text).json is True

    greet("hello")
    renews = {"enabled": True, "ttl": "3s", "reregister-service-on-failure": True}
    stock = ends(stack, spring_service(tmp_path, "stock", one, token, heartbeat=renews))
    orders = ends(stack, spring_service(tmp_path, "orders", two, token))
    for caller, called in ((orders, stock), (stock, orders)):
        caller.await_ready(f"/call/{called.name}")
        assert caller.ask("/greeting") == "hello"

    first.kill()
    greet("again")
    eventually(lambda: orders.ask("/greeting") == "again", LIMIT, pause=0.1)
    orders.await_ready("/call/orders")
    peers.start("first", "--consul", one, "--join", second.gossip, *guarded)
    passing = f"/v1/health/service/stock?passing&token={token}"
    own = f"/v1/agent/services?token={token}"
    eventually(lambda: "stock" in ask(one, "GET", own).body, LIMIT, pause=0.1)
    eventually(lambda: ask(two, "GET", passing).json, LIMIT, pause=0.1)
    eventually(lambda: stock.ask("/greeting") == "again", LIMIT, pause=0.1)
    for caller, called in ((orders, stock), (stock, orders)):
        caller.await_ready(f"/call/{called.name}")


@pytest.mark.skipif(
    not (BUILD / "consul-template").exists(),
    reason="`make interop-all` builds consul-template",
)
def test_consul_template_follows_services_and_keys(
    peers: Peers, mesh: list[RunningPeer], stack: ExitStack, tmp_path: Path
) -> None:
    """It asks the peer that dies, and a new peer takes its address; the name has another case."""
    first, second = mesh
    one, two = (address(each, "consul") for each in mesh)
    source, result = tmp_path / "template", tmp_path / "result"
    source.write_text('{{key "app/mode"}}{{range service "orderservice"}} {{.Port}}{{end}}')
    command = [str(BUILD / "consul-template"), f"-consul-addr={one}"]
    ends(stack, Program(tmp_path, "template", [*command, f"-template={source}:{result}"]))

    def renders(text: str) -> None:
        eventually(lambda: result.exists() and result.read_text() == text, LIMIT, what=text)

    def register(consul: str, port: int) -> None:
        service = json.dumps({"Name": "OrderService", "ID": f"o-{port}", "Port": port})
        assert ask(consul, "PUT", "/v1/agent/service/register", service).status == 200

    register(one, 81)
    register(two, 82)
    ask(two, "PUT", "/v1/kv/app/mode", "blue")
    renders("blue 81 82")
    first.kill()
    register(two, 83)
    ask(two, "PUT", "/v1/kv/app/mode", "green")
    peers.start("peer-2", "--consul", one, "--join", second.gossip)
    renders("green 82 83")


def test_keys_with_folders_are_imported_and_outlive_their_peer(mesh: list[RunningPeer]) -> None:
    one, two = (f"-http-addr={address(each, 'consul')}" for each in mesh)
    values = {"app/": b"", "app/db/": b"", "app/db/host": b"pg", "app/raw": b"\xff", "empty/": b""}
    keys = [
        {"key": key, "flags": flags, "value": b64encode(value).decode()}
        for flags, (key, value) in enumerate(values.items())
    ]
    consul = PROGRAMS / "consul"
    run(consul, "kv", "import", one, "-", input=json.dumps(keys))
    eventually(lambda: json.loads(run(consul, "kv", "export", two)) == keys, LIMIT, pause=0.1)
    mesh[0].kill()
    assert json.loads(run(consul, "kv", "export", two)) == keys
    assert "members = 2" in run(consul, "info", two)
    run(consul, "kv", "delete", "-recurse", two, "app/")
    assert run(consul, "kv", "get", "-keys", two, "").split() == ["empty/"]


def test_routes_are_saved_as_fabio_saves_them(mesh: list[RunningPeer]) -> None:
    """A version of one peer counts at the other, and an editor with an old one is refused."""
    one, two = (address(each, "consul") for each in mesh)
    routes = BUILD / "consul-routes"

    def version_of(text: str, consul: str) -> str:
        eventually(lambda: run(routes, consul).partition(" ")[2] == text, LIMIT, pause=0.1)
        return run(routes, consul).partition(" ")[0]

    def save(consul: str, version: str, text: str) -> bool:
        """Ask again, as a user would, while the peer that decides refuses."""
        said: list[str] = []

        def answers() -> bool:
            command = [str(routes), consul, version, text]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            said.append(done.stdout)
            return done.returncode == 0

        eventually(answers, LIMIT, pause=0.5)
        return said[-1] == "true"

    assert save(one, version_of("", one), "route add a")
    old = version_of("route add a", one)
    ask(one, "PUT", "/v1/kv/fabio/noroute.html", "another key")
    assert save(two, old, "route add b")
    assert not save(one, old, "route add lost")
    new = version_of("route add b", one)
    mesh[0].kill()
    assert save(two, new, "route add c")
    assert not save(two, new, "route add lost")
    version_of("route add c", two)
