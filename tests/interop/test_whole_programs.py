"""Whole programs that use Consul, judged by their requests or alerts after a change."""

import json
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import yaml
from manual import code_blocks, manual_page
from real.http_services import HttpService
from real.needed import needs, only_all
from real.ports import free_address, free_port
from real.processes import Peers, RunningPeer, eventually, throughout
from vendors.consul_programs import LIMIT, Traefik, address, ask, needs_consul
from vendors.eureka_programs import BUILD, CLIENTS, JAVA, START_LIMIT, Program, ends
from vendors.gateway_programs import Load
from vendors.nomad_program import Nomad, needs_nomad
from vendors.prometheus_program import PrometheusServer

pytestmark = only_all


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def put(peer: RunningPeer, path: str, body: object = None) -> None:
    text = body if isinstance(body, str | None) else json.dumps(body)
    assert ask(address(peer, "consul"), "PUT", f"/v1/{path}", text).status == 200


def serve(stack: ExitStack, peer: RunningPeer, name: str, **fields: object) -> HttpService:
    """Start an instance, and register it through Consul's API with its port as its id."""
    service = HttpService(name)
    stack.callback(service.stop)
    place = {"ID": str(service.port), "Address": "127.0.0.1", "Port": service.port}
    check = {"TCP": f"127.0.0.1:{service.port}", "Interval": "1s", "Status": "passing"}
    put(peer, "agent/service/register", {"Name": name, "Check": check, **place, **fields})
    return service


