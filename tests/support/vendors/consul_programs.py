"""A real Consul agent, and programs that use Consul, or a peer in its place.

`make interop` installs most of them in build/interop.
"""

import json
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, Literal, NamedTuple
from urllib.parse import quote

import pytest
from real.ports import free_address, free_port
from real.processes import RunningPeer, eventually

from vendors.eureka_programs import BUILD, CLIENTS, Program, Spring

PROGRAMS = BUILD / "consul" / "bin"
NODE = "node-1"
LIMIT = 60.0

Language = Literal["go", "python", "javascript"]

needs_consul = pytest.mark.skipif(
    not (PROGRAMS / "consul").exists(),
    reason="`make interop` installs Consul if there is micromamba",
)


class Answer(NamedTuple):
    """A response."""

    status: int
    headers: Mapping[str, str]
    body: str

    @property
    def json(self) -> Any:
        """The document of the body."""
        return json.loads(self.body)


def ask(netloc: str, method: str, path: str, body: str | None = None) -> Answer:
    """Send a request; the path may contain quotes and brackets, as people write filters."""
    connection = HTTPConnection(netloc, timeout=LIMIT)
    try:
        sent = None if body is None else body.encode()
        connection.request(method, quote(path, safe="/%?&=+:!()[],@"), sent)
        answer = connection.getresponse()
        # The names are not in the same case everywhere.
        headers = {name.title(): value for name, value in answer.getheaders()}
        return Answer(answer.status, headers, answer.read().decode())
    finally:
        connection.close()


class Agent(Program):
    """A Consul server of one node, which keeps nothing on disk and contacts no other host."""

    def __init__(self, directory: Path, *options: str) -> None:
        self.http = free_address()
        self.dns = free_address()
        settings = {
            "node_name": NODE,
            "bind_addr": "127.0.0.1",
            "ports": {
                "http": int(self.http[10:]),
                "dns": int(self.dns[10:]),
                "server": free_port(),
                "serf_lan": free_port(),
                "serf_wan": -1,
                "grpc": -1,
            },
            "disable_update_check": True,
            "disable_anonymous_signature": True,
            # Otherwise the catalog gets a new output of a check only after minutes.
            "check_update_interval": "0s",
            # Otherwise one program may have only 200 connections.
            "limits": {"http_max_conns_per_client": 10_000},
        }
        file = directory / "consul.json"
        file.write_text(json.dumps(settings))
        command = [str(PROGRAMS / "consul"), "agent", "-dev", f"-config-file={file}", *options]
        super().__init__(directory, "consul", command)

    def await_ready(self) -> None:
        """Wait until the agent has registered itself in its catalog."""

        def answers() -> bool:
            assert self.process.poll() is None, self.output.read_text()
            with suppress(OSError):
                return "serfHealth" in ask(self.http, "GET", f"/v1/health/node/{NODE}").body
            return False

        eventually(answers, LIMIT, pause=0.05, what="the agent is in its catalog")

    def await_synced(self) -> None:
        """Wait until the catalog has all that was registered at this agent."""
        eventually(self._is_synced, LIMIT, what="the catalog has all services and checks")

    def _is_synced(self) -> bool:
        services, checks = (
            ask(self.http, "GET", f"/v1/agent/{each}").json for each in ("services", "checks")
        )
        node = ask(self.http, "GET", f"/v1/catalog/node/{NODE}").json["Services"]
        health = ask(self.http, "GET", f"/v1/health/node/{NODE}").json
        listed = {each["CheckID"]: each for each in health if each["CheckID"] != "serfHealth"}
        node.pop("consul")
        return _same(services, node, "Tags", "Port", "Address") and _same(
            checks, listed, "Status", "Output", "Notes", "ServiceTags"
        )


def _same(some: Mapping[str, Any], others: Mapping[str, Any], *fields: str) -> bool:
    return some.keys() == others.keys() and all(
        each[field] == others[name][field] for name, each in some.items() for field in fields
    )


@contextmanager
def agent_in(directory: Path, *options: str) -> Iterator[Agent]:
    """Yield an agent that ends with the block."""
    agent = Agent(directory, *options)
    try:
        agent.await_ready()
        yield agent
    finally:
        agent.kill()


def address(peer: RunningPeer, front: str) -> str:
    """Return the address at which a peer serves `consul` or `dns`."""
    found: str = peer.info()["addresses"][front][0]
    return found


def dig(peer: RunningPeer, name: str, kind: str) -> list[str]:
    """Return the answers of `dig`."""
    server = ["@127.0.0.1", "-p", address(peer, "dns").rpartition(":")[2]]
    command = ["dig", "+short", *server, name, kind]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()


