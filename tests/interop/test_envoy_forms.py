"""Each form of the protocol, with real clients."""

import json
import subprocess
import sys
import urllib.request
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from real.needed import only_all
from real.processes import Peers, eventually
from vendors.eureka_programs import CLIENTS, Program, ends, later_port
from vendors.xds_programs import ENVOY, Shop, bootstrap

FORMS = [
    "GRPC",
    "REST",
    *(
        pytest.param(each, marks=only_all)
        for each in ("DELTA_GRPC", "GRPC apart", "DELTA_GRPC apart")
    ),
]


def configure(form: str, xds: str, http: str, listen: str) -> Any:
    """Return a user's own configuration, made from our bootstrap."""
    kind, _, apart = form.partition(" ")
    printed = bootstrap("envoy", "--peer", http if kind == "REST" else xds, "--listen", listen)
    found = json.loads(printed)
    found["node"].pop("metadata", None)
    dynamic, static = found["dynamic_resources"], found["static_resources"]
    dynamic["ads_config"]["api_type"] = kind
    chain = static["listeners"][0]["filter_chains"][0]
    manager = chain["filters"][0]["typed_config"]
    # Without outside hosts, so that a service that is lost fails at once.
    del manager["http_filters"][:-1], static["clusters"][1:], static["listeners"][1:]
    static["listeners"][0]["filter_chains"] = [{"filters": chain["filters"]}]
    manager.pop("route_config", None)
    if kind == "REST" or apart:
        source = dynamic.pop("ads_config")
        if kind == "REST":
            source = {"api_type": kind, "cluster_names": ["localhost"], "refresh_delay": "0.1s"}
            static["clusters"][0]["name"] = "localhost"
            del static["clusters"][0]["typed_extension_protocol_options"]
        dynamic["cds_config"] = {"api_config_source": source}
    manager["rds"] = {"route_config_name": "gossamer", "config_source": dynamic["cds_config"]}
    return found


def call(listen: str, service: str) -> str:
    """Return who answers, or what fails."""
    request = urllib.request.Request(f"http://{listen}/", headers={"Host": service})
    try:
        with urllib.request.urlopen(request, timeout=10) as answer:
            return answer.read().decode()
    except OSError as error:
        getattr(error, "close", lambda: None)()
        return str(error)


@pytest.mark.parametrize("form", FORMS)
def test_a_restart_takes_nothing_away(peers: Peers, tmp_path: Path, form: str) -> None:
    """A service that is new after the restart does not wait for the end of the minute."""
    xds, http, gossip, listen = (f"127.0.0.1:{later_port()}" for _ in range(4))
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


@only_all
def test_grpc_serves_and_calls_with_a_port(peers: Peers, tmp_path: Path) -> None:
    """A server gets a listener for its address; a number in a target may mean a named port."""
    xds, port, file = f"127.0.0.1:{later_port()}", later_port(), tmp_path / "grpc.json"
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
