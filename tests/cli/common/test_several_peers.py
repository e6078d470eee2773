"""Commands take the list of peers that `attach` takes."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from real.command_line import LIMIT, gossamer, spawn
from real.processes import peers_in

pytestmark = [pytest.mark.processes, pytest.mark.sockets]


@pytest.fixture(scope="module")
def peer(tmp_path_factory):
    with peers_in(tmp_path_factory.mktemp("logs")) as peers:
        started = peers.start("a")
        gossamer("register", "web", "--id", "web-1", "--port", "80", http=started.http)
        gossamer("kv", "put", "mode", "fast", http=started.http)
        yield started


@pytest.fixture
def absent():
    """An address that refuses connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


@pytest.mark.parametrize(
    "line",
    [
        "kv get mode",
        "kv put other 1",
        "lookup web",
        "members",
        "info",
        "undrain web web-1",
        "maintenance on --zone nowhere",
        "simulate from-mesh",
    ],
)
def test_a_command_uses_the_first_peer_that_accepts(peer, absent, line):
    result = gossamer(*line.split(), GOSSAMER_HTTP=f"{absent},{peer.http}")
    assert result.code == 0, result.err


@pytest.mark.parametrize("line", ["members", "simulate from-mesh"])
@pytest.mark.parametrize("form", ["http://{}, http://{}", "{} {}", "{},{},"])
def test_each_form_of_the_list_works_in_each_place(peer, absent, line, form):
    listed = form.format(absent, peer.http)
    for result in (
        gossamer(*line.split(), http=listed),
        gossamer(*line.split(), GOSSAMER_HTTP=listed),
        gossamer("--http", listed, *line.split()),
    ):
        assert result.code == 0, result.err


@pytest.mark.parametrize(
    "line",
    [
        "register web --port 81",
        "ready",
        "reload",
        "leave",
        "join 127.0.0.1:1",
        "part b",
        "debug report.tar.gz",
        "keys add plain",
        "keys use plain",
        "maintenance on",
        "maintenance off",
    ],
)
def test_a_command_for_its_own_peer_uses_only_the_first(peer, absent, line):
    result = gossamer(*line.split(), GOSSAMER_HTTP=f"{absent},{peer.http}")
    assert result.code == 3
    assert f"No peer responds at {absent} (" in result.err


def test_exec_registers_only_at_the_first(peer, absent):
    def run(*addresses):
        words = "exec", "job", "--port", "none", "--http", ",".join(addresses), "--", "echo", "ran"
        process = spawn(*words)
        return *process.communicate(timeout=LIMIT), process.returncode

    assert run(peer.http, absent)[::2] == ("ran\n", 0)
    _, errors, _ = run(absent, peer.http)
    assert f"No peer responds at {absent} (" in errors


def test_a_write_without_a_response_is_not_sent_again(peer):
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(LIMIT)

        def read_and_close():
            with listener.accept()[0] as connection:
                return connection.recv(1000)

        received = pool.submit(read_and_close)
        listed = f"127.0.0.1:{listener.getsockname()[1]},{peer.http}"
        assert gossamer("kv", "put", "once", "1", http=listed).code == 3
        assert received.result().startswith(b"PUT /v1/kv/once")
    assert gossamer("kv", "get", "once", http=peer.http).code == 1


def test_of_repeated_options_the_last_wins(peer, absent):
    assert gossamer("members", "--http", peer.http, "--http", absent).code == 3


def test_errors_name_the_addresses(absent):
    result = gossamer("members", http=f"{absent},http://{absent}")
    assert result.code == 3
    assert f"{absent} (Connection refused), http://{absent} (" in " ".join(result.err.split())
    result = gossamer("members", http=f"{absent},ftp://b")
    assert result.code == 2
    assert "'ftp://b' is neither" in result.err


def test_a_suggestion_names_the_peer_that_has_responded(peer, absent):
    result = gossamer("drain", "web", "web-1", GOSSAMER_HTTP=f"{absent},{peer.http}")
    assert f"--http {peer.http}'" in " ".join(result.err.split())
