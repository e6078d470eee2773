"""Other systems than Linux, in models of them.

In the model of Windows, the interpreter reports that system, lacks the names that Python lacks
there, and fails where a name behaves differently. `make windows` runs Python for Windows itself.
`real/macos.py` is the model of macOS, in which `make macos` runs many more tests.
"""

import json
import signal
import subprocess
import sys

import pytest
from real.processes import GOSSAMER_ON_MACOS

from gossamer import PeerConfig, run_in_thread
from gossamer.cli.commands.watch import _end_all

pytestmark = pytest.mark.processes

# Imported before the changes below, so that Python's own modules and the dependencies work as
# usual.
_PRETEND = """
import asyncio, concurrent.futures.process, ctypes, http.client, multiprocessing, os, signal
import errno, fcntl, pathlib, select, socket, ssl, stat, subprocess, sys, tempfile, time, types
import anyio._backends._asyncio, click, httpx, ifaddr, rich.console, trio
asyncio.new_event_loop().close()  # it chooses the class of all later loops
# `multiprocessing` still works as on Linux, so it keeps its POSIX names.
if "sweep" in sys.argv:
    from multiprocessing import popen_fork, popen_spawn_posix, resource_tracker
    popen_fork.os = types.SimpleNamespace(**vars(os))
    popen_fork.signal = types.SimpleNamespace(**vars(signal))
    resource_tracker.ensure_running()
for name in ("fcntl", "posix", "pty", "pwd", "resource", "termios", "tty"):
    sys.modules[name] = None
missing = {
    os: "O_CLOEXEC O_NOCTTY O_NOFOLLOW WNOHANG fchmod fork geteuid killpg pread pwrite sysconf"
    " O_NONBLOCK chown fchown getegid getuid register_at_fork sched_getaffinity uname",
    signal: "SIGCHLD SIGHUP SIGKILL SIGQUIT SIGUSR1 SIGUSR2 pthread_sigmask sigwait"
    " SIGALRM SIGPIPE SIGURG SIGVTALRM SIGWINCH pthread_kill setitimer",
    socket: "AF_NETLINK CMSG_SPACE MSG_DONTWAIT SCM_RIGHTS SO_PASSCRED SO_REUSEPORT",
    select: "PIPE_BUF",
    time: "CLOCK_BOOTTIME CLOCK_MONOTONIC CLOCK_REALTIME clock_gettime",
    trio.lowlevel: "FdStream",
}
for module, names in missing.items():
    for name in names.split():
        if hasattr(module, name):
            delattr(module, name)
# The standard library has chosen these by the names above.
import shutil
os.process_cpu_count, shutil._rmtree_impl = os.cpu_count, shutil._rmtree_unsafe
def fail(module, name, when=lambda *_, **__: True):
    function = getattr(module, name)
    def checked(*arguments, **options):
        assert not when(*arguments, **options), f"Windows differs in {name}{arguments}"
        return function(*arguments, **options)
    setattr(module, name, checked)
def is_open(path, *_):
    links = (f"/proc/self/fd/{number}" for number in os.listdir("/proc/self/fd"))
    return os.path.realpath(path) in map(os.path.realpath, links)
fail(os, "kill")
fail(os, "access", lambda *_, effective_ids=False: effective_ids)
for name in ("read", "write"):
    fail(os, name, lambda descriptor, _: stat.S_ISSOCK(os.fstat(descriptor).st_mode))
if os.path.exists("/proc"):
    fail(os, "replace", is_open)
REUSE_ADDRESS = socket.SOL_SOCKET, socket.SO_REUSEADDR, 1
fail(socket.socket, "setsockopt", lambda _, *option: option == REUSE_ADDRESS)
def locking(descriptor, _mode, _size):
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise PermissionError from None
sys.modules["msvcrt"] = types.SimpleNamespace(locking=locking, LK_NBLCK=2)
socket.SO_EXCLUSIVEADDRUSE, errno.WSABASEERR = socket.SO_KEEPALIVE, 10_000
sys.platform = "win32"
"""
_NEEDS_WSL = "needs Linux or macOS: on Windows run it in WSL"
_COMMAND = "from gossamer.cli import main; main()"


