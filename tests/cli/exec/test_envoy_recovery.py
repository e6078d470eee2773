"""The sidecar's decisions and timers, with a fake Envoy; tests/interop has the real one."""

from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from itertools import product
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import trio
from real.command_line import gossamer

from gossamer import CheckFailed, CheckWarning, HttpCheck, PeerConfig, TcpCheck
from gossamer.cli.common.failures import UserError
from gossamer.cli.exec import (
    _envoy_check,
    _envoy_process,
    _proxy_ports,
    _sidecar_metrics,
)
from gossamer.cli.exec._envoy_admin import EnvoyAdmin
from gossamer.cli.exec._envoy_process import RunningProxy
from gossamer.cli.exec._specs import CommandSpec, ProxySpec
from gossamer.peers.inputs import Credentials
from gossamer.peers.model import TLS_MARK, CheckTarget
from gossamer.peers.system import socket_table
from gossamer.testing import make_instance

pytestmark = pytest.mark.long

PROXY = ProxySpec(program=None, folder=None, inbound=None, outbound=("127.0.0.1", 1), port=80)
PROGRAM = ("127.0.0.1", 80)
HOST = "10.0.0.1"


@pytest.fixture
def log(monkeypatch):
    lines = []
    monkeypatch.setattr(_envoy_process, "note", lines.append)
    return lines


async def test_envoy_is_restarted_only_once_it_has_listened(
    tmp_path, log, monkeypatch, autojump_clock
):
    monkeypatch.setattr(_envoy_process, "run_envoy", AsyncMock(side_effect=[1, 0, -9]))
    monkeypatch.setattr(_envoy_process, "_remove_shared_memory", cleanup := Mock())
    bootstrap = tmp_path / "envoy.json"
    bootstrap.write_text("upstream_connect_mode")
    has_started = trio.Event()
    with pytest.raises(UserError, match=r"startup \(exit code 1\).*1\.37"):
        await _envoy_process._keep_running("envoy", bootstrap, has_started)
    has_started.set()
    with trio.move_on_after(1.5):
        await _envoy_process._keep_running("envoy", bootstrap, has_started)
    assert log == [
        f"Envoy exited ({how}), and is restarting." for how in ("exit code 0", "signal 9")
    ]
    assert cleanup.call_count == 3


@pytest.mark.parametrize(
    ("seed_status", "join_takes", "seconds"), [("dead", 5, 0.5), ("alive", 5, 5), ("alive", 99, 30)]
)
async def test_only_a_live_seed_delays_the_start(
    seed_status, join_takes, seconds, log, autojump_clock
):
    statuses = {"own": "alive", "seed": seed_status}
    peer = SimpleNamespace(
        name="own",
        condition=lambda: SimpleNamespace(answers=trio.current_time() >= 100 + join_takes),
        members=lambda: [SimpleNamespace(name=name, status=statuses[name]) for name in statuses],
    )
    await trio.sleep(100)
    await _envoy_process._await_seed(peer)
    assert trio.current_time() == pytest.approx(100 + seconds, abs=0.1)
    assert len(log) == (seconds < join_takes)


@pytest.mark.parametrize(
    "polls", ["idle idle", "call idle unsent idle idle", "call gone", "call " * 6]
)
async def test_a_drain_ends_after_two_idle_polls(polls, log, monkeypatch, tmp_path, autojump_clock):
    monkeypatch.setattr(socket_table, "Path", lambda *_: tmp_path / "table")
    pending = ["idle", *polls.split()]

    async def ask(_method, _path):
        state = pending.pop(0)
        # Port 80 has a closing connection or unsent bytes; port 81 is another program's.
        row = "\n0: 00000000:{:04X} 0:0 01 {:08X}:0 0:0 0 0 0 1".format
        (tmp_path / "table").write_text(row(80, 1 + (state == "unsent")) + row(81, 99))
        gauges = b"http.admin.rq_active: 1\nhttp.in.cx_rx_bytes_buffered: 9\nhttp.in.rq_active: %d"
        return None if state == "gone" else gauges % (state == "call")

    admin = EnvoyAdmin(None)
    admin.ask = ask
    await RunningProxy(
        replace(PROXY, drain_timeout=0.28), None, [], {80}, 0, admin, None
    ).finish_calls()
    assert not pending
    assert len(log) == (polls == "call " * 6)


