"""Programs that use Nacos get peers in its place, and one of the peers fails or stops."""

import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Literal, get_args

import pytest
from real.needed import only_all
from real.processes import Peers, RunningPeer, eventually, meanwhile, throughout
from vendors.consul_programs import Client as ConsulClient, address, ask, dig
from vendors.eureka_programs import Programs, ends
from vendors.nacos_programs import (
    COMPILED,
    KINDS,
    USUAL,
    Client,
    Dubbo,
    Kind,
    nacos_port,
    spring_service,
)
from vendors.prometheus_program import Prometheus

Failure = Literal["killed", "frozen", "stopped"]

# Some clients need 40 s until they register at another peer. If their peer is frozen, one waits for
# an answer for 40 s, and may then ask the same peer again.
LIMIT = 150.0
SECRET = "a-token-of-shop-for-tests"
# The longest interval in which a program asks, and time for a busy machine.
SOON = 20.0

others = [pytest.param(each, marks=only_all) for each in ("frozen", "stopped")]
failures = pytest.mark.parametrize("failure", ["killed", *others])


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    """Yield a stack that ends programs with the test."""
    with ExitStack() as stack:
        yield stack


def owners(peer: RunningPeer, *services: str) -> dict[str, str]:
    """Return the owner of each instance of these services, also of the unhealthy ones."""
    found = [peer.ask("GET", f"/v1/services/{name}?all=true")[1] for name in services]
    return {each["id"]: each["owner"] for one in found for each in one.get("instances", ())}


def await_known(clients: list[Client], versions: dict[str, str], setting: str | None) -> None:
    """Wait until all clients know the versions of all instances, and the setting."""
    right = {"instances": versions, "setting": setting}

    def wrong() -> dict[str, object]:
        known = {each.kind: each.known() for each in clients}
        return {kind: found for kind, found in known.items() if found != right}

    with suppress(AssertionError):
        eventually(lambda: not wrong(), LIMIT, pause=0.1)
    assert not wrong(), right


def fail(peer: RunningPeer, failure: Failure) -> None:
    """Let a peer fail, or stop it as an operator does."""
    number = {"killed": signal.SIGKILL, "frozen": signal.SIGSTOP, "stopped": signal.SIGTERM}
    peer.signal(number[failure])