def on_windows(program: str, *words: str, cwd=None) -> subprocess.CompletedProcess[str]:
    """Run a program on the simulated Windows."""
    return subprocess.run(
        [sys.executable, "-c", _PRETEND + program, *words],
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
        cwd=cwd,
    )


def test_clients_and_commands_ask_a_peer_elsewhere() -> None:
    """On Windows, both kinds of client and the command line work."""
    program = """
from gossamer.client import AsyncClient, Client
with Client(sys.argv[1]) as client:
    client.register("orders", port=8080, id="o-1")
    print(client.lookup("orders")[0].port)
async def ask():
    async with AsyncClient(sys.argv[1]) as client:
        print((await client.lookup("orders"))[0].id)
asyncio.run(ask())
from gossamer.cli import main
main(["lookup", "orders", "--one", "--http", sys.argv[1]])
"""
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        host, port = peer.addresses["http"][0]
        ended = on_windows(program, f"{host}:{port}")
    assert ended.stdout.split() == ["8080", "o-1", "127.0.0.1:8080"], ended.stderr


def test_a_test_mesh_opens_in_each_form():
    program = """
from gossamer.testing import asyncio_mesh, memory_mesh
def show(mesh):
    print(len(mesh.peers))
async def enter(opened):
    async with opened as mesh:
        show(mesh)
with memory_mesh(2) as mesh:
    show(mesh)
asyncio.run(enter(asyncio_mesh(2)))
trio.run(enter, memory_mesh(2))
"""
    ended = on_windows(program)
    assert ended.stdout.split() == ["2", "2", "2"], ended.stderr


def test_a_server_gets_a_delayed_ctrl_c():
    program = """
from gossamer.peers.sdk.contrib.signals import SignalDelay
signal.signal(signal.SIGINT, lambda *_: print("server"))
held = []
SignalDelay(lambda pass_on, _: held.append(pass_on)).install_handlers()
signal.raise_signal(signal.SIGINT)
print("deregistered")
held[0]()
"""
    ended = on_windows(program)
    assert ended.stdout.split() == ["deregistered", "server"], ended.stderr


def test_a_peer_keeps_its_data_directory_and_keeps_another_out(tmp_path):
    program = """
import queue, threading
from gossamer import ConfigError, PeerConfig, run_in_thread
from gossamer.cli import main
from gossamer.cli.commands import run
def command(line):
    main(line.split(), standalone_mode=False)
def use_and_stop():
    try:
        http = "--http " + ready.get(timeout=50)["http"]
        try:
            with run_in_thread(settings):
                pass
        except ConfigError as error:
            said.append(str(error))
        for line in ("kv put color blue", "reload", "members"):
            command(f"{line} {http}")
        command("snapshot save saved.tar.gz --data-dir data")
    finally:
        signal.raise_signal(signal.SIGINT)
ready, said = queue.Queue(), []
run.print_json = lambda document, **_: ready.put(document)
settings = PeerConfig(name="a", bind="127.0.0.1:0", data_dir="data", key_file="keys.toml")
command("keygen keys.toml")
options = "--name a --bind 127.0.0.1:0 --http 127.0.0.1:0 --data-dir data --key-file keys.toml"
threading.Thread(target=use_and_stop).start()
command(f"run --json {options}")
command("snapshot restore saved.tar.gz --data-dir restored")
pathlib.Path("said").write_text("".join(said))
"""
    ended = on_windows(program, cwd=tmp_path)
    assert ended.returncode == 0, ended.stderr
    assert "Traceback" not in ended.stderr
    assert "in use by another peer" in (tmp_path / "said").read_text()
    for directory in ("data", "restored"):  # this system reads what Windows has written
        settings = PeerConfig(name="a", bind="127.0.0.1:0", data_dir=tmp_path / directory)
        with run_in_thread(settings) as peer:
            assert peer.kv.get("color").value == b"blue"


