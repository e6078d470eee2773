"""The kinds of checks, against real sockets and processes."""

import datetime
import os
import ssl
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest
import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from samples.certificates import identity
from trio.testing import MockClock

from gossamer.peers import BadInput, Check, CommandCheck, HttpCheck, TcpCheck
from gossamer.peers.model import CheckPlan, CheckState
from gossamer.peers.runtime.health import (
    CheckFailed,
    CheckTarget,
    CheckWarning,
    GrpcCheck,
    ProcessCheck,
    UdpCheck,
    read_check,
)
from gossamer.peers.runtime.health._alarms import Alarms
from gossamer.peers.runtime.health._base import authority
from gossamer.peers.runtime.health._kinds import _context
from gossamer.peers.runtime.health._prober import ProbeLimits
from gossamer.peers.runtime.health._runner import CheckRunner, CheckStates
from gossamer.peers.sdk.checks import ProgramCheck

LIMIT = 60.0


@asynccontextmanager
async def server(
    answer: bytes, tls: ssl.SSLContext | None = None, asked: bytearray | None = None
) -> AsyncIterator[CheckTarget]:
    """Send one answer to each client, and yield the address to check; `asked` gets the requests."""
    asked = bytearray() if asked is None else asked

    async def serve(stream: trio.abc.Stream) -> None:
        try:
            asked.extend(await stream.receive_some(4096))
            await stream.send_all(answer)
            await stream.aclose()
        except trio.BrokenResourceError:
            pass  # the client refuses the certificate

    async with trio.open_nursery() as nursery:
        if tls is None:
            listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
            await nursery.start(trio.serve_listeners, serve, listeners)
            port = listeners[0].socket.getsockname()[1]
        else:
            secured = await trio.open_ssl_over_tcp_listeners(0, tls, host="127.0.0.1")
            await nursery.start(trio.serve_listeners, serve, secured)
            port = secured[0].transport_listener.socket.getsockname()[1]  # type: ignore[attr-defined]
        yield CheckTarget("127.0.0.1", port)
        nursery.cancel_scope.cancel()


async def failure(check: Check, target: CheckTarget) -> str:
    with pytest.raises(CheckFailed) as caught, trio.fail_after(LIMIT):
        await check.run(target)
    return str(caught.value)


@pytest.mark.sockets
async def test_http_passes_for_a_status_of_success() -> None:
    """The output has the request and the status."""
    asked = bytearray()
    async with server(b"HTTP/1.1 200 OK\r\n\r\nfine" + bytes(100_000), asked=asked) as target:
        check = HttpCheck("/health?deep=1", headers={"X-Probe": "yes"})
        output = await check.run(target)
    assert output == f"GET http://127.0.0.1:{target.port}/health: 200 OK"
    assert asked.startswith(b"GET /health?deep=1")
    assert b"x-probe: yes" in asked
    assert b"host: 127.0.0.1:%d" % target.port in asked


@pytest.mark.sockets
@pytest.mark.parametrize("in_program", [False, True])
@pytest.mark.parametrize(
    "answer",
    [
        b"HTTP/1.1 500 Internal Server Error\r\n\r\nno database:\n postgres://shop:hunter2@db",
        b"HTTP/1.1 500 no postgres://shop:hunter2@db\r\n\r\n",
        b"HTTP/1.1 429 Too Many Requests\r\n\r\nhunter2",
        b"HTTP/1.1 302 Found\r\nLocation: /?key=hunter2\r\n\r\nSee /?key=hunter2",
        b"-ERR hunter2\r\n\r\n",
    ],
)
async def test_what_a_failing_service_sends_is_logged_and_not_published(answer, in_program, caplog):
    async with server(answer) as target:
        if in_program:
            check = ProgramCheck(HttpCheck("/"), LIMIT)
            outputs = [(await trio.to_thread.run_sync(check.run, target))[1] for _ in range(2)]
        else:
            outputs = await published_outputs(HttpCheck("/"), target)
    assert outputs[0].startswith("GET http://")
    assert "hunter2" not in "".join(outputs)
    assert sum("hunter2" in line for line in caplog.messages) == 1


async def published_outputs(check, target):
    """Return what is reported in two runs of a check that has passed before."""
    outputs, results = [], []

    async def report(_, checks):
        outputs.extend(each.output for each in checks)

    instance = SimpleNamespace(target=target, report=report)
    instance.status = lambda: "UP" if len(results) < 2 else None
    states = CheckStates(instance, [CheckState("http", "passing")])
    plan = CheckPlan(check=check, name="http", every=0.01, timeout=LIMIT, rise=1, fall=1)
    shared = {"limits": ProbeLimits(), "alarms": Alarms(), "rng": Random(1)}
    await CheckRunner(plan, states, note=results.append, **shared).run()
    return outputs


