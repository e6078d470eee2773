"""The programs of the guide to gRPC work as written."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

pytest.importorskip("grpc")

import grpc
from manual import code_blocks, manual_page
from real.namespaces import needs_namespaces
from real.processes import eventually
from real.shells import shells_in
from samples.certificates import identity

from gossamer import GrpcCheck, PeerConfig, run_in_thread
from gossamer.contrib.grpc import channel

pytestmark = [pytest.mark.extras, pytest.mark.sockets]

LIMIT = 60
CALL_FOREVER = """
    import time
    while True:
        print("got", count("tea", timeout=30), flush=True)
        time.sleep(0.01)
"""


def example(text):
    return next(block for block in code_blocks(manual_page("grpc.md"), "python") if text in block)


class TestInNamespaces:
    pytestmark = needs_namespaces()

    def test_a_server_stops_without_a_failed_call(self, tmp_path):
        (tmp_path / "server.py").write_text(example("# server.py"))
        (tmp_path / "caller.py").write_text(example("# caller.py") + CALL_FOREVER)

        def are_both_up():
            listed = servers.run("gossamer lookup stock")
            return ":50051" in listed and ":50052" in listed

        def wait_for_calls():
            enough = caller.output().count("got 12") + 20
            eventually(lambda: caller.output().count("got 12") > enough, LIMIT)

        with shells_in(tmp_path) as open_shell:
            servers, caller = open_shell(), open_shell()
            open_shell().type("gossamer run --bind 127.0.0.1:7940 --http 127.0.0.1:8761")
            eventually(lambda: "alive" in servers.run("gossamer members"), LIMIT, pause=0.5)
            caller.type("python caller.py")
            servers.run("python server.py 50051 & first=$!; python server.py 50052 &")
            eventually(are_both_up, LIMIT, pause=0.5)
            wait_for_calls()
            assert "exit 0" in servers.run("kill $first; wait $first; echo exit $?")
            wait_for_calls()


class StockStub:
    def __init__(self, channel):
        self.Count = channel.unary_unary("/shop.Stock/Count")
        self.Take = channel.unary_unary("/shop.Stock/Take")


@pytest.fixture
def shop():
    """`serve` registers a server with a handler, and `run` returns the stub of an example."""

    def serve(handler, credentials=None, **fields):
        from grpc_health.v1 import health, health_pb2_grpc

        methods = dict.fromkeys(["Count", "Take"], grpc.unary_unary_rpc_method_handler(handler))
        threads = stack.enter_context(ThreadPoolExecutor(1))
        server = grpc.server(threads, [grpc.method_handlers_generic_handler("shop.Stock", methods)])
        health_pb2_grpc.add_HealthServicer_to_server(health.HealthServicer(), server)
        if credentials:
            port = server.add_secure_port("127.0.0.1:0", credentials)
        else:
            port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        stack.callback(lambda: server.stop(None).wait())
        peer.register("stock", port=port, **fields)
        peer.wait_for("stock", timeout=LIMIT)

    def run(text):
        exec(example(text), names)
        return names["stock"]

    with ExitStack() as stack:
        peer = stack.enter_context(run_in_thread(PeerConfig(bind="127.0.0.1:0")))
        names = {"peer": peer, "grpc": grpc, "Path": Path, "StockStub": StockStub}
        names["ThreadPoolExecutor"] = ThreadPoolExecutor
        names["channel"] = lambda *args, **kwargs: stack.enter_context(channel(*args, **kwargs))
        yield SimpleNamespace(serve=serve, run=run, names=names)


def test_the_short_examples_reach_a_server(shop):
    shop.serve(lambda *_: b"12")
    for text in "keepalive", "subset", "import channel":
        assert shop.run(text).Count(b"", timeout=LIMIT) == b"12"
    shop.run("async_channel")
    assert asyncio.run(shop.names["count"](b"")) == b"12"


def test_the_policy_repeats_only_its_method(shop):
    def fail(request, context):
        requests.append(request)
        context.abort(grpc.StatusCode.UNAVAILABLE, "no database")

    requests = []
    shop.serve(fail)
    stock = shop.run("retryPolicy")
    for method, request in (stock.Count, b"count"), (stock.Take, b"take"):
        with pytest.raises(grpc.RpcError, match="no database"):
            method(request, timeout=LIMIT)
    assert requests == [b"count"] * 4 + [b"take"]


def test_tls_with_its_health_check(shop, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("ca.pem").write_bytes(pem := identity("stock").pem)
    credentials = grpc.ssl_server_credentials([(pem, pem)])
    shop.serve(lambda *_: b"12", credentials, check=GrpcCheck(tls=True, verify=False))
    assert shop.run("ca.pem").Count(b"", timeout=LIMIT) == b"12"
