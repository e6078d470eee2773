"""The OpenAPI description: complete, correct, and true for random requests."""

import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
from real.needed import outside_ci
from virtual.http_wire import serve_lab
from virtual.whole_peers import Town

from gossamer.peers import Peer
from gossamer.peers.fronts.kv import KeyValueMount
from gossamer.peers.fronts.native import NativeLimits, NativeMount
from gossamer.peers.fronts.prometheus import PrometheusMount
from gossamer.peers.runtime.peer import http_front
from gossamer.peers.system.http import (
    EVERYTHING,
    Caller,
    HttpError,
    HttpFront,
    Mount,
    Query,
    Request,
    Route,
    begin_request,
)

# A registration may be the document of an instance; these fields of it are ignored.
IGNORED = {"verified", "suspect", "source", "registered_at", "updated_at", "output", "stamp", "rtt"}
IGNORED |= {"failing", "failing_reason", "failing_tentative", "failing_requests"}
IGNORED |= {"routed", "zone_from", "registered_with", "region_canary", "no_calls"}


class Noted(dict[str, Any]):
    """The fields of a body, which record the names that a handler reads."""

    def __init__(self) -> None:
        super().__init__()
        self.names = set[str]()

    def get(self, name: str, default: Any = None) -> Any:
        self.names.add(name)
        return super().get(name, default)

    def __getitem__(self, name: str) -> Any:
        self.names.add(name)
        return super().__getitem__(name)

    # Without this, `**fields` would read the values without the methods above.
    def __iter__(self) -> Iterator[str]:
        return super().__iter__()

    def __contains__(self, name: object) -> bool:
        self.names.add(str(name))
        return super().__contains__(name)


class NotedQuery(Noted, Query):
    """The parameters of a query, which record the names that a handler reads."""

    def every(self, name: str) -> tuple[str, ...]:
        return (self[name],)

    def under(self, prefix: str) -> dict[str, str]:
        return {"team": self[prefix]}


def _routes(peer: Peer) -> list[Route]:
    return [route for mount in _mounts(peer) for route in mount.routes(peer)]


def _mounts(peer: Peer, limits: NativeLimits = NativeLimits()) -> Sequence[Mount]:
    return NativeMount(peer, limits), KeyValueMount(peer.kv), PrometheusMount()


async def test_every_route_is_described(peer: Peer) -> None:
    """A new route needs a contract, and a docstring as its summary."""
    async with serve_lab(HttpFront(_mounts(peer)).server(peer)) as lab:
        told = (await lab.connect().get("/v1/openapi.json")).json["paths"]
    for route in _routes(peer):
        operation = told.get(route.pattern.replace("...", ""), {}).get(route.method.lower())
        assert operation, f"{route.method} {route.pattern} has no contract"
        assert operation["summary"], f"the handler of {route.pattern} has no docstring"


async def test_each_change_describes_the_refusal_of_durable_without_a_disk(peer):
    async with serve_lab(http_front(peer).server(peer)) as lab:
        paths = (await lab.connect().get("/v1/openapi.json")).json["paths"]
    conflicts = {
        operation["operationId"]: operation["responses"].get("409", {}).get("description", "")
        for methods in paths.values()
        for method, operation in methods.items()
        if method != "get"
    }
    assert [name for name, text in conflicts.items() if "`durable`" not in text] == []
    assert "too many drains" in conflicts["put_v1_drains"]


async def test_handlers_read_what_is_described_and_nothing_else(peer: Peer) -> None:
    """Users would rely on a described parameter or field that has no effect."""
    # With these values, a handler continues and reads the other fields.
    samples = {"service": "orders", "id": "one", "owner": "p1", "force": False, "values": {}}
    for route in _routes(peer):
        peer.register("orders", port=80, id="one")
        contract = route.contract
        assert contract is not None
        described = {each.name for each in contract.query}
        fields = set(getattr(contract.body, "__annotations__", ()))
        query, body = NotedQuery(), Noted()
        valid = {"cas": "0", "sort": "service", "region": "", "from": ""}
        query.update({name: valid.get(name, "1") for name in described})
        body.update({name: samples.get(name) for name in fields})
        request = Request(
            *(route.method, (), "", []),
            parameters={
                each: str(samples.get(each)) for each in re.findall(r"{(\w+)", route.pattern)
            },
            from_here=True,
            arguments=query,
            fields=body,
        )
        begin_request(Caller(None, EVERYTHING))  # as the server does before each handler
        with suppress(HttpError):
            route.handler(request)
        by_server = route.namespace.query if route.namespace else ()
        securing = {"durable", "replicas"} & described  # the server reads them too
        assert query.names | {*by_server, *securing} == described, route.pattern
        assert body.names | ({*IGNORED, *by_server} & fields) == fields, route.pattern


# The registry checks more than the description says, such as the characters of a name.
# A wrong stamp may be refused before a wrong field.
# A mesh with fewer peers than `replicas` asks for answers 503.
SETTINGS = """
[checks]
not_a_server_error.expected-statuses = ["2xx", "3xx", "4xx", 503]
positive_data_acceptance.enabled = false
negative_data_rejection.expected-statuses = [400, 403, 404, 405, 409, 412, 413, 415]

# A batch refuses an invalid operation in that operation's result, and carries out the others.
[[operations]]
include-path = "/v1/batch"
checks.negative_data_rejection.enabled = false
"""


@pytest.mark.long
@pytest.mark.processes
@outside_ci
async def test_a_peer_answers_as_described_whatever_is_asked(town: Town, tmp_path: Path) -> None:
    """Schemathesis makes 1,000 valid and invalid requests from the description."""
    (tmp_path / "schemathesis.toml").write_text(SETTINGS)
    peer = await town.start(1)
    front = HttpFront(_mounts(peer, NativeLimits(wait=0.01)), acknowledge=peer._saving.acknowledge)
    async with trio.open_nursery() as nursery:
        listen = partial(front.server(peer).listen, "127.0.0.1", 0)
        host, port = await nursery.start(listen)
        command = [
            *(sys.executable, "-m", "schemathesis.cli", "run"),
            f"http://{host}:{port}/v1/openapi.json",
            *("--seed", "1", "--max-examples", "5", "--no-color", "--generation-database", "none"),
            # The first never ends, and the second stops the peer.
            *("--exclude-path", "/v1/watch", "--exclude-path", "/v1/leave"),
            *("--exclude-name-regex", "^GET /v1/broadcasts"),  # these never end either
        ]
        run = partial(trio.run_process, command, cwd=tmp_path, check=False)
        with trio.fail_after(300):
            done = await run(capture_stdout=True, stderr=subprocess.STDOUT)
        nursery.cancel_scope.cancel()
    assert done.returncode == 0, done.stdout.decode()
