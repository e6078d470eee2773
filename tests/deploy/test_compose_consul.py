"""Central peers in place of Consul's servers, with the settings of compose.consul.yaml."""

import json
import shutil
import signal
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml
from real.http_services import HttpService
from real.needed import outside_ci
from real.ports import free_address
from real.processes import Peers, eventually, everywhere, meanwhile, throughout
from samples.deployed import DEPLOY
from vendors.consul_programs import ask

from gossamer import PeerConfig

COMPOSE = yaml.safe_load((DEPLOY / "compose.consul.yaml").read_text())
LIMIT = 60.0


def test_each_peer_serves_as_consul_with_a_volume_and_a_grace(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name, service in COMPOSE["services"].items():
        for variable, value in service["environment"].items():
            monkeypatch.setenv(variable, value)
        config = PeerConfig.from_env()
        assert {seed.target for seed in config.seeds} == COMPOSE["services"].keys()
        assert (config.fronts["consul"], config.restart_grace) == (("0.0.0.0:8500",), 60)
        assert config.consul_central
        assert config.restart_signal == service.get("stop_signal", "SIGTERM")
        assert service["networks"]["default"]["aliases"] == ["consul"]
        assert (service["hostname"], service["volumes"]) == (name, [f"{name}:/var/lib/gossamer"])
        assert name in COMPOSE["volumes"]


class CentralPeers:
    """The peers of the file as processes, with addresses on loopback."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self._peers = Peers(directory, stack)
        self._gossip = {name: free_address() for name in COMPOSE["services"]}
        self.consul = {name: free_address() for name in COMPOSE["services"]}
        self.running = {}
        for name in COMPOSE["services"]:
            self.start(name)
        everywhere([*self.running.values()], lambda peer: len(peer.members("alive")) == 3, LIMIT)

    def start(self, name: str) -> None:
        variables = COMPOSE["services"][name]["environment"] | {
            "GOSSAMER_JOIN": ",".join(self._gossip.values()),
            "GOSSAMER_CONSUL": self.consul[name],
        }
        del variables["GOSSAMER_KEY_FILE"]
        prefix = ["env", *(f"{variable}={value}" for variable, value in variables.items())]
        flags = "--data-dir", str(self.directory / name)
        self.running[name] = self._peers.start(name, *flags, bind=self._gossip[name], prefix=prefix)

    def put(self, name: str, path: str, body: object) -> None:
        assert ask(self.consul[name], "PUT", f"/v1/{path}", json.dumps(body)).status == 200

    def passes(self, service: str, at: str = "peer-1") -> bool:
        response = ask(self.consul[at], "GET", f"/v1/health/service/{service}?passing")
        return response.status == 200 and bool(response.json)


@pytest.fixture
def central(tmp_path: Path):
    """Yield the peers, with an application that depends on peer-2, since it has its address."""
    with ExitStack() as stack:
        application = HttpService("web")
        stack.callback(application.stop)
        central = CentralPeers(tmp_path, stack)
        check = {"HTTP": f"http://127.0.0.1:{application.port}/", "Interval": "1s"}
        service = {"Name": "web", "Address": "127.0.0.1", "Port": application.port, "Check": check}
        central.put("peer-2", "agent/service/register", service)
        for name in central.running:
            eventually(lambda name=name: central.passes("web", name), LIMIT)
        yield central


@pytest.mark.processes
def test_a_restart_of_a_peer_removes_no_service_of_another_host(central: CentralPeers) -> None:
    with meanwhile({"web passes": lambda: central.passes("web")}):
        central.running["peer-2"].signal(signal.SIGTERM)
        assert central.running["peer-2"].wait() == 0
        central.start("peer-2")
        eventually(lambda: central.running["peer-1"].members()["peer-2"] == "alive", LIMIT)
        eventually(lambda: central.passes("web", "peer-2"), LIMIT)
        throughout(lambda: central.passes("web", "peer-3"), 1.5)


@pytest.mark.processes
def test_a_service_of_another_host_outlives_its_peer(central: CentralPeers) -> None:
    with ExitStack() as stack:
        application = HttpService("api")
        stack.callback(application.stop)
        # The peers are at 127.0.0.1, so this name stands for another host.
        check = {"HTTP": f"http://localhost:{application.port}/go?/", "Interval": "1s"}
        service = {"Name": "api", "Address": "localhost", "Port": application.port, "Check": check}
        central.put("peer-2", "agent/service/register", service)
        eventually(lambda: central.passes("api") and central.passes("api", "peer-3"), LIMIT)
        with meanwhile({"api passes": lambda: central.passes("api")}):
            central.running["peer-2"].kill()
            eventually(lambda: not central.passes("web"), LIMIT)
            asked = len(application.asked)
            eventually(lambda: len(application.asked) > asked + 4, LIMIT)
        central.put("peer-3", "agent/service/deregister/api", None)
        eventually(lambda: not central.passes("api"), LIMIT)


@outside_ci
@pytest.mark.processes
def test_what_a_crash_and_the_loss_of_a_disk_cost(central: CentralPeers) -> None:
    """The guide states these results for services that depend on their peer."""
    entry = {"Node": "db", "Address": "192.0.2.1", "Service": {"Service": "db", "Port": 5432}}
    central.put("peer-2", "catalog/register", entry)
    twice = {"Name": "api", "Address": "192.0.2.2", "Port": 80}
    for name in ("peer-3", "peer-2"):
        central.put(name, "agent/service/register", twice)
    eventually(lambda: central.passes("db") and central.passes("api"), LIMIT)
    assert len(ask(central.consul["peer-1"], "GET", "/v1/catalog/service/api").json) == 1
    with meanwhile({name: lambda name=name: central.passes(name) for name in ("db", "api")}):
        for keeps_disk in (True, False):
            central.running["peer-2"].kill()
            eventually(lambda: not central.passes("web"), LIMIT)
            if not keeps_disk:
                shutil.rmtree(central.directory / "peer-2")
            central.start("peer-2")
            eventually(lambda: central.running["peer-1"].members()["peer-2"] == "alive", LIMIT)
            if keeps_disk:
                eventually(lambda: central.passes("web"), LIMIT)
        throughout(lambda: not central.passes("web"), 3)