@pytest.mark.sockets
@pytest.mark.parametrize("status", [b"302 Found", b"404 Not Found", b"503 Service Unavailable"])
async def test_http_fails_for_any_other_status(status: bytes) -> None:
    """Redirections fail too, since a login page does not show that the service is healthy."""
    async with server(b"HTTP/1.1 " + status + b"\r\nContent-Length: 4\r\n\r\nwhy?") as target:
        assert (await failure(HttpCheck("/"), target)).endswith(f": {status.decode()}")


@pytest.mark.sockets
@pytest.mark.parametrize("answer", [b"", b"SSH-2.0-OpenSSH\r\n\r\n", b"HTTP/1.1 200 OK\r\n"])
async def test_http_fails_for_what_is_no_answer(answer: bytes) -> None:
    """Another server may use the port, or the service may crash while it answers."""
    async with server(answer) as target:
        assert "no valid response" in await failure(HttpCheck("/"), target)


@pytest.mark.sockets
async def test_https_needs_a_valid_certificate_unless_told_otherwise(tmp_path: Path) -> None:
    """A check accepts an invalid certificate only with `verify=False`."""
    async with server(b"HTTP/1.1 204 Fine\r\n\r\n", _self_signed(tmp_path)) as target:
        assert "certificate" in await failure(HttpCheck("/", tls=True), target)
        output = await HttpCheck("/", tls=True, verify=False).run(target)
    assert output == f"GET https://127.0.0.1:{target.port}/: 204 No Content"


@pytest.mark.sockets
async def test_https_accepts_an_authority_without_key_usage(tmp_path, monkeypatch, request):
    """`openssl req -x509` makes such a one, which Python refuses by default."""
    issuer = identity("authority")
    (tmp_path / "ca.pem").write_bytes(issuer.public)
    (tmp_path / "server.pem").write_bytes(identity("127.0.0.1", issuer).pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    _context.cache_clear()
    request.addfinalizer(_context.cache_clear)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "server.pem")
    async with server(b"HTTP/1.1 204 Fine\r\n\r\n", tls) as target:
        assert (await HttpCheck("/", tls=True).run(target)).endswith("204 No Content")


@pytest.mark.parametrize(
    ("port", "tls", "host"),
    [
        (80, False, "api.test"),
        (443, True, "api.test"),
        (443, False, "api.test:443"),
        (8080, False, "api.test:8080"),
    ],
)
def test_a_request_names_no_port_that_its_scheme_implies(port: int, tls: bool, host: str) -> None:
    """A proxy that compares host names would not find the service."""
    assert authority("api.test", port, tls=tls) == host


@pytest.mark.sockets
async def test_a_password_in_a_url_is_sent_and_not_shown() -> None:
    """The output goes to all peers, and the check may appear in the program's log."""
    asked = bytearray()
    async with server(b"HTTP/1.1 200 OK\r\n\r\n", asked=asked) as target:
        plan = read_check({"http": f"http://ops:swordfish@127.0.0.1:{target.port}/up?key=pike"})
        output = await plan.check.run(target)
    assert b"authorization: Basic b3BzOnN3b3JkZmlzaA==" in asked
    assert output == f"GET http://127.0.0.1:{target.port}/up: 200 OK"
    assert "b3BzOnN3" not in repr(plan)


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("answer", "said"),
    [
        (b"HTTP/1.1 200 OK\r\nServer : old\r\n\r\nfine", "200 OK"),
        (b"HTTP/1.0 200 OK\nTransfer-Encoding: identity\n\nfine", "200 OK"),
        (b"HTTP/1.1 200\r\nContent-Length : 2\r\n\r\nfine", "200 OK"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nfine", "200 OK"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nfi\r\nx", "200 OK"),
        (b"HTTP/1.1 103 Soon\r\nLink: /a\r\n\r\nHTTP/1.1 204 Fine\r\n\r\n", "204 No Content"),
    ],
)
async def test_the_status_decides_whatever_else_is_odd(answer: bytes, said: str) -> None:
    """Clients that are as tolerant as curl can use such a service."""
    async with server(answer) as target:
        output = await HttpCheck("/").run(target)
    assert output == f"GET http://127.0.0.1:{target.port}/: {said}"


