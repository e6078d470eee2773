"""Real Eureka software: its server, and clients in Java, Python and JavaScript.

`make interop` builds them in build/interop.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.request import Request, urlopen

from real.ports import free_port
from real.processes import eventually

ROOT = Path(__file__).resolve().parents[3]
BUILD = ROOT / "build" / "interop"
CLIENTS = ROOT / "tests" / "interop" / "clients"

# A Java program needs 5 s of processor time to start; the rest is for busy machines.
START_LIMIT = 120.0
# These programs run for seconds: they need little memory and a quick compiler.
JAVA = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]

# Clients poll and renew every few seconds instead of every 30 s, so that tests are quick.
# Their timeout for a response, after which they try another server, is the same interval.
QUICK = {
    "eureka.client.registry-fetch-interval-seconds": 2,
    "eureka.client.instance-info-replication-interval-seconds": 1,
    "eureka.client.initial-instance-info-replication-interval-seconds": 1,
    "eureka.instance.lease-renewal-interval-in-seconds": 5,
    "eureka.instance.lease-expiration-duration-in-seconds": 15,
    "spring.cloud.loadbalancer.cache.ttl": "1s",
}


class Program:
    """A process whose output goes to files."""

    def __init__(self, directory: Path, name: str, command: Sequence[str]) -> None:
        self.name = name
        stem = f"{name}-{time.monotonic_ns()}"
        self.output = directory / f"{stem}.out"
        self.log = directory / f"{stem}.log"
        with self.output.open("wb") as output, self.log.open("wb") as log:
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=log,
                env={**os.environ, "NODE_PATH": str(BUILD / "clients" / "node_modules")},
            )

    def stop(self) -> int:
        """End the process with SIGTERM, as an operator would; return its exit code."""
        self.process.terminate()
        return self.process.wait(START_LIMIT)

    def kill(self) -> None:
        """End the process with SIGKILL."""
        self.process.kill()
        self.process.wait()
        if self.process.stdin is not None and not self.process.stdin.closed:
            self.process.stdin.close()


def ends[P: Program](stack: ExitStack, program: P) -> P:
    """Return the program, which ends with the stack."""
    stack.callback(program.kill)
    return program


class Spring(Program):
    """A Spring Boot program with an application.yml and an HTTP port."""

    def __init__(self, directory: Path, kind: str, name: str, settings: dict[str, Any]) -> None:
        self.port = int(settings["server.port"])
        file = directory / f"{name}-{self.port}.yml"
        # JSON is YAML.
        file.write_text(json.dumps({"spring.application.name": name, **settings}, indent=1))
        built = BUILD / kind
        classes = f"{built / 'classes'}:{built / 'libraries'}/*"
        main = "interop.Registry" if kind == "registry" else "interop.Service"
        configured = f"--spring.config.location=file:{file}"
        # Nacos' client keeps files there.
        home = f"-Duser.home={directory}"
        super().__init__(directory, name, [*JAVA, home, "-cp", classes, main, configured])

    def ask(self, path: str, body: Any = None) -> str | None:
        """Send a request; return the body of the response, or None if the request failed."""
        request = Request(f"http://127.0.0.1:{self.port}{path}")
        if body is not None:
            request.data = json.dumps(body).encode()
            request.add_header("Content-Type", "application/json")
        try:
            with urlopen(request, timeout=10) as answer:
                text: str = answer.read().decode()
                return text
        except HTTPError as response:
            response.close()
            return None
        except URLError, ConnectionError, TimeoutError:
            return None

    def set_status(self, status: str) -> None:
        """Have a service override its own status; CANCEL_OVERRIDE clears the override."""
        assert self.ask("/actuator/serviceregistry", {"status": status}) is not None

    def await_ready(self, path: str) -> None:
        """Wait until a request for `path` succeeds."""

        def answers() -> bool:
            assert self.process.poll() is None, self.output.read_text()
            return self.ask(path) is not None

        eventually(answers, START_LIMIT, pause=0.1, what=f"{self.name} answers {path}")


class Client(Program):
    """A service that uses one of the small clients, in `python` or `javascript`.

    It renews its lease and polls for changes every `interval` seconds.
    """

    def __init__(
        self, directory: Path, language: str, app: str, servers: Sequence[str], interval: int = 1
    ) -> None:
        self.port = free_port()
        self.id = f"127.0.0.1:{app}:{self.port}"
        command = {
            "python": [sys.executable, str(CLIENTS / "client.py")],
            "javascript": ["node", str(CLIENTS / "client.js")],
        }[language]
        told = {"app": app, "port": self.port, "servers": list(servers), "interval": interval}
        super().__init__(directory, app, [*command, json.dumps(told)])

    def known(self, app: str) -> dict[str, str]:
        """Return the instances of `app` that this client lists: each id with its status."""
        # The Python client also writes warnings to this file.
        lines = [line for line in self.output.read_text().splitlines() if line[:1] == "{"]
        found: dict[str, dict[str, str]] = json.loads(lines[-1]) if lines else {}
        return found.get(app.upper(), {})

    def override(self, status: str) -> None:
        """Have the client override its own status; an empty one clears the override."""
        assert self.process.stdin is not None
        self.process.stdin.write(f"{status}\n".encode())
        self.process.stdin.flush()

    def stop(self) -> int:
        """Close the client's input, which makes it deregister; return its exit code."""
        assert self.process.stdin is not None
        self.process.stdin.close()
        return self.process.wait(START_LIMIT)


