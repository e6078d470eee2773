"""The guide's gRPC handler marks its instance when its database fails."""

from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from manual import code_blocks, manual_page

from gossamer import PeerConfig, run_in_thread

pytestmark = [pytest.mark.extras, pytest.mark.sockets]


def _refuse(_request):
    raise ConnectionRefusedError


def test_a_server_without_its_database_is_failing():
    import grpc

    (example,) = (
        block for block in code_blocks(manual_page("grpc.md"), "python") if "except" in block
    )
    with run_in_thread(PeerConfig(bind="127.0.0.1:0")) as peer, ThreadPoolExecutor(1) as threads:
        names = {"peer": peer, "grpc": grpc, "database": SimpleNamespace(load=_refuse)}
        exec(example, names)
        methods = {"Get": grpc.unary_unary_rpc_method_handler(names["get_item"])}
        server = grpc.server(threads, [grpc.method_handlers_generic_handler("Stock", methods)])
        address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        try:
            with grpc.insecure_channel(address) as channel, pytest.raises(grpc.RpcError) as error:
                channel.unary_unary("/Stock/Get")(b"", timeout=30)
        finally:
            server.stop(None).wait()
        assert error.value.code() is grpc.StatusCode.UNAVAILABLE
        assert peer.lookup("stock")[0].failing