@pytest.mark.sockets
async def test_the_status_decides_before_the_body_ends(autojump_clock: MockClock) -> None:
    """The body of an event stream never ends."""

    async def serve(stream: trio.SocketStream) -> None:
        await stream.receive_some(4096)
        await stream.send_all(b"HTTP/1.1 200 OK\r\n\r\nevent: one\n")
        await trio.sleep_forever()

    async with trio.open_nursery() as nursery:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        await nursery.start(trio.serve_listeners, serve, listeners)
        target = CheckTarget("127.0.0.1", listeners[0].socket.getsockname()[1])
        with trio.fail_after(0.1):
            assert (await HttpCheck("/").run(target)).endswith("200 OK")
        nursery.cancel_scope.cancel()


@pytest.mark.sockets
async def test_tls_names_the_host_of_the_header_for_an_ip_address(tmp_path: Path) -> None:
    """Some servers refuse clients that send no server name."""
    named: list[str | None] = []
    context = _self_signed(tmp_path)
    context.sni_callback = lambda _, name, __: named.append(name)
    async with server(b"HTTP/1.1 204 Fine\r\n\r\n", context) as target:
        for headers in {"Host": "api.test:8443"}, {"host": "[::1]:8443"}, {}:
            await HttpCheck("/", tls=True, verify=False, headers=headers).run(target)
    assert named == ["api.test", None, None]


@pytest.mark.sockets
async def test_too_many_requests_are_a_warning() -> None:
    """A service that limits its requests is alive, so it stays UP."""
    async with server(b"HTTP/1.1 429 Slow down\r\n\r\n") as target:
        with pytest.raises(CheckWarning, match="429 Too Many Requests"):
            await HttpCheck("/").run(target)


@pytest.mark.sockets
async def test_http_can_send_a_body() -> None:
    """Some services have a health method that needs a document."""
    asked = bytearray()
    async with server(b"HTTP/1.1 200 OK\r\n\r\n", asked=asked) as target:
        await HttpCheck("/rpc", method="POST", body='{"ping": 1}').run(target)
    assert b"content-length: 11" in asked
    assert asked.endswith(b'{"ping": 1}')


@pytest.mark.sockets
async def test_tcp_can_ask_for_encryption(tmp_path: Path) -> None:
    """An open port is not enough if callers need a valid certificate."""
    async with server(b"", _self_signed(tmp_path)) as target:
        assert "certificate" in await failure(TcpCheck(tls=True), target)
        assert await TcpCheck(tls=True, verify=False).run(target) == ""
    async with server(b"SSH-2.0-OpenSSH\r\n") as target:
        assert "TLS with" in await failure(TcpCheck(tls=True), target)


@pytest.mark.sockets
async def test_udp_fails_only_if_the_host_says_that_nobody_listens() -> None:
    """Silence passes, since most services answer only valid requests."""
    socket = trio.socket.socket(trio.socket.AF_INET, trio.socket.SOCK_DGRAM)
    await socket.bind(("127.0.0.1", 0))
    target = CheckTarget("127.0.0.1", socket.getsockname()[1])

    async def answer() -> None:
        said, sender = await socket.recvfrom(100)
        await socket.sendto(said.upper(), sender)

    with trio.fail_after(LIMIT):
        assert await UdpCheck().run(target) == ""
        await socket.recvfrom(100)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(answer)
            assert (
                await UdpCheck(send="ping").run(target) == f"127.0.0.1:{target.port} has responded"
            )
    socket.close()
    said = await failure(UdpCheck(), target)
    assert said == f"cannot reach 127.0.0.1:{target.port}: connection refused"


@pytest.mark.sockets
@pytest.mark.extras
async def test_grpc_asks_by_the_standard_protocol() -> None:
    """The server is gRPC's own library, with the messages of its health service."""
    import grpc

    statuses = {b"": b"\x08\x01", b"\x0a\x08orders.A": b"\x08\x02", b"\x0a\x08orders.B": b""}

    def check(request: bytes, context: grpc.ServicerContext) -> bytes:
        if request not in statuses:
            context.abort(grpc.StatusCode.NOT_FOUND, "unknown service")
        return statuses[request]

    handler: grpc.RpcMethodHandler[bytes, bytes] = grpc.unary_unary_rpc_method_handler(check)
    other = grpc.server(ThreadPoolExecutor(1))
    other.add_generic_rpc_handlers(
        [grpc.method_handlers_generic_handler("grpc.health.v1.Health", {"Check": handler})]
    )
    target = CheckTarget("127.0.0.1", other.add_insecure_port("127.0.0.1:0"))
    other.start()
    where = f"127.0.0.1:{target.port}"
    try:
        with trio.fail_after(LIMIT):
            assert await GrpcCheck().run(target) == f"gRPC server at {where}: SERVING"
        unknown = "it does not know the service"  # and not the server's message
        for service, said in (("A", "NOT_SERVING"), ("B", "UNKNOWN"), ("C", unknown)):
            found = await failure(GrpcCheck(f"orders.{service}"), target)
            assert found == f"gRPC orders.{service} at {where}: {said}"
    finally:
        await trio.to_thread.run_sync(other.stop(None).wait)
    async with server(b"HTTP/1.1 400 Bad Request\r\n\r\n") as target:
        assert "no valid response" in await failure(GrpcCheck(), target)