def test_silence_counts_as_a_refusal_only_from_a_seed():
    """A refused probe would be evidence of a death."""
    program = """
from gossamer import PeerConfig, open_peer
from gossamer.gossip import Exchange
from gossamer.peers.runtime.network._network import SocketEndpoint
reasons, fail = {}, Exchange.fail
def note(exchange, reason, now):
    reasons.setdefault(exchange.purpose, reason)
    fail(exchange, reason, now)
async def main():
    settings = PeerConfig(bind="127.0.0.1:0", profile="local")
    async with open_peer(settings) as a:
        joining = settings.merge(join=f"127.0.0.1:{a.address[1]}")
        async with open_peer(joining) as b:
            await b.joined()
            Exchange.fail = note
            SocketEndpoint.send = lambda *_: None
            SocketEndpoint.connect = lambda *_: trio.sleep_forever()
            async with open_peer(joining):
                while not {"join", "probe"} <= reasons.keys():
                    await trio.sleep(0.01)
                print(reasons["join"], reasons["probe"], flush=True)
                os._exit(0)
trio.run(main)
"""
    ended = on_windows(program)
    assert ended.stdout.split() == ["refused", "timeout"], ended.stderr


_REFUSED_COMMANDS = (
    "exec orders --port 1 -- x",
    "sidecar orders --port 1 -- x",
    "render template out",
    "haproxy sync orders",
    "watch orders --exec x",  # without sh
    "bench cost",
    "run --data-dir data --on member=x",
    "run --data-dir data --audit-log audit.log",
    "run --data-dir data --containers unix:///engine.sock",
    "run --data-dir data --xds 127.0.0.1:0 --http-cert cert.pem --http-key key.pem",
    "run --data-dir data --nacos 127.0.0.1:0 --http-cert cert.pem --http-key key.pem",
)


def test_commands_that_cannot_work_name_wsl_and_do_nothing(tmp_path):
    program = """
from gossamer.cli import main
from gossamer.cli.common.standard_streams import finish_streams
from gossamer.cli.entry_point import end
os.environ["PATH"] = "."
for line in sys.argv[1:]:
    try:
        main(line.split(), standalone_mode=False)
    except Exception as error:
        end(error)
finish_streams()
"""
    (tmp_path / "template").touch()
    ended = on_windows(program, *_REFUSED_COMMANDS, cwd=tmp_path)
    refusals = [line.endswith(f"{_NEEDS_WSL}.") for line in ended.stderr.splitlines()]
    assert refusals == [True] * len(_REFUSED_COMMANDS), ended.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["template"]


def test_watch_runs_its_command_where_there_is_a_shell_and_ends_at_ctrl_c():
    """Git for Windows has `sh`. The command ignores Ctrl-C, and ends only after `watch`."""
    command = (
        "echo $GOSSAMER_SERVICE; exec >&- 2>&-;"
        " kill -INT $PPID; while kill -0 $PPID; do sleep 0.1; done"
    )
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        peer.register("orders", port=8080)
        host, port = peer.addresses["http"][0]
        program = f"signal.signal(signal.SIGINT, signal.default_int_handler); {_COMMAND}"
        ended = on_windows(program, "watch", "--exec", command, "--http", f"{host}:{port}")
    assert (ended.returncode, ended.stdout) == (130, "orders\n"), ended.stderr