async def test_a_rotated_log_is_reopened_once_envoy_responds(tmp_path, nursery, autojump_clock):
    path = tmp_path / "access.log"
    admin = EnvoyAdmin(None)
    nursery.start_soon(admin.follow_rotation, str(path))
    for rotation in range(3):
        admin.ask = AsyncMock(side_effect=[None, b"OK"])
        await trio.sleep(4.1)
        assert admin.ask.await_count == 2
        path.rename(tmp_path / str(rotation))
        if rotation:
            path.touch()


class Sidecar:
    """The registration and the check of a program behind Envoy; it notes each connection."""

    def __init__(self, monkeypatch, check, host=HOST, **options):
        self.connections = []
        self.errors = {}
        self.instance = make_instance(metadata={TLS_MARK: "optional"})
        self.certificates = Mock(has_expired=False)

        async def run(check, target):
            kind = "https" if getattr(check, "tls", False) and not check.verify else "plain"
            await self.connect(kind, check.address or target.address, check.port or target.port)

        monkeypatch.setattr(HttpCheck, "run", run)
        monkeypatch.setattr(TcpCheck, "run", run)
        monkeypatch.setattr(_envoy_check, "_is_own", lambda host: host == HOST)
        monkeypatch.setattr(
            _envoy_check, "_refuse_other_protocols", lambda _: self.connect("sniff")
        )
        monkeypatch.setattr(
            _envoy_check.ThroughEnvoy, "_greet", lambda _, *at: self.connect("envoy", *at)
        )
        spec = CommandSpec(
            command=(), service="orders", fields={"port": 80}, check={"check": check}, needs={},
            wait=None, grace=0, peer=None, proxy=replace(PROXY, **options),
        )  # fmt: skip
        proxy = RunningProxy(spec.proxy, (host, 90), [], set(), 0, None, self.certificates)
        self.edits = []
        self.spec = _envoy_process.through(
            spec, proxy, lambda edit: self.edits.append(edit(self.instance))
        )

    async def connect(self, kind, *address):
        self.connections.append((kind, *address))
        if kind in self.errors:
            raise self.errors[kind] or await trio.sleep_forever()

    async def check(self, published=HOST):
        self.connections = []
        with trio.fail_after(10):
            await self.spec.check["check"].run(CheckTarget("orders.example", 90, ip=published))
        return self.connections


@pytest.mark.parametrize("scheme", [None, "tcp", "https"])
async def test_each_check_covers_the_program_and_envoy(scheme, monkeypatch):
    for kind, address, port in product([HttpCheck, TcpCheck], [None, "10.0.0.2"], [None, 80, 81]):
        sidecar = Sidecar(monkeypatch, kind(address=address, port=port), scheme=scheme)
        fields = {"port": 90, "address": HOST}
        assert sidecar.spec.fields == fields | ({"scheme": "http"} if scheme == "https" else {})
        target = address or ("orders.example" if port == 81 else "127.0.0.1"), port or 80
        proves_http = kind is HttpCheck and target == PROGRAM
        expected = [("https" if proves_http and scheme == "https" else "plain", *target)]
        expected += [("plain", *PROGRAM)] * (target != PROGRAM)
        once = [("sniff",)] * (scheme is None and not proves_http)
        assert await sidecar.check() == [*expected, *once, ("envoy", HOST, 90)]
        assert await sidecar.check() == [*expected, ("envoy", HOST, 90)]


async def test_a_forwarded_address_is_tried_once_a_minute(monkeypatch, autojump_clock):
    sidecar = Sidecar(monkeypatch, HttpCheck(), "0.0.0.0")
    assert "address" not in sidecar.spec.fields
    for second in range(0, 150, 30):
        await trio.sleep_until(second)
        forwarded = [("plain", "orders.example", 90)] * (second % 60 == 0)
        assert (await sidecar.check("10.0.0.2"))[1:] == [("envoy", "127.0.0.1", 90), *forwarded]


@pytest.mark.parametrize(("error", "text"), [(OSError("refused"), ": refused"), (None, "in time")])
async def test_a_warning_does_not_hide_a_broken_envoy(error, text, monkeypatch, autojump_clock):
    sidecar = Sidecar(monkeypatch, HttpCheck())
    sidecar.errors = {"plain": CheckWarning("busy"), "envoy": error}
    await trio.sleep(100)
    with pytest.raises(CheckFailed, match=text):
        await sidecar.check()
    assert trio.current_time() == (100 if error else 109)


@pytest.mark.parametrize("mode", ["optional", "required"])
async def test_tls_ends_with_its_certificate_and_returns_with_the_next(mode, monkeypatch):
    sidecar = Sidecar(monkeypatch, HttpCheck(), tls=SimpleNamespace(mode=mode))
    assert sidecar.spec.fields["metadata"] == {TLS_MARK: mode}
    for has_expired in (False, True, True, False, False):
        sidecar.certificates.has_expired = has_expired
        with pytest.raises(CheckFailed) if has_expired and mode == "required" else nullcontext():
            await sidecar.check()
    offers = [TLS_MARK in edit.metadata for edit in sidecar.edits]
    assert offers == ([False, True] if mode == "optional" else [])