@pytest.mark.processes
async def test_a_process_is_known_by_its_number_and_its_start(tmp_path: Path) -> None:
    """The system reuses process ids, so the id alone is not enough."""
    nowhere = CheckTarget("127.0.0.1", 1)
    file = tmp_path / "orders.pid"
    process = await trio.lowlevel.open_process(["sleep", "1000"])
    check, by_file = ProcessCheck(process.pid), ProcessCheck(str(file))
    assert "No such file" in await failure(by_file, nowhere)
    file.write_text("soon")
    assert "not contain a PID" in await failure(by_file, nowhere)
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    assert "not a file" in await failure(ProcessCheck(str(pipe)), nowhere), "it stops nobody"
    file.write_text(f"{process.pid}\n")
    assert await check.run(nowhere) == f"process {process.pid} is running"
    assert await by_file.run(nowhere) == f"process {process.pid} is running"
    earlier = ProcessCheck(process.pid, started=1)
    assert "its PID was reused" in await failure(earlier, nowhere)

    process.kill()
    # It is a zombie for a moment.
    with trio.fail_after(LIMIT):
        await _end_of(str(process.pid))
    assert await failure(check, nowhere) == f"process {process.pid} has exited"
    await process.wait()
    assert await failure(by_file, nowhere) == f"process {process.pid} has exited"


@pytest.mark.sockets
async def test_tcp_passes_while_somebody_listens() -> None:
    """A TCP check passes as soon as it is connected, without waiting for data."""
    async with server(b"") as target:
        assert await TcpCheck().run(target) == ""
        assert await TcpCheck(port=target.port).run(CheckTarget("127.0.0.1", 1)) == ""
    said = await failure(TcpCheck(), target)
    assert said == f"no connection to 127.0.0.1:{target.port}: connection refused"


@pytest.mark.sockets
async def test_a_name_is_asked_at_its_ip_address() -> None:
    """The peer's host may be unable to resolve the name, which is still sent to the instance."""
    async with server(b"HTTP/1.1 200 OK\r\n\r\n") as here:
        there = CheckTarget("pod-18.invalid", here.port, ip="127.0.0.1")
        assert await TcpCheck().run(there) == ""
        said = await HttpCheck("/h").run(there)
        assert said == f"GET http://pod-18.invalid:{here.port}/h: 200 OK"
        elsewhere = there._replace(ip="127.0.0.9")
        assert await TcpCheck(address="localhost").run(elsewhere) == ""


@pytest.mark.processes
async def test_a_command_passes_with_exit_code_0() -> None:
    """A check's output is the command's stdout and stderr, or else its exit code."""
    nowhere = CheckTarget("127.0.0.1", 1)
    assert await CommandCheck(["echo", "all is well"]).run(nowhere) == "all is well"
    shell = ("/bin/sh", "-c")
    check = CommandCheck([*shell, "echo $WHY >&2; exit 1"], environment={"WHY": "the disk is full"})
    assert await failure(check, nowhere) == "the disk is full"
    assert await failure(CommandCheck([*shell, "exit 7"]), nowhere) == "exit code 7"
    assert await failure(CommandCheck([*shell, "kill -9 $$"]), nowhere) == "ended by SIGKILL"
    missing = await failure(CommandCheck(["/no/such"]), nowhere)
    assert missing == "cannot run /no/such: No such file or directory"


@pytest.mark.processes
async def test_a_command_cannot_report_to_systemd_for_the_peer(monkeypatch) -> None:
    """`systemctl` reports its exit status there, and the journal would warn of each run."""
    monkeypatch.setenv("NOTIFY_SOCKET", "/run/systemd/notify")
    check = CommandCheck(["/bin/sh", "-c", "echo ${NOTIFY_SOCKET-unset}"])
    assert await check.run(CheckTarget("127.0.0.1", 1)) == "unset"


