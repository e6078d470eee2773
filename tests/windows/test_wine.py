"""The wheel works in Python for Windows, under Wine; run these tests with `make windows`.

`tests/windows/wine` gives them a network of their own, so they use the manual's ports.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from urllib.request import urlopen

import pytest
from manual import DOCS, code_blocks, manual_page
from real.processes import eventually

from gossamer import PeerConfig, run_in_thread
from gossamer.client import Client

pytestmark = [pytest.mark.processes, pytest.mark.outside_ci]

_ROOT = DOCS.parent
_README = _ROOT / "README.md"
_DRIVE = Path(os.environ["WINDOWS_DRIVE"])
# In seconds, for each step.
_TIMEOUT = 300
_ATTACHED_SERVICE = """
from contextlib import asynccontextmanager
from fastapi import FastAPI
from gossamer.client import attach
from gossamer.contrib.asgi import lifespan

live = lifespan(attach("127.0.0.1:8761"), "orders", port=8005)

@asynccontextmanager
async def own(app):
    async with live(app):
        yield
    print("closed the database")

app = FastAPI(lifespan=own)
"""


class Program:
    """A program of Windows that runs in the background."""

    def __init__(self, words, log, variables):
        self._log = log
        with log.open("wb") as output:
            self._process = subprocess.Popen(
                ["windows", *words],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env={**os.environ, "WINDOWS_VARIABLES": f"PYTHONUNBUFFERED=1 {variables}"},
                start_new_session=True,
            )

    @property
    def output(self):
        return self._log.read_text(errors="replace")

    def await_output(self, text):
        eventually(lambda: text in self.output or self._process.poll() is not None, _TIMEOUT)
        assert text in self.output, self.output

    def wait(self):
        return self._process.wait(_TIMEOUT)

    def press_ctrl_c(self):
        """Return the exit code; Wine turns SIGINT into the console's event."""
        os.killpg(self._process.pid, signal.SIGINT)
        return self.wait()

    def kill(self):
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self.wait()


class Windows:
    """Starts the programs of one virtual environment."""

    def __init__(self, scripts, logs):
        self._scripts, self._logs = scripts, logs
        self.programs = []

    def start(self, line, variables=""):
        name, *words = line.split()
        log = self._logs / f"{len(self.programs)}.log"
        self.programs.append(Program([f"{self._scripts}\\{name}.exe", *words], log, variables))
        return self.programs[-1]

    def run(self, line, *, code=0):
        """Return the output of a command, which must exit with this code."""
        program = self.start(line)
        assert program.wait() == code, program.output
        return program.output

    def start_peer(self, line):
        peer = self.start(line)
        peer.await_output("ready name=")
        # The first request imports the routes, which is slow under Wine.
        http = re.search(r"http=(\S+)", peer.output)[1]
        urlopen(f"http://{http}/v1/members", timeout=_TIMEOUT).close()
        return peer


def _run(*command, **options):
    subprocess.run(command, check=True, timeout=_TIMEOUT, stdin=subprocess.DEVNULL, **options)


@pytest.fixture(scope="module", params=["linux_checkout", "windows_checkout"])
def scripts(request, tmp_path_factory):
    """The folder with the programs of a virtual environment that has the wheel."""
    source, folder = _ROOT, _DRIVE / f".{request.param}"
    if request.param == "windows_checkout":
        source = tmp_path_factory.mktemp("checkout")
        defaults = ("-c", "core.autocrlf=true", "-c", "core.symlinks=false")  # of Git for Windows
        _run("git", *defaults, "checkout-index", "--all", f"--prefix={source}/", cwd=_ROOT)
        assert (source / "src/gossamer/peers").is_file()
        assert b"\r\n" in (source / "peers/__init__.py").read_bytes()
    _run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder, cwd=source)
    (wheel,) = folder.iterdir()
    venv = f"W:\\{folder.name}\\venv"
    _run("windows", "python", "-m", "venv", "--system-site-packages", "--without-pip", venv)
    install = ("-m", "pip", "install", "--no-index", "--no-compile", f"{folder.name}/{wheel.name}")
    _run("windows", f"{venv}\\Scripts\\python.exe", *install)
    return f"{venv}\\Scripts"


@pytest.fixture
def windows(scripts, tmp_path):
    system = Windows(scripts, tmp_path)
    yield system
    for program in system.programs:
        program.kill()
    for path in _DRIVE.glob("[!.]*"):
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    for program in system.programs:
        assert "Traceback" not in program.output, program.output


def test_a_users_tests_pass(windows):
    shutil.copy(Path(__file__).with_name("user_tests.py"), _DRIVE)
    assert " passed" in windows.run("python -m pytest -o gossamer_offline=false user_tests.py")


