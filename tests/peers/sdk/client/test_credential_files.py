"""Clients follow their credential files, and everyone is told of a certificate's end."""

import asyncio
import logging
import signal
import socket
from contextlib import ExitStack
from pathlib import Path
from secrets import token_hex

import anyio
import pytest
import trio
from real.command_line import gossamer, spawn
from real.ports import free_address
from real.processes import eventually, throughout
from samples.certificates import identity

from gossamer import GossamerError, PeerConfig, run_in_thread
from gossamer.client import AsyncClient, AttachedPeer, Client, attach

pytestmark = [pytest.mark.sockets, pytest.mark.extras]

OLD, NEW = "o" * 40, "n" * 40
LIMIT = 30


def write(name, content):
    Path("draft").touch(0o600)
    Path("draft").write_bytes(content)
    Path("draft").replace(name)


def allow(*tokens):
    write("tokens.toml", f'[ops]\ntoken = {list(tokens)}\nscopes = ["all"]'.encode())


def issue(ca_name, peer_seconds=86_400, client_seconds=86_400):
    ca = identity(ca_name)
    write("ca.pem", ca.public)
    write("peer.pem", identity("127.0.0.1", ca, peer_seconds).pem)
    write("client.pem", identity("orders", ca, client_seconds).pem)


@pytest.fixture
def config(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("gossamer.peers.inputs.watched_files.POLL_INTERVAL", 0.0)
    address = free_address()
    issue("first")
    allow(OLD, NEW)
    write("token", OLD.encode())
    monkeypatch.setenv("GOSSAMER_HTTP", f"https://{address}")
    monkeypatch.setenv("GOSSAMER_TOKEN_FILE", "token")
    monkeypatch.setenv("GOSSAMER_CACERT", "ca.pem")
    monkeypatch.setenv("GOSSAMER_CERT", "client.pem")
    files = {"http_cert": "peer.pem", "http_key": "peer.pem", "http_client_ca": "ca.pem"}
    return PeerConfig(bind="127.0.0.1:0", http=address, http_token_file="tokens.toml", **files)


@pytest.fixture(params=["attach", "Client", "asyncio", "trio"])
def connect(request):
    """Return a function that makes a client, and returns one that sends a request with it."""

    def connect():
        if request.param in ("attach", "Client"):
            return stack.enter_context(Client() if request.param == "Client" else attach()).info
        client, runner = AsyncClient(), stack.enter_context(asyncio.Runner())
        run = trio.run if request.param == "trio" else lambda method: runner.run(method())
        stack.callback(run, client.aclose)
        return lambda: run(client.info)

    with ExitStack() as stack:
        yield connect


def succeeds(send):
    try:
        return send()
    except GossamerError:
        return False


def test_a_client_takes_new_files_and_keeps_the_last_good_ones(config, connect, caplog):
    with run_in_thread(config):
        send = connect()
        send()
    issue("second")
    allow(NEW)
    write("token", NEW.encode())
    with run_in_thread(config):
        eventually(lambda: succeeds(send), LIMIT)
        for damaged in (b"", b"abc", NEW[:20].encode(), b"part-of-a-third-token", b"two words"):
            write("token", damaged)
            send()
            send()
    Path("token").unlink()
    write("client.pem", Path("client.pem").read_bytes()[:-100])
    with run_in_thread(config):
        eventually(lambda: succeeds(send), LIMIT)
    assert caplog.text.count("stays in use") == 7


def test_a_client_expects_the_name_that_commands_expect(config, connect, monkeypatch):
    write("peer.pem", identity("web-1", ca := identity("second")).pem)
    write("client.pem", identity("orders", ca).pem)
    write("ca.pem", ca.public)
    with run_in_thread(config) as peer:
        monkeypatch.setenv("GOSSAMER_TLS_SERVER_NAME", "web-1")
        assert connect()().name == peer.name
        with attach() as program:
            attach_as_keeper, arguments = program._how_attached()
        monkeypatch.setenv("GOSSAMER_TLS_SERVER_NAME", "web-2")
        with attach_as_keeper(**arguments) as keeper:
            assert keeper.info().name == peer.name
        with pytest.raises(GossamerError, match="web-2"):
            connect()()


def test_an_async_client_connects_while_the_applications_threads_are_busy(config):
    async def get_info():
        threads = anyio.to_thread.current_default_thread_limiter()
        while threads.available_tokens:
            threads.acquire_on_behalf_of_nowait(object())
        async with AsyncClient.from_env() as client:
            return await client.info()

    with run_in_thread(config) as peer:
        assert asyncio.run(get_info()).name == peer.name


def test_an_idle_program_stays_attached_when_its_old_token_is_revoked(config, caplog):
    caplog.set_level(logging.INFO, "gossamer")
    with run_in_thread(config) as peer, AttachedPeer.from_env(first_wait=LIMIT) as program:
        program.lookup("orders")
        write("token", NEW.encode())
        eventually(lambda: "/token again" in caplog.text, LIMIT)
        throughout(lambda: program.attached_to, 1)
        allow(NEW)
        peer.reload()
        throughout(lambda: "lost its peer" not in caplog.text, 6)


def test_the_error_says_that_the_certificate_has_expired(config, connect):
    issue("first", peer_seconds=-60)
    with run_in_thread(config) as peer:
        with pytest.raises(GossamerError, match="certificate has expired"):
            connect()()
        result = gossamer("info", http=f"https://{peer.info().http_address}")
    assert (result.code, "--cacert" in result.err) == (3, False)
    assert "expired); renew" in result.err


def test_the_error_says_that_the_clients_own_certificate_has_expired(config, connect):
    issue("first", client_seconds=-60)
    with run_in_thread(config) as peer:
        with pytest.raises(GossamerError, match="this client's certificate has expired"):
            connect()()
        result = gossamer("info", http=f"https://{peer.info().http_address}")
    assert (result.code, "certificate has expired; renew" in result.err) == (3, True)


def test_the_error_names_a_certificate_that_the_peer_refuses(config, connect):
    write("client.pem", identity("stranger").pem)
    with run_in_thread(config) as peer:
        with pytest.raises(GossamerError, match="may refuse this client's certificate"):
            connect()()
        result = gossamer("info", http=f"https://{peer.info().http_address}")
    assert (result.code, "start one" in result.err) == (3, False)
    assert "may refuse the certificate client.pem" in " ".join(result.err.split())


def assert_only_the_new_token_is_used(peer, read):
    """Each `read` lets a stream get a change."""
    write("token", NEW.encode())

    def is_old_one_unused():
        read()
        before = peer.info().tokens
        read()
        after = peer.info().tokens
        return after["ops:1"] == before["ops:1"] and after["ops:2"] != before["ops:2"]

    eventually(is_old_one_unused, LIMIT)


@pytest.mark.parametrize("is_async", [False, True])
def test_a_watch_leaves_its_old_token_before_that_is_revoked(config, is_async):
    with run_in_thread(config) as peer, ExitStack() as stack:
        if is_async:
            client, runner = AsyncClient.from_env(), stack.enter_context(asyncio.Runner())
            watch = client.kv.watch("k")
            stack.callback(lambda: (runner.run(watch.aclose()), runner.run(client.aclose())))
        else:
            watch = stack.enter_context(stack.enter_context(Client.from_env()).kv.watch("k"))

        def read():
            written = peer.kv.put("k", "v")
            assert (runner.run(anext(watch)) if is_async else next(watch)).stamp == written.stamp

        read()
        assert_only_the_new_token_is_used(peer, read)


@pytest.mark.processes
def test_a_streaming_command_leaves_its_old_token_before_that_is_revoked(config):
    with run_in_thread(config) as peer, spawn("kv", "watch") as process, ExitStack() as stack:
        stack.callback(process.kill)

        def read():
            peer.kv.put("k", value := token_hex(4))
            assert value in process.stdout.readline()

        read()
        assert_only_the_new_token_is_used(peer, read)


@pytest.mark.processes
def test_exec_leaves_its_old_token_before_that_is_revoked(config):
    """The peer counts an open stream as a use once a second, and `exec` has one."""

    def is_old_one_unused():
        used = peer.info().tokens
        return used["ops:2"] and used["ops:2"] - used["ops:1"] > 3

    with run_in_thread(config) as peer, socket.create_server(("127.0.0.1", 0)) as listener:
        port, http = str(listener.getsockname()[1]), f"https://{config.http}"
        flags = "--port", port, "--http", http, "--grace", "0"
        with spawn("exec", "web", *flags, "--", "sleep", "600") as process, ExitStack() as stack:
            stack.callback(process.terminate)
            eventually(lambda: peer.lookup("web"), LIMIT)
            write("token", NEW.encode())
            eventually(is_old_one_unused, LIMIT)
            assert [instance.failing for instance in peer.lookup("web")] == [False]


def test_a_client_may_get_its_new_token_before_the_peer(config, connect):
    allow(OLD)
    with run_in_thread(config) as peer:
        send = connect()
        write("token", NEW.encode())
        send()
        allow(NEW)
        peer.reload()
        eventually(lambda: succeeds(send), LIMIT)
        allow("x" * 40)
        peer.reload()
        assert not succeeds(send)


@pytest.mark.processes
def test_streaming_commands_continue_with_a_new_token_and_miss_nothing(config):
    # How often each prints the name that is deleted while it has no stream.
    deletions = {"watch": 2, "kv watch": 2, "events -f --kind key": 2, "broadcasts --kept": 1}

    def publish(name):
        peer.register(name, port=80, id="a")
        peer.kv.put(name, "1")
        peer.broadcast(name, b"")

    def lines_with(name):
        outputs = {command: Path(command).read_text().splitlines() for command in deletions}
        return {command: sum(name in line for line in outputs[command]) for command in outputs}

    with run_in_thread(config) as peer, ExitStack() as stack:
        publish("unchanged")
        publish("doomed")
        processes = []
        for command in deletions:
            output = stack.enter_context(Path(command).open("w"))
            processes.append(stack.enter_context(spawn(*command.split(), stdout=output)))
            stack.callback(processes[-1].kill)
        eventually(lambda: all(lines_with("doomed").values()), LIMIT)
        for process in processes:
            process.send_signal(signal.SIGSTOP)
        write("token", NEW.encode())
        allow(NEW)
        peer.reload()
        eventually(lambda: not peer.info().counters["http_connections_open"], LIMIT)
        peer.deregister("doomed", "a")
        peer.kv.delete("doomed")
        publish("latest")
        for process in processes:
            process.send_signal(signal.SIGCONT)
        eventually(lambda: all(lines_with("latest").values()), LIMIT)
        eventually(lambda: lines_with("doomed") == deletions, LIMIT)
        assert set(lines_with("unchanged").values()) == {1}
        allow("x" * 40)
        peer.reload()
        assert [process.wait(LIMIT) for process in processes] == [3] * 4
