"""Several changes in one request."""

from typing import Any

import pytest
import trio
from virtual.http_wire import Wire

from gossamer.peers import Peer


async def results(wire: Wire, *operations: Any) -> list[Any]:
    """Send a batch, and return the result of each operation."""
    reply = await wire.ask("POST", "/v1/batch", {"operations": list(operations)})
    assert reply.status == 200
    found: list[Any] = reply.json["results"]
    assert len(found) == len(operations)
    return found


async def test_each_operation_has_the_result_that_it_would_have_alone(
    wire: Wire, peer: Peer
) -> None:
    """The operations are carried out in their order."""
    one = {"service": "orders", "id": "one"}
    found = await results(
        wire,
        {"op": "register", **one, "port": 80, "ttl": 30},
        {"op": "register", **one, "port": 81, "ttl": 30},
        {"op": "register", "service": "orders", "port": 82},
        {"op": "heartbeat", **one},
        {"op": "report", **one, "status": "DOWN", "output": "no disk"},
        {"op": "deregister", **one, "owner": peer.name},
        {"op": "heartbeat", **one},
    )
    assert [each["status"] for each in found] == [201, 200, 201, 204, 200, 200, 404]
    assert (found[1]["instance"]["port"], found[4]["instance"]["output"]) == (81, "no disk")
    assert found[-1].keys() == {"status", "error", "field"}
    assert [each.port for each in peer.lookup("orders")] == [82]


async def test_what_is_refused_keeps_no_other_back(wire: Wire, peer: Peer) -> None:
    """Each refusal names its field, and the other operations are carried out."""
    one = {"service": "orders", "id": "one"}
    found = await results(
        wire,
        {"op": "end", **one},
        {**one},
        {"op": ["register"], **one},
        {"op": "register", **one},
        {"op": "register", "port": 80},
        {"op": "register", **one, "port": 0},
        {"op": "register", **one, "port": 80, "colour": "red"},
        {"op": "heartbeat", "service": "orders"},
        {"op": "heartbeat", "service": "orders", "id": 1},
        {"op": "report", **one},
        {"op": "deregister", **one, "port": 80},
        {"op": "register", **one, "port": 80},
    )
    assert [each.get("field") for each in found] == [
        *("op", "op", "op", "port", "service", "port", "colour", "id", "id", "status", "port", None)
    ]
    assert [each["status"] for each in found] == [400] * 11 + [201]
    assert [each.id for each in peer.lookup("orders")] == ["one"]


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ({}, 400),
        ({"operations": {}}, 400),
        ({"operations": ["heartbeat"]}, 400),
        ({"operations": [{}] * 65}, 413),
        ({"operations": [{}] * 64}, 200),
        ({"operations": []}, 200),
    ],
)
async def test_only_a_short_list_is_a_batch(wire: Wire, body: object, status: int) -> None:
    """Anything but a list of at most 64 operations is refused as a whole."""
    reply = await wire.ask("POST", "/v1/batch", body)
    assert reply.status == status
    assert status == 200 or reply.json["field"] == "operations"


async def test_other_tasks_run_during_a_large_batch(wire: Wire, peer: Peer) -> None:
    """They see a part of it, and its answer has all results in their order."""
    seen: set[int] = set()

    async def look() -> None:
        while True:
            seen.add(len(peer.lookup("orders")))
            await trio.lowlevel.checkpoint()

    one = {"op": "register", "service": "orders", "metadata": {"text": "x" * 500}}
    async with trio.open_nursery() as nursery:
        nursery.start_soon(look)
        found = await results(wire, *({**one, "port": port} for port in range(1, 65)))
        nursery.cancel_scope.cancel()
    assert [each["instance"]["port"] for each in found] == list(range(1, 65))
    assert seen - {0, 64}