def test_the_readmes_programs_lose_no_call_beside_a_linux_peer(windows):
    service, caller = code_blocks(_README, "python")
    (_DRIVE / "orders.py").write_text(service)
    (_DRIVE / "once.py").write_text(caller)
    (_DRIVE / "caller.py").write_text(code_blocks(manual_page("first-calls.md"), "python")[1])
    first = windows.start("python -m uvicorn orders:app", "UVICORN_PORT=8001")
    first.await_output("Uvicorn running")
    assert "8001" in windows.run("python once.py")

    with run_in_thread(PeerConfig.local()) as linux:

        def ports():
            return {instance.port for instance in linux.lookup("orders")}

        second = windows.start("python -m uvicorn orders:app", "UVICORN_PORT=8002")
        eventually(lambda: ports() == {8001, 8002}, _TIMEOUT)
        calls = windows.start("python caller.py")
        calls.await_output("8001 8002")
        first.kill()
        eventually(lambda: ports() == {8002}, _TIMEOUT)
        only_second = " ".join(["8002"] * 10)
        before = calls.output.count(only_second)
        eventually(lambda: calls.output.count(only_second) >= before + 3, _TIMEOUT)
        calls.kill()
        assert "FAIL" not in calls.output

        second.press_ctrl_c()
        assert "Application shutdown complete" in second.output
        assert 8002 not in ports()


def test_the_readmes_two_peers_share_an_instance(windows):
    _make, peers, commands, _simulate = code_blocks(_README, "")
    a, b = map(windows.start_peer, peers.splitlines())
    register, lookup = commands.splitlines()
    windows.run(register)
    assert "127.0.0.1:8080" in windows.run(lookup)
    assert "is taken" in windows.run("gossamer run --bind 0.0.0.0:7940 --http off", code=2)
    assert b.press_ctrl_c() == 0
    windows.run("gossamer leave")
    assert a.wait() == 0


def test_an_attached_service_shuts_down_at_ctrl_c(windows):
    (_DRIVE / "attached.py").write_text(_ATTACHED_SERVICE)
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:8761")) as linux:
        service = windows.start("python -m uvicorn attached:app --port 8005")
        linux.wait_for("orders", timeout=_TIMEOUT)
        service.press_ctrl_c()
        assert "closed the database" in service.output
        assert not linux.lookup("orders")


def test_a_data_directory_survives_a_kill_and_keeps_a_second_peer_out(windows):
    run = "gossamer run --name a --data-dir data --key-file keys.toml"
    windows.run("gossamer keygen keys.toml")
    peer = windows.start_peer(f"{run} --bind 127.0.0.1:7940")
    windows.run("gossamer kv put color blue")
    assert "in use by another peer" in windows.run(f"{run} --bind 127.0.0.1:0 --http off", code=2)
    windows.run("gossamer keygen next.toml --id 2")
    for command in ("keys add next.toml", "reload", "debug debug.tar.gz"):
        windows.run(f"gossamer {command}")
    windows.run("gossamer snapshot save saved.tar.gz --data-dir data")
    with Client() as client:
        client.kv.put("size", "large", durable=True)
    peer.kill()

    peer = windows.start_peer(f"{run} --bind 127.0.0.1:7940")
    assert "large" in windows.run("gossamer kv get size")
    assert peer.press_ctrl_c() == 0
    windows.run("gossamer snapshot restore saved.tar.gz --data-dir restored")
    assert re.fullmatch(rb"[\d.]{20}\n", (_DRIVE / "data/lock").read_bytes())
    for name in ("data", "restored"):
        settings = PeerConfig(name="a", bind="127.0.0.1:7940", data_dir=_DRIVE / name)
        with run_in_thread(settings) as linux:
            assert linux.kv.get("color").value == b"blue"


def test_a_lone_peer_does_not_wait_for_refusals(windows):
    """Unlike Wine, Windows retries a refused connection; here the refusals are dropped."""
    (_DRIVE / "lone.py").write_text(
        "import time, gossamer\n"
        "with gossamer.run_in_thread(gossamer.PeerConfig.local()) as peer:\n"
        "    began = time.monotonic()\n"
        "    peer.joined()\n"
        "    print(time.monotonic() - began)\n"
    )
    _run(
        "nft",
        "add table ip slow; add chain ip slow out { type filter hook output priority 0; };"
        " add rule ip slow out tcp sport 7940-7960 tcp flags rst drop",
    )
    try:
        # A warning would not be a number. Waiting for 2 s at each port takes 14 s.
        assert float(windows.run("python lone.py")) < 7
    finally:
        _run("nft", "delete table ip slow")


def test_simulate_and_demo(windows):
    windows.run("gossamer simulate partition --peers 6 --no-advise --out report")
    assert json.loads((_DRIVE / "report/report.json").read_bytes())["converged"]
    assert "orders" in windows.run("gossamer demo --for 5")


@pytest.mark.parametrize(
    "command", ["exec orders --port 1 -- x", "run --on member=x", "run --audit-log audit.log"]
)
def test_what_cannot_work_names_wsl(windows, command):
    assert re.fullmatch(r"Error: [^.]* WSL\.\n", windows.run(f"gossamer {command}", code=2))