def test_a_check_is_refused_only_where_windows_would_run_it(tmp_path):
    program = """
from gossamer import BadInput, CheckFailed, CommandCheck, PeerConfig, ProcessCheck, run_in_thread
from gossamer.client import attach
def register(at, **fields):
    try:
        print(at.register("orders", port=1, **fields).service)
    except BadInput as error:
        print(error)
checks = CommandCheck(["true"]), ProcessCheck(os.getpid())
definitions = {"script": "true"}, {"process": os.getpid()}
settings = PeerConfig(bind="127.0.0.1:0", allow_scripts=True)
with run_in_thread(settings) as own, attach(sys.argv[1], token="t" * 24) as remote:
    for check, definition in zip(checks, definitions):
        register(remote, checks=[definition])
        register(remote, check=check)
        register(own, checks=[definition])
        register(own, check=check)
        try:
            trio.run(check.run, None)  # as from a data directory of Linux
        except CheckFailed as error:
            print(error)
    print(len(own.services()))
"""
    (tokens := tmp_path / "tokens.toml").write_text(
        f'[ops]\ntoken = "{"t" * 24}"\nscopes = ["all"]'
    )
    tokens.chmod(0o600)
    settings = PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0", allow_scripts=True)
    with run_in_thread(settings.merge(http_token_file=tokens)) as peer:
        host, port = peer.addresses["http"][0]
        ended = on_windows(program, f"{host}:{port}")
    script, process = ([f"a {kind} check {_NEEDS_WSL}"] * 4 for kind in ("script", "process"))
    assert ended.stdout.splitlines() == ["orders", *script, "orders", *process, "0"], ended.stderr


def test_exec_says_where_it_runs() -> None:
    ended = on_windows(_COMMAND, "exec", "orders", "--port", "1", "--", "x")
    assert (ended.returncode, ended.stderr) == (2, f"Error: This {_NEEDS_WSL}.\n")


@pytest.mark.parametrize("option", ["--help", "--help-all"])
def test_help_on_windows(option):
    ended = on_windows(_COMMAND, option)
    assert ended.returncode == 0, ended.stderr
    assert "simulate" in ended.stdout


def test_a_simulation_on_windows_does_not_know_its_memory(tmp_path):
    # Without plots: matplotlib would take the model at its word.
    program = f"sys.modules['matplotlib'] = None; {_COMMAND}"
    options = ["--peers", "4", "--no-advise", "--verbose", "--out", str(tmp_path)]
    ended = on_windows(program, "simulate", "crash", *options)
    assert ended.returncode == 0, ended.stderr
    assert "MiB at most" not in ended.stdout
    assert json.loads((tmp_path / "report.json").read_text())["work"]["peak_rss_mib"] is None


@pytest.mark.outside_ci
def test_a_sweep_on_windows(tmp_path):
    options = ["--peers", "4", "--seeds", "1", "--out", str(tmp_path)]
    ended = on_windows(_COMMAND, "simulate", "sweep", "crash", *options)
    assert ended.returncode == 0, ended.stderr
    assert len((tmp_path / "runs.csv").read_text().splitlines()) == 2


def test_a_bug_is_not_blamed_on_windows():
    ended = on_windows("from gossamer.cli.entry_point import end; end(KeyError('peer'))")
    assert "This is a bug in gossamer (KeyError" in ended.stderr


def test_exec_on_macos_starts_its_command_and_ends_with_it():
    options = ["--port", "8080", "--bind", "127.0.0.1:0"]
    command = ["sh", "-c", "echo started; exit 7"]
    ended = subprocess.run(
        [*GOSSAMER_ON_MACOS, "exec", "orders", *options, "--", *command],
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
    )
    assert (ended.returncode, ended.stdout) == (7, "started\n"), ended.stderr


def test_on_macos_a_handler_of_which_only_zombies_remain_has_ended(monkeypatch):
    sent = []

    def killpg(_group, number):
        sent.append(number)
        if number != signal.SIGTERM:
            raise PermissionError

    monkeypatch.setattr("os.killpg", killpg)
    _end_all(12345, signal.SIGTERM)
    assert sent == [signal.SIGTERM, 0]