@needs("lua5.1")
def test_a_watch_in_lua_sees_each_change_and_waits_between_them(
    peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    watched, other = peers.mesh(2, "--consul", "127.0.0.1:0")
    old = serve(stack, other, "web")
    command = ["lua5.1", str(CLIENTS / "consul_gateway.lua"), address(watched, "consul"), "web"]
    gateway = ends(stack, Program(tmp_path, "lua", command))

    def rounds() -> list[list[str]]:
        assert gateway.process.poll() is None, gateway.log.read_text()
        return [line.split() for line in gateway.output.read_text().splitlines()]

    def await_calls(*services: HttpService) -> None:
        ports = {str(service.port) for service in services}
        eventually(lambda: rounds() and set(rounds()[-1][1:]) == ports, 20, what=str(ports))

    await_calls(old)
    for _ in range(4):
        new = serve(stack, other, "web")
        await_calls(old, new)
        put(other, f"agent/service/deregister/{old.port}")
        await_calls(new)
        old.stop()
        old = new
    assert all(sent.endswith("e+15") for sent, *_ in rounds()[1:])
    assert not any("failed" in ports for ports in rounds())
    count = len(rounds())
    throughout(lambda: len(rounds()) <= count + 1, 3)


@pytest.mark.skipif(not (BUILD / "micronaut").exists(), reason="`make interop-all` builds it")
def test_micronaut_serves_a_key_with_small_indexes(
    peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    usual = peers.start("usual", "--consul", "127.0.0.1:0")
    flags = "--consul", "127.0.0.1:0", "--consul-small-indexes", "--join", usual.gossip
    small = peers.start("small", *flags)
    port = free_port()

    def start(peer: RunningPeer) -> Program:
        settings = {
            "micronaut.application.name": "shop",
            "micronaut.server.host": "127.0.0.1",
            "micronaut.server.port": port,
            "micronaut.config-client.enabled": "true",
            "micronaut.bootstrap.context": "true",
            "micronaut.env.deduction": "false",  # it would look for a cloud
            "consul.client.defaultZone": address(peer, "consul"),
        }
        built = BUILD / "micronaut"
        options = [f"-D{name}={value}" for name, value in settings.items()]
        classes = f"{built / 'classes'}:{built / 'libraries'}/*"
        return ends(
            stack, Program(tmp_path, "shop", [*JAVA, *options, "-cp", classes, "interop.Shop"])
        )

    def greeting(shop: Program) -> str | None:
        assert shop.process.poll() is None, shop.output.read_text()
        with suppress(OSError):
            return ask(f"127.0.0.1:{port}", "GET", "/greeting").body
        return None

    def stored_at(peer: RunningPeer) -> str:
        return ask(address(peer, "consul"), "GET", "/v1/kv/config/shop/info.greeting?raw").body

    for text in ("hello", "goodbye"):
        put(usual, "kv/config/shop/info.greeting", text)
        eventually(lambda text=text: stored_at(small) == text, LIMIT)
        shop = start(small)
        eventually(lambda shop=shop, text=text: greeting(shop) == text, START_LIMIT)
        eventually(lambda: usual.lookup("shop"), LIMIT)
        shop.stop()
        eventually(lambda: not usual.lookup("shop"), LIMIT)
    # The manual names the setting beside this error.
    failing = start(usual)
    assert failing.process.wait(START_LIMIT) == 1
    assert "out of range of int" in failing.output.read_text()


@needs("prometheus")
def test_the_manuals_alert_fires_for_a_crash_and_a_dead_host_but_not_a_deregistration(
    peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    asked, host = peers.mesh(2, "--consul", "127.0.0.1:0")
    blocks = code_blocks(manual_page("metrics.md"), "yaml")
    text = next(block for block in blocks if "http_sd_configs" in block)
    config = yaml.safe_load(text.replace("127.0.0.1:8761", asked.http))
    config["scrape_configs"][0]["http_sd_configs"][0]["refresh_interval"] = "1s"
    rules = yaml.safe_load(next(block for block in blocks if "up{" in block))
    # Longer than Prometheus needs to drop a target: it reloads them every 5 s.
    rules["groups"][0]["rules"][0]["for"] = "20s"
    config["rule_files"] = ["rules.yml"]
    (tmp_path / "rules.yml").write_text(yaml.safe_dump(rules))
    crashed, removed = (serve(stack, asked, "web", Tags=["metrics"]) for _ in range(2))
    on_host = serve(stack, host, "exporter", Tags=["metrics"])
    services = crashed, removed, on_host
    for service in services:
        service.body = b"requests_total 1\n"
    prometheus = ends(stack, PrometheusServer(tmp_path, config))
    eventually(lambda: len(prometheus.healthy("services")) == 3, LIMIT)

    put(asked, f"agent/service/deregister/{removed.port}")
    host.kill()
    for service in services:
        service.stop()
    eventually(lambda: not asked.lookup("exporter") and not asked.lookup("web"), LIMIT)
    expected = {("InstanceDown", f"127.0.0.1:{service.port}") for service in (crashed, on_host)}
    eventually(lambda: prometheus.firing() == expected, LIMIT)
    throughout(lambda: prometheus.firing() == expected, 7)


_TASK = """
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(os.environ["VERSION"].encode())
port = int(os.environ["NOMAD_PORT_http"])
http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()
"""


def job(version: str) -> dict[str, object]:
    """Return a job of two instances that respond with a version; durations are in nanoseconds."""
    second = 10**9
    check = {"Type": "http", "Path": "/", "Interval": second, "Timeout": 10 * second}
    task = {
        "Name": "web",
        "Driver": "raw_exec",
        "Config": {"command": sys.executable, "args": ["-c", _TASK]},
        "Env": {"VERSION": version},
        "Resources": {"CPU": 50, "MemoryMB": 64},
    }
    group = {
        "Name": "web",
        "Count": 2,
        "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
        "Services": [{"Name": "web", "PortLabel": "http", "Checks": [check]}],
        "Update": {"MaxParallel": 1, "HealthCheck": "checks", "MinHealthyTime": 3 * second},
        # Traefik applies changes at most every 2 s.
        "ShutdownDelay": 6 * second,
        "Tasks": [task],
    }
    return {"ID": "web", "Type": "service", "Datacenters": ["*"], "TaskGroups": [group]}


@needs_nomad
@needs_consul
def test_nomad_deploys_through_a_restart_of_its_peer_without_a_failed_request(
    peers: Peers, stack: ExitStack, tmp_path: Path
) -> None:
    read = peers.start("read", "--consul", "127.0.0.1:0")
    consul, gossip = free_address(), free_address()
    flags = ["--consul", consul, "--join", read.gossip, "--restart-grace", "60"]
    flags += ["--data-dir", str(tmp_path / "peer")]
    local = peers.start("local", *flags, bind=gossip)
    nomad = Nomad(tmp_path, consul)
    stack.callback(nomad.close)
    nomad.run(job("one"))
    eventually(lambda: len(read.lookup("web")) == 2, START_LIMIT)
    port = free_port()
    ends(stack, Traefik(tmp_path, address(read, "consul"), "PathPrefix(`/`)", port))
    load = Load(port, workers=1)
    eventually(load.works, LIMIT, pause=0.1)
    stack.callback(load.stop)
    load.start()
    load.await_served("one")

    local.signal(signal.SIGTERM)
    local.wait()
    local = peers.start("local", *flags, bind=gossip)
    nomad.run(job("two"))
    load.await_served("two", START_LIMIT)
    load.await_left("one", START_LIMIT)
    assert not load.failures
    assert "refused" not in local.info()
    log = nomad.output.read_text()
    assert "TLSSkipVerify; please upgrade" not in log
    assert "unable to fingerprint consul" not in log
