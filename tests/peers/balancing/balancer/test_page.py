"""The examples of docs/guides/embed/balance.md do what the page says."""

import re
import socket
from dataclasses import replace
from typing import Any, get_args

import httpx
import pytest
from manual import manual_page
from samples.balanced import Shown, instance

from gossamer.balance import Balancer, PolicyName
from gossamer.peers import Instance, NoInstanceError

_PAGE = manual_page("balance.md").read_text()
_BLOCKS = re.findall(r"^```python\n(.*?)^```$", _PAGE, re.DOTALL | re.MULTILINE)


async def test_the_examples_run(monkeypatch) -> None:
    """All examples run one after the other, with a service that refuses the third connection."""
    asked = []

    def get(url):
        asked.append(httpx.URL(url).path)
        if asked.count("/health") == 3:
            asked.append("refused")
            raise httpx.ConnectError("refused")
        return httpx.Response(503)

    async def fetch_async(chosen: Instance, path: str) -> str:
        return path

    peer = Shown(*(instance(port, zone="eu-1a") for port in (1, 2)))
    peer.wait_for = lambda service, timeout: peer.lookup(service)
    monkeypatch.setattr("gossamer.start_peer", lambda config: peer)
    monkeypatch.setattr(httpx, "get", get)
    names: dict[str, Any] = {"fetch_async": fetch_async}
    assert len(_BLOCKS) == 6
    for block in _BLOCKS:
        exec(block, names)
    assert await names["price"]() == "/price"
    assert asked == ["/health", "/cart", "/health", "/health", "refused", "/health"]
    assert {each.port for each in names["tried"]} == {1, 2}
    assert names["orders"].statistics()["failures"] == 2
    assert isinstance(names["few"], Balancer)


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("count", "attempts", "error"), [(2, 2, NoInstanceError), (4, 3, httpx.TransportError)]
)
def test_the_retry_loop_moves_on_from_a_closed_port(monkeypatch, count, attempts, error):
    monkeypatch.setenv("no_proxy", "*")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address, port = closed.getsockname()
        peer = Shown(*(replace(instance(n), address=address, port=port) for n in range(count)))
        names = {"orders": Balancer(peer, "orders")}
        exec(_BLOCKS[0].partition("peer = ")[0], names)
        [loop] = [block for block in _BLOCKS if "may_retry" in block]
        with pytest.raises(error):
            exec(loop, names)
    assert len({tried.id for tried in names["tried"]}) == attempts


def test_the_table_has_every_policy() -> None:
    """The page says when to use each policy."""
    named = set(re.findall(r'^\| `"([a-z0-9-]+)"`', _PAGE, re.MULTILINE))
    assert named == set(get_args(PolicyName)) - {"round_robin"}