class Client(Program):
    """A service with Consul's own client for Go, or one for `python` or `javascript`.

    It uses the first of `servers` (HOST:PORT) that answers, and follows its own service, unless
    `follows` names another.
    """

    def __init__(
        self,
        directory: Path,
        language: Language,
        name: str,
        servers: Sequence[str],
        follows: str | None = None,
    ) -> None:
        self.port = free_port()
        self.id = f"{name}-{self.port}"
        command = {
            "go": [str(BUILD / "consul-client")],
            "python": [sys.executable, str(CLIENTS / "consul_client.py")],
            "javascript": ["node", str(CLIENTS / "consul_client.js")],
        }[language]
        told = {
            "name": name,
            "port": self.port,
            "follows": follows or name,
            "servers": list(servers),
        }
        super().__init__(directory, name, [*command, json.dumps(told)])

    def known(self) -> dict[str, str]:
        """Return the last status of each instance of the service that the client follows."""
        lines = self.output.read_text().splitlines()
        found: dict[str, str] = json.loads(lines[-1]) if lines else {}
        return found

    def stop(self) -> int:
        """Close the client's input, which makes it deregister; return its exit code."""
        assert self.process.stdin is not None
        self.process.stdin.close()
        return self.process.wait(LIMIT)


def spring_service(
    directory: Path, name: str, consul: str, token: str | None = None, **discovery: Any
) -> Spring:
    """Start a Spring service that registers and finds others through Consul at HOST:PORT.

    Consul requests its health, unless `discovery` changes that. With a token, it also reads its
    settings from the keys below `config/`.
    """
    host, _, port = consul.partition(":")
    settings = {
        "server.port": free_port(),
        "spring.cloud.consul": {"host": host, "port": int(port)},
        "spring.cloud.consul.discovery": {
            "hostname": "127.0.0.1",
            "health-check-interval": "1s",
            **discovery,
        },
        "spring.cloud.loadbalancer.cache.ttl": "1s",
        "spring.cloud.consul.config.enabled": token is not None,
    }
    if token is not None:
        settings["spring.config.import"] = "consul:"
        # It waits for each of its folders in turn, else for 55 s.
        settings["spring.cloud.consul.config.watch.wait-time"] = 1
        # This part of its health asks Consul without the token.
        settings["management.health.consul.enabled"] = False
        for part in ("config", "discovery"):
            settings[f"spring.cloud.consul.{part}.acl-token"] = token
    # Version 5.1 ignores a failed heartbeat, so it never registers again.
    kind = "consul-4-service" if "heartbeat" in discovery else "consul-service"
    return Spring(directory, kind, name, settings)


class Traefik(Program):
    """A gateway at `port` that sends the requests of a rule to each service in Consul."""

    def __init__(self, directory: Path, consul: str, rule: str, port: int) -> None:
        catalog = {
            "endpoint": {"address": consul},
            "watch": True,
            "defaultRule": rule,
        }
        settings = {
            "global": {"checkNewVersion": False, "sendAnonymousUsage": False},
            "entryPoints": {"web": {"address": f"127.0.0.1:{port}"}},
            "providers": {"consulCatalog": catalog},
        }
        file = directory / "traefik.yml"
        file.write_text(json.dumps(settings))  # JSON is YAML
        super().__init__(directory, "traefik", [str(PROGRAMS / "traefik"), f"--configFile={file}"])


class Victoria(Program):
    """VictoriaMetrics, which finds its targets as Prometheus does with `consul_sd_configs`.

    Debian builds Prometheus without that.
    """

    def __init__(self, directory: Path, consul: str, service: str) -> None:
        discovery = {"server": consul, "services": [service]}
        passing = {
            "source_labels": ["__meta_consul_health"],
            "regex": "passing",
            "action": "keep",
        }
        job = {"job_name": "it", "consul_sd_configs": [discovery], "relabel_configs": [passing]}
        config = {"global": {"scrape_interval": "1s"}, "scrape_configs": [job]}
        file = directory / "victoria.yml"
        file.write_text(json.dumps(config))
        self._http = free_address()
        command = [
            "victoria-metrics",
            f"-httpListenAddr={self._http}",
            f"-storageDataPath={directory / 'victoria'}",
            f"-promscrape.config={file}",
            "-promscrape.consulSDCheckInterval=1s",
        ]
        super().__init__(directory, "victoria", command)

    def targets(self) -> set[str]:
        """Return the addresses of the targets."""
        assert self.process.poll() is None, self.log.read_text()
        with suppress(OSError):
            found = ask(self._http, "GET", "/api/v1/targets?state=active").json["data"]
            return {each["discoveredLabels"]["__address__"] for each in found["activeTargets"]}
        return set()