class Programs:
    """Starts programs in a directory, and ends them with its stack."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack

    def server(self, port: int, *others: int, **settings: Any) -> Spring:
        """Start a real Eureka server that replicates to the servers at the ports `others`."""
        urls = ",".join(f"http://localhost:{each}/eureka/" for each in others or (port,))
        return self._spring(
            "registry",
            "eureka",
            {
                "server.port": port,
                "eureka.instance.hostname": "localhost",
                # Without this setting, a server takes all others on this host for itself.
                "eureka.server.my-url": f"http://localhost:{port}/eureka/",
                # Otherwise a server with others spends minutes looking for their instances before
                # it serves.
                "eureka.server.registry-sync-retries": 0,
                "eureka.server.use-read-only-response-cache": False,
                # By default, a stale response in the other cache would last for 180 s.
                "eureka.server.response-cache-auto-expiration-in-seconds": 1,
                "eureka.client.register-with-eureka": bool(others),
                "eureka.client.fetch-registry": bool(others),
                "eureka.client.service-url.defaultZone": urls,
                **settings,
            },
        )

    def service(self, name: str, servers: Sequence[str], settings: dict[str, Any]) -> Spring:
        """Start a Spring service that registers with the first of `servers` that answers."""
        port = free_port()
        # A client uses any server of a zone, and prefers its own zone, the first one.
        zones = {f"zone-{number}": f"{server}/" for number, server in enumerate(servers)}
        return self._spring(
            "service",
            name,
            {
                "server.port": port,
                "eureka.instance.hostname": "localhost",
                "eureka.instance.ip-address": "127.0.0.1",
                "eureka.instance.instance-id": f"localhost:{name}:{port}",
                "eureka.client.region": "here",
                "eureka.client.availability-zones.here": ",".join(zones),
                "eureka.client.service-url": zones,
                "management.endpoints.web.exposure.include": "serviceregistry",
                **settings,
            },
        )

    def client(self, language: str, app: str, servers: Sequence[str], interval: int = 1) -> Client:
        """Start a service with one of the small clients."""
        client = Client(self._directory, language, app, servers, interval)
        self._stack.callback(client.kill)
        return client

    def _spring(self, kind: str, name: str, settings: dict[str, Any]) -> Spring:
        program = Spring(self._directory, kind, name, settings)
        self._stack.callback(program.kill)
        return program
