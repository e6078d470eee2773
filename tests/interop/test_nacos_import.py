"""Real clients of Nacos move to the mesh, as docs/guides/integrate/nacos.md describes.

A peer of another mesh takes the place of their old server.
"""

from contextlib import ExitStack
from pathlib import Path

import pytest
from real.importing import importing
from real.needed import only_all, outside_ci
from real.processes import Peers, eventually, meanwhile
from vendors.consul_programs import ask
from vendors.nacos_programs import Client, Kind, nacos_port, spring_service

LIMIT = 60.0


@pytest.mark.parametrize(
    "kinds",
    [pytest.param(("java", "javascript"), marks=only_all), ("python-3.2.0", "python-0.1.17")],
)
def test_clients_move_one_after_the_other(
    tmp_path: Path, peers: Peers, kinds: tuple[Kind, Kind]
) -> None:
    """Who has moved finds those that have not, and the mesh is never without an instance."""
    before, after = (f"127.0.0.1:{nacos_port()}" for _ in range(2))
    old, new = peers.start("old", "--nacos", before), peers.start("new", "--nacos", after)
    with ExitStack() as stack:

        def start(kind: Kind, server: str) -> Client:
            client = Client(tmp_path, kind, "orders", "orders.yaml", [server])
            stack.callback(client.kill)
            return client

        clients = [start(kind, before) for kind in kinds]
        eventually(lambda: len(old.lookup("orders")) == 2, LIMIT)
        options = ("--group", "DEFAULT_GROUP", "--kv", "--keep", "1")
        with importing(f"nacos://{before}", new, *options) as command:
            with meanwhile({"orders": lambda: new.lookup("orders")}):
                for number, kind in enumerate(kinds):
                    assert clients[number].stop() == 0
                    clients[number] = client = start(kind, after)
                    eventually(lambda found=client: len(found.known()["instances"]) == 2, LIMIT)
            old.kill()
            assert command.wait(LIMIT) == 0
        clients[1].change("2")
        eventually(lambda: clients[0].known()["setting"] == "2", LIMIT)


@outside_ci
def test_a_spring_service_that_has_moved_calls_one_that_has_not(
    tmp_path: Path, peers: Peers
) -> None:
    """It also has its settings, and hears of those that change at the old server."""
    before, after = (f"127.0.0.1:{nacos_port()}" for _ in range(2))
    peers.start("old", "--nacos", before)
    new = peers.start("new", "--nacos", after)

    def publish(greeting: str) -> None:
        form = f"dataId=orders.yaml&group=DEFAULT_GROUP&type=yaml&content=greeting:%20{greeting}"
        assert ask(before, "POST", f"/nacos/v1/cs/configs?{form}").status == 200

    publish("hello")
    with ExitStack() as stack:
        stock = spring_service(tmp_path, "stock", [before])
        stack.callback(stock.kill)
        stock.await_ready("/greeting")
        options = ("--group", "DEFAULT_GROUP", "--kv")
        stack.enter_context(importing(f"nacos://{before}", new, *options))
        orders = spring_service(tmp_path, "orders", [after])
        stack.callback(orders.kill)
        orders.await_ready("/call/stock")
        assert orders.ask("/greeting") == "hello"
        publish("goodbye")
        eventually(lambda: orders.ask("/greeting") == "goodbye", LIMIT, pause=0.1)


@only_all
def test_node_clients_of_one_host_keep_their_own_servers(tmp_path, peers):
    """It needs a port for each of them, as the guide says."""
    with ExitStack() as stack:
        for name in ("old", "new"):
            server = f"127.0.0.1:{nacos_port()}"
            peers.start(name, "--nacos", server)
            client = Client(tmp_path, "javascript", "orders", "orders.yaml", [server])
            stack.callback(client.kill)
            client.change(name)
            eventually(lambda client=client, name=name: client.known()["setting"] == name, LIMIT)
            path = "/nacos/v1/cs/configs?dataId=orders.yaml&group=DEFAULT_GROUP"
            assert ask(server, "GET", path).status == 200
