"""The Envoy that `gossamer sidecar` runs beside a command."""

import socket
import subprocess
import sys

import pytest
from real.command_line import gossamer
from real.needed import outside_ci
from real.processes import GOSSAMER
from trio._core import _thread_cache

from gossamer.cli.exec._envoy_process import run_envoy


@pytest.mark.processes
@pytest.mark.skipif(sys.platform != "linux", reason="needs prctl")
async def test_envoy_stays_when_threads_end(monkeypatch: pytest.MonkeyPatch) -> None:
    """Like Envoy, this program asks Linux for SIGTERM when the thread that started it ends."""
    monkeypatch.setattr(_thread_cache, "IDLE_TIMEOUT", 0.5)
    program = "import ctypes, time; ctypes.CDLL(None).prctl(1, 15); time.sleep(1)"
    assert await run_envoy([sys.executable, "-c", program]) == 0


@pytest.mark.sockets
@pytest.mark.parametrize("flag", ["--inbound", "--outbound"])
def test_a_taken_port_is_refused_before_envoy_starts(flag: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        at = f"127.0.0.1:{taken.getsockname()[1]}"
        given = ("--port", "1", "--bind", "127.0.0.1:0", "--envoy", sys.executable, flag, at)
        refused = gossamer("sidecar", "orders", *given, "--", "true")
    assert refused.code == 2
    assert f"Envoy cannot listen on {at}" in refused.err
    assert f"with {flag}." in refused.err


@pytest.mark.processes
@pytest.mark.parametrize(
    ("flags", "text"),
    [
        pytest.param((), "exited during startup (exit code 1)", marks=outside_ci),
        pytest.param(
            ("--inbound", "127.0.0.1:19102", "--metrics", "127.0.0.1:19102"),
            "both need port",
            marks=outside_ci,
        ),
        (("--access-log", "/"), "/ cannot be written (Is a directory); see --access-log."),
    ],
)
def test_a_start_that_fails_says_why(flags: tuple[str, ...], text: str) -> None:
    given = ("--port", "1", "--bind", "127.0.0.1:0", "--outbound", "127.0.0.1:0", *flags)
    command = [*GOSSAMER, "sidecar", "orders", *given, "--envoy", "false", "--", "true"]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
    assert ended.returncode == 2
    assert text in ended.stderr