@pytest.mark.parametrize(
    ("kinds", "failure"),
    [
        pytest.param(USUAL, "killed", id="usual-killed"),
        pytest.param(COMPILED, "killed", id="compiled-killed", marks=only_all),
        *(pytest.param(KINDS, each, id=each, marks=only_all) for each in get_args(Failure)),
    ],
)
def test_clients_live_their_whole_life_with_peers(
    kinds: tuple[Kind, ...], failure: Failure, peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    """Clients of all languages see each other, and go on while their first peer fails."""
    servers = [f"127.0.0.1:{nacos_port()}" for _ in range(2)]
    # The other server does not answer yet, so all clients use this one.
    first = peers.start("first", "--nacos", servers[0])
    clients = [ends(stack, Client(tmp_path, kind, "shop", "shop.txt", servers)) for kind in kinds]
    versions = {each.address: "1" for each in clients}

    await_known(clients, versions, None)
    for number, each in enumerate(clients):
        version = versions[each.address] = f"2.{number}"
        each.change(version)
        await_known(clients, versions, version)

    second = peers.start("second", "--nacos", servers[1], "--join", first.gossip)
    eventually(lambda: len(owners(second, "shop")) == len(clients), LIMIT)
    everything = owners(second, "shop").keys()
    with meanwhile({"all are registered": lambda: owners(second, "shop").keys() >= everything}):
        fail(first, failure)
        second.register("shop", "late", address="127.0.0.1", port=80, metadata={"version": "3"})
        versions["127.0.0.1:80"] = "3"
        form = "dataId=shop.txt&group=DEFAULT_GROUP&content=3"
        assert ask(servers[1], "POST", f"/nacos/v1/cs/configs?{form}").status == 200
        await_known(clients, versions, "3")
        eventually(lambda: set(owners(second, "shop").values()) == {"second"}, LIMIT)
        if failure == "frozen":
            first.signal(signal.SIGCONT)
            eventually(lambda: owners(first, "shop") == owners(second, "shop"), LIMIT)
            await_known(clients, versions, "3")
    for each in clients:
        assert each.stop() == 0
    assert second.lookup("shop") == {"late"}


@only_all
def test_old_python_clients_stay_listed_while_they_move(peers, stack, tmp_path):
    """The SDK registers again only at a tick of its timer of 30 s, so they start spread over it.

    If it reconnects a second time, it closes the connection that has its instance.
    """
    servers = [f"127.0.0.1:{nacos_port()}" for _ in range(2)]
    first = peers.start("first", "--nacos", servers[0])
    clients = []
    for count in range(1, 7):
        clients.append(ends(stack, Client(tmp_path, "python-3.2.0", "shop", "shop.txt", servers)))
        eventually(lambda count=count: len(first.lookup("shop")) == count, LIMIT)
        time.sleep(5)
    second = peers.start("second", "--nacos", servers[1], "--join", first.gossip)
    everything, vanished = first.lookup("shop"), set()
    eventually(lambda: second.lookup("shop") == everything, LIMIT)
    throughout(lambda: second.lookup("shop") == everything, 30)

    def have_moved():
        listed = owners(second, "shop")
        vanished.update(everything - listed.keys())
        return listed == dict.fromkeys(everything, "second")

    def moves(instance_id):
        logs = tmp_path.glob(f"python-3.2.0-{instance_id.rpartition('-')[2]}/**/naming*.log")
        return sum(log.read_text().count("abandon prev connection") for log in logs)

    fail(first, "stopped")
    eventually(have_moved, LIMIT, pause=0.1)
    assert [each for each in vanished if moves(each) < 2] == []


@only_all
def test_dubbo_finds_providers_by_application(
    peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    """Two applications add themselves to the list of one interface, at once and at two peers."""
    servers = [f"127.0.0.1:{nacos_port()}" for _ in range(2)]
    first = peers.start("first", "--nacos", servers[0])
    second = peers.start("second", "--nacos", servers[1], "--join", first.gossip)

    def start(*names: str, at: list[list[str]]) -> list[Dubbo]:
        programs = [
            ends(stack, Dubbo(tmp_path, name, given, provides=name != "caller"))
            for name, given in zip(names, at, strict=True)
        ]
        eventually(lambda: all(each.is_loaded() for each in programs), LIMIT)
        for each in programs:
            each.begin()
        return programs

    def await_answers(*names: str) -> None:
        before = len(caller.calls())
        eventually(lambda: {*caller.calls()[before:]} >= {*names}, LIMIT, pause=0.2)

    # A client chooses among its servers at random, so each provider knows only one.
    start("north", "south", at=[servers[:1], servers[1:]])
    eventually(lambda: second.lookup("north") and first.lookup("south"), LIMIT)
    (caller,) = start("caller", at=[servers])
    await_answers("north", "south")
    settled = len(caller.calls())

    first.kill()
    # It can add itself only when the peer that is left decides on the list.
    start("east", at=[servers])
    await_answers("south", "east")
    assert "nobody" not in caller.calls()[settled:]


@only_all
@pytest.mark.parametrize("kinds", [KINDS, COMPILED], ids=["others", "compiled"])
def test_clients_log_in_with_a_token(
    kinds: tuple[Kind, ...], peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    """The token is the password, and the clients send it with every request."""
    tokens = tmp_path / "tokens.toml"
    tokens.touch(0o600)
    scopes = ["read", "register:shop", "kv:read:nacos/", "kv:write:nacos/"]
    tokens.write_text(f'[shop]\ntoken = "{SECRET}"\nscopes = {scopes}\n')
    server = f"127.0.0.1:{nacos_port()}"
    peers.start("first", "--nacos", server, "--http-token-file", str(tokens))
    clients = [
        ends(stack, Client(tmp_path, kind, "shop", "shop.txt", [server], SECRET)) for kind in kinds
    ]
    versions = {each.address: "1" for each in clients}
    for number, each in enumerate(clients):
        version = versions[each.address] = f"2.{number}"
        each.change(version)
        await_known(clients, versions, version)


@only_all
@failures
def test_spring_services_keep_calling_each_other(
    failure: Failure, peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    """Services call each other by name and hear of new settings, while their first peer fails."""
    servers = [f"127.0.0.1:{nacos_port()}" for _ in range(2)]
    first = peers.start("first", "--nacos", servers[0])
    orders, stock = (
        ends(stack, spring_service(tmp_path, name, servers)) for name in ("orders", "stock")
    )
    for caller, called in ((orders, stock), (stock, orders)):
        caller.await_ready(f"/call/{called.name}")

    def greet(server: str, greeting: str) -> None:
        """Publish a setting, and wait until the service has it."""
        form = f"dataId=orders.yaml&group=DEFAULT_GROUP&type=yaml&content=greeting:%20{greeting}"
        assert ask(server, "POST", f"/nacos/v1/cs/configs?{form}").status == 200
        eventually(lambda: orders.ask("/greeting") == greeting, LIMIT, pause=0.1)

    greet(servers[0], "hello")
    second = peers.start("second", "--nacos", servers[1], "--join", first.gossip)
    eventually(lambda: second.lookup("stock"), LIMIT)
    calls = {
        "a call of stock": lambda: orders.ask("/call/stock") == "stock",
        "a call of orders": lambda: stock.ask("/call/orders") == "orders",
    }
    with meanwhile(calls):
        fail(first, failure)
        greet(servers[1], "goodbye")
        eventually(lambda: {*owners(second, "orders", "stock").values()} == {"second"}, LIMIT)
        if failure == "frozen":
            first.signal(signal.SIGCONT)
            eventually(lambda: owners(first, "stock") == owners(second, "stock"), LIMIT)
    stock.stop()
    assert not second.lookup("stock")


def test_an_instance_of_nacos_is_found_by_all_until_it_stops(
    peers: Peers, programs: Programs, stack: ExitStack, tmp_path: Path
) -> None:
    """A Spring service registers; clients of Eureka and Consul, DNS and Prometheus follow it."""
    nacos = f"127.0.0.1:{nacos_port()}"
    first = peers.start("first", "--nacos", nacos)
    fronts = ("--consul", "127.0.0.1:0", "--dns", "127.0.0.1:0")
    second = peers.start("second", "--join", first.gossip, *fronts)
    shop = ends(stack, spring_service(tmp_path, "shop", [nacos]))
    eureka = programs.client("python", "finder", [f"http://{second.http}/eureka"])
    consul = ends(
        stack, ConsulClient(tmp_path, "python", "watcher", [address(second, "consul")], "shop")
    )
    prometheus = ends(stack, Prometheus(tmp_path, [second]))
    netloc = f"127.0.0.1:{shop.port}"

    def ports_in_dns() -> list[str]:
        return [line.split()[2] for line in dig(second, "shop.service.consul", "SRV")]

    sees = {
        "a client of Eureka": lambda: "UP" in eureka.known("shop").values(),
        "a client of Consul": lambda: "passing" in consul.known().values(),
        "dig": lambda: ports_in_dns() == [str(shop.port)],
        "Prometheus": lambda: netloc in prometheus.targets("eureka"),
    }
    for name, condition in sees.items():
        eventually(condition, LIMIT, pause=0.1, what=name)
    shop.stop()
    # The clients ask each second, or wait for changes; Prometheus looks every 5 s.
    for name, condition in sees.items():
        eventually(lambda condition=condition: not condition(), SOON, pause=0.1, what=name)