async def test_a_named_port_that_opens_late_on_loopback_passes_envoy(monkeypatch):
    listeners = set()

    async def connect(*address):
        if address not in listeners:
            raise ConnectionRefusedError
        return AsyncMock()

    monkeypatch.setattr(trio, "open_tcp_stream", connect)
    sidecar = Sidecar(monkeypatch, HttpCheck(port=81), named={"admin": 81})
    await sidecar.check()
    listeners.add(("127.0.0.1", 81))
    assert (await sidecar.check())[0] == ("plain", "127.0.0.1", 81)
    assert [edit.ports for edit in sidecar.edits] == [{"admin": 90}]


def test_envoy_takes_no_port_that_is_needed_later(monkeypatch):
    free = iter([90, 81, 70, 95, 91, 91, 92])
    monkeypatch.setattr(_proxy_ports, "find_port", lambda _host, port, _flag: port or next(free))
    named = {"main": 80, "a": 81, "b": 82, "c": 83}
    ports = _proxy_ports.open_named_ports(("::", 90), 80, named, {"c": 95}, [70])
    assert {port.name: port.at[1] for port in ports} == {"a": 91, "b": 92, "c": 95}
    assert _proxy_ports.open_named_ports((HOST, 90), 80, {"a": 81}, {"a": 81}, [])
    with pytest.raises(UserError, match="needs port 81"):
        _proxy_ports.open_named_ports(("::", 90), 80, {"a": 81}, {"a": 81}, [])


@pytest.mark.parametrize(
    ("response", "is_http"),
    [
        *((response, True) for response in (b"", b"HTTP/1.1 200", b"\0\0\0\4")),
        *((response, False) for response in (b"-ERR", b"\0\0\0\1", b"\1\0\0\4")),
    ],
)
async def test_only_another_protocol_fails_the_test_for_http(
    response, is_http, monkeypatch, autojump_clock
):
    ours, theirs = trio.testing.memory_stream_pair()
    await theirs.send_all(response)
    monkeypatch.setattr(trio, "open_tcp_stream", AsyncMock(return_value=ours))
    with trio.fail_after(4), nullcontext() if is_http else pytest.raises(CheckFailed):
        await _envoy_check._refuse_other_protocols(80)
    assert (await theirs.receive_some()).startswith(b"OPTIONS")
    assert trio.current_time() == (response in (b"", b"HTTP/1.1 200"))


async def test_a_start_is_refused_if_the_peer_would_refuse_envoy(tmp_path):
    tokens = tmp_path / "tokens.toml"
    tokens.touch(0o600)
    good = "0123456789abcdef" * 2
    tokens.write_text(f'[team]\ntoken = "{good}"\nscopes = ["read:staging/"]\n')
    peer = SimpleNamespace(config=PeerConfig(http_token_file=tokens))
    for token, certificate, namespace in product([None, good, "bad"], [None, "a"], ["", "staging"]):
        may_pass = (token, namespace) == (good, "staging") or (certificate and not token)
        with nullcontext() if may_pass else pytest.raises(UserError, match="would refuse"):
            _envoy_process._check_access(
                peer, Credentials(token, certificate=certificate), namespace
            )


@pytest.mark.parametrize("is_well", [False, True])
async def test_metrics_show_a_silent_envoy_and_an_expiring_certificate(is_well, monkeypatch):
    monkeypatch.setattr(_sidecar_metrics, "expose_metrics", AsyncMock(return_value=Mock(body=b"")))
    admin = Mock(ask=AsyncMock(return_value=b"" if is_well else None))
    certificates = Mock(expires_at=datetime.fromtimestamp(99, UTC))
    certificates.expiry_warning.return_value = None if is_well else "expires soon"
    response = await _sidecar_metrics._MetricsMount(admin, certificates)._expose(None)
    assert [line for line in response.body.decode().splitlines() if line[0] != "#"] == [
        "gossamer_tls_expiry_timestamp_seconds 99",
        f"gossamer_tls_expiring {not is_well:d}",
        f"gossamer_envoy_up {is_well:d}",
    ]


def test_a_sidecar_asks_for_a_missing_port():
    refused = gossamer("sidecar", "orders", "--", "true")
    assert (refused.code, "--port" in refused.err) == (2, True)