@pytest.mark.processes
async def test_a_command_can_warn() -> None:
    """Plugins of Nagios warn with exit code 1."""
    script = ("/bin/sh", "-c", "echo nearly full; exit 1")
    with pytest.raises(CheckWarning, match="nearly full"):
        await CommandCheck(script, warning=1).run(CheckTarget("127.0.0.1", 1))


@pytest.mark.processes
async def test_a_command_is_killed_with_all_that_it_has_started(tmp_path: Path) -> None:
    """A command that hangs leaves no process behind, and a flood of output does not fill memory."""
    pids = tmp_path / "pids"
    script = (
        f"sleep 1000 & echo $! $$ > {pids}.new; mv {pids}.new {pids}; yes | head -c 9999999; wait"
    )
    with trio.fail_after(LIMIT):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(
                CommandCheck(["/bin/sh", "-c", script]).run, CheckTarget("127.0.0.1", 1)
            )
            while not pids.exists():  # noqa: ASYNC110 - the other side is a shell
                await trio.sleep(0.01)
            nursery.cancel_scope.cancel()
        for pid in pids.read_text().split():
            await _end_of(pid)


@pytest.mark.processes
async def test_what_a_command_leaves_running_is_killed_too() -> None:
    """Otherwise each run of a check would leave one more process on the host."""
    script = "sleep 1000 & echo $!"
    left = await CommandCheck(["/bin/sh", "-c", script]).run(CheckTarget("127.0.0.1", 1))
    with trio.fail_after(LIMIT):
        await _end_of(left)


@pytest.mark.parametrize(
    ("make", "field", "word"),
    [
        (lambda: HttpCheck("health"), "path", "'/health'"),
        (lambda: HttpCheck("/a b"), "path", "write /a%20b"),
        (lambda: HttpCheck("/straße/größe"), "path", "write /stra%C3%9Fe/gr%C3%B6%C3%9Fe"),
        (lambda: HttpCheck("/\ud800"), "path", "control characters"),
        (lambda: HttpCheck("/", method="ПОСТ"), "method", "such as GET"),
        (lambda: HttpCheck("/", method=10**5000), "method", "thousands of digits"),  # type: ignore[arg-type]
        (lambda: HttpCheck("/", headers={"X-Größe": "1"}), "headers", "such as X-Token"),
        (lambda: HttpCheck("/", headers={"X-Size": "größer"}), "headers", "ASCII"),
        (lambda: HttpCheck("/", headers={"Host": "a\nb"}), "headers", "ASCII"),
        (lambda: HttpCheck("/", headers={"Content-Length": "x"}), "check", "cannot be sent"),
        (lambda: HttpCheck("/", body="\udfff"), "body", "must be a string"),
        (lambda: UdpCheck(send=b"ping"), "send", "must be a string"),  # type: ignore[arg-type]
        (lambda: CommandCheck(["echo", "a\0b"]), "command", "to a program: change"),
        (lambda: CommandCheck(["env"], environment={"A": 1}), "environment", "table of strings"),  # type: ignore[dict-item]
        (lambda: HttpCheck(port=0), "port", "65535"),
        (lambda: TcpCheck(address="a b"), "address", "host name"),
        (lambda: CommandCheck("pg_isready -q"), "command", "/bin/sh"),
        (lambda: CommandCheck([]), "command", "at least one"),
    ],
)
def test_a_check_that_cannot_work_is_refused_when_it_is_made(
    make: Callable[[], Check], field: str, word: str
) -> None:
    """You get the error at once, and not in the output of an instance that never starts."""
    with pytest.raises(BadInput, match=word) as caught:
        make()
    assert caught.value.field == field


async def test_a_process_that_cannot_be_seen_does_not_pass(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A process may be a zombie, whose id the system still lists."""
    monkeypatch.setattr("gossamer.peers.runtime.health._kinds._HAS_PROC", True)
    monkeypatch.setattr("gossamer.peers.runtime.health._kinds._look_up", lambda _: None)
    said = await failure(ProcessCheck(os.getpid()), CheckTarget("127.0.0.1", 1))
    assert "cannot see process" in said


async def _end_of(pid: str) -> None:
    while _lives(pid):  # noqa: ASYNC110 - there is no event for it
        await trio.sleep(0.01)


def _lives(pid: str) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError, ProcessLookupError:
        return False


def _self_signed(directory: Path) -> ssl.SSLContext:
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "orders")])
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .sign(key, hashes.SHA256())
    )
    file = directory / "orders.pem"
    file.write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        + certificate.public_bytes(serialization.Encoding.PEM)
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    return context
