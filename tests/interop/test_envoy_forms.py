"""Each form of the protocol, with real clients."""

import json
import socket
import subprocess
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
from real.needed import only_all
from real.ports import free_address, free_port
from real.processes import Peers, eventually
from vendors.eureka_programs import CLIENTS, Program, ends
from vendors.xds_programs import ENVOY, Shop, bootstrap, call, configure

FORMS = [
    "GRPC",
    "REST",
    *(
        pytest.param(each, marks=only_all)
        for each in ("DELTA_GRPC", "GRPC apart", "DELTA_GRPC apart")
    ),
]


@pytest.mark.parametrize("form", FORMS)
def test_a_restart_takes_nothing_away(peers: Peers, tmp_path: Path, form: str) -> None:
    """A service that is new after the restart does not wait for the end of the minute."""
    xds, http, gossip, listen = (free_address() for _ in range(4))
    start = partial(peers.start, "peer", "--xds", xds, bind=gossip, http=http)
    peer = start()
    with ExitStack() as stack:
        a, b = Shop("envoy", tmp_path, stack).instances("a", "b")
        for service in ("orders", "bills"):
            peer.register(service, "a", address=a.address, port=a.port, ttl=600)
        file = tmp_path / "envoy.json"
        file.write_text(json.dumps(configure(form, xds, http, listen)))
        flags = ["-l", "warn", "--use-dynamic-base-id", "--concurrency", "1"]
        ends(stack, Program(tmp_path, "envoy", [str(ENVOY), "-c", str(file), *flags]))
        eventually(lambda: call(listen, "orders") == call(listen, "bills") == "a", 20)
        peer.kill()
        peer = start()
        for service in ("bills", "stock"):
            peer.register(service, "b", address=b.address, port=b.port, ttl=600)

        def has_news() -> bool:
            assert call(listen, "orders") == "a"
            return call(listen, "bills") == "b" and call(listen, "stock") == "b"

        eventually(has_news, 40)
        assert call(listen, "orders") == "a"


@pytest.mark.outside_ci
@pytest.mark.parametrize("form", ["DELTA_GRPC", "GRPC", "GRPC apart", "REST"])
def test_removals_leave_a_kept_pool_one_by_one(peers: Peers, tmp_path: Path, form: str) -> None:
    """The restarted peer sends an endpoint that it knows only from Envoy's version."""
    xds, http, gossip, listen = (free_address() for _ in range(4))
    start = partial(peers.start, "peer", "--xds", xds, bind=gossip, http=http)
    peer = start()

    def await_responses(*expected):
        eventually(lambda: {call(listen, "orders") for _ in range(10)} == set(expected), 30)

    with ExitStack() as stack:
        instances = Shop("envoy", tmp_path, stack).instances("a", "b")
        for name, instance in zip("ab", instances, strict=True):
            peer.register("orders", name, address=instance.address, port=instance.port)
        file = tmp_path / "envoy.json"
        file.write_text(json.dumps(configure(form, xds, http, listen)))
        flags = ["-l", "warn", "--use-dynamic-base-id", "--concurrency", "1"]
        ends(stack, Program(tmp_path, "envoy", [str(ENVOY), "-c", str(file), *flags]))
        await_responses("a", "b")
        peer.kill()
        peer = start()
        responses = ("b", "HTTP Error 503: Service Unavailable")
        for instance, response in zip(instances, responses, strict=True):
            peer.register(
                "orders", "x", address=instance.address, port=instance.port, status="DOWN"
            )
            peer.ask("DELETE", "/v1/services/orders/instances/x")
            await_responses(response)


@only_all
def test_envoy_returns_within_seconds_of_its_peer(peers, tmp_path):
    port, listen = free_port(), free_address()
    xds = f"127.0.0.1:{port}"
    command = [str(ENVOY), "--config-yaml", bootstrap("envoy", "--peer", xds, "--listen", listen)]
    with ExitStack() as stack:
        (a,) = Shop("envoy", tmp_path, stack).instances("a")
        with socket.create_server(("127.0.0.1", port)) as absent_peer:
            ends(stack, Program(tmp_path, "envoy", [*command, "--use-dynamic-base-id"]))
            # Envoy's default backoff reaches 30 s at the seventh attempt.
            for seconds in [60] + [4] * 12:
                absent_peer.settimeout(seconds)
                absent_peer.accept()[0].close()
        peers.start("peer", "--xds", xds).register("orders", "a", address=a.address, port=a.port)
        eventually(lambda: call(listen, "orders") == "a", 10)


@only_all
def test_grpc_serves_and_calls_with_a_port(peers: Peers, tmp_path: Path) -> None:
    """A server gets a listener for its address; a number in a target may mean a named port."""
    xds, port, file = free_address(), free_port(), tmp_path / "grpc.json"
    peer = peers.start("peer", "--xds", xds)
    file.write_text(bootstrap("grpc", "--peer", xds))
    python = ["env", f"GRPC_XDS_BOOTSTRAP={file}", sys.executable]
    with ExitStack() as stack:
        server = [*python, str(CLIENTS / "xds_server.py"), f"127.0.0.1:{port}"]
        ends(stack, Program(tmp_path, "server", server))
        (a,) = Shop("grpcio", tmp_path, stack).instances("a")
        peer.register("orders", "a", address=a.address, port=a.port, ports={"admin": port}, ttl=600)
        targets = [f"orders:{each}" for each in (a.port, 443, port)]
        command = [*python, str(CLIENTS / "xds_once.py"), *targets]
        expected = ["a", "a", "served"]
        eventually(lambda: subprocess.check_output(command, text=True).split() == expected, 20)
