"""Programs that use Nacos, with peers in its place.

`make interop` builds them in build/interop.
"""

import json
import os
import signal
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Literal

import pytest
from real.ports import free_address, free_port

from vendors.eureka_programs import BUILD, CLIENTS, JAVA, Program, Spring

Kind = Literal["java", "javascript", "python-0.1.17", "python-2.0.11", "python-3.2.0", "go", "rust"]
USUAL: Final[tuple[Kind, ...]] = ("python-0.1.17", "python-3.2.0")
"""One client for HTTP and one for gRPC, which CI tries."""
KINDS: Final[tuple[Kind, ...]] = (*USUAL, "java", "javascript", "python-2.0.11")
COMPILED: Final[tuple[Kind, ...]] = ("go", "rust")
"""`make interop-all` builds them; the one in Rust only if there is Cargo."""


def nacos_port() -> int:
    """Return a free port for HTTP, whose port for gRPC, 1,000 above it, is free as well."""
    return free_port(also_above=1000)


class Client(Program):
    """A service that uses one of the first-party clients of Nacos.

    It takes part in `service`, and follows that and a setting. It uses any of `servers`
    (HOST:PORT), where it logs in if there is a password.
    """

    def __init__(
        self,
        directory: Path,
        kind: Kind,
        service: str,
        setting: str,
        servers: Sequence[str],
        password: str = "",
    ) -> None:
        self.kind = kind
        self.address = free_address()
        # Clients keep logs, and copies of what they know.
        own = directory / f"{kind}-{self.address[10:]}"
        own.mkdir()
        told = {
            "service": service,
            "port": int(self.address[10:]),
            "setting": setting,
            "servers": list(servers),
            "directory": str(own),
            "password": password,
        }
        command = ["setsid", *_command(kind, own), json.dumps(told)]
        super().__init__(directory, f"{service}-{kind}", command)

    def known(self) -> dict[str, Any]:
        """Return what the client heard of last: the `setting`, and the `instances` of the service.

        These are the versions of all healthy instances, by their addresses.
        """
        # Some clients also write messages of their own to this file.
        lines = [line for line in self.output.read_text().splitlines() if line[:1] == "{"]
        return {"instances": {}, "setting": None, **json.loads(lines[-1] if lines else "{}")}

    def change(self, version: str) -> None:
        """Let the client register another version of itself, and publish that as the setting."""
        assert self.process.stdin is not None
        self.process.stdin.write(f"{version}\n".encode())
        self.process.stdin.flush()

    def stop(self) -> int:
        """Close the client's input, which makes it deregister; return its exit code."""
        assert self.process.stdin is not None
        self.process.stdin.close()
        return self.process.wait(60)

    def kill(self) -> None:
        """End the process with SIGKILL, and those that it has started."""
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        super().kill()


def _command(kind: Kind, directory: Path) -> list[str]:
    if kind == "java":
        built = BUILD / "nacos-client"
        classes = f"{built / 'classes'}:{built / 'libraries'}/*"
        return [*JAVA, f"-Duser.home={directory}", "-cp", classes, "interop.Client"]
    if kind == "javascript":
        # Processes with the same port share the first one's server for configurations.
        own_port = f"NODE_CLUSTER_CLIENT_PORT={free_port()}"
        return ["env", own_port, "node", str(CLIENTS / "nacos_client.js")]
    if kind in COMPILED:
        if not (built := BUILD / f"nacos-{kind}").exists():
            pytest.skip(f"needs a compiler of {kind} for `make interop-all`")
        return [str(built)]
    program = "nacos_http_client.py" if kind == "python-0.1.17" else "nacos_grpc_client.py"
    return [str(BUILD / f"nacos-{kind}" / "bin" / "python"), str(CLIENTS / program)]


class Dubbo(Program):
    """A provider of Dubbo, or a consumer, which finds providers by application; see `begin`."""

    def __init__(
        self, directory: Path, name: str, servers: Sequence[str], *, provides: bool
    ) -> None:
        built = BUILD / "dubbo"
        # Dubbo and Nacos' client keep copies of what they know in the home directory.
        home = f"-Duser.home={directory / name}"
        command = [*JAVA, home, "-cp", f"{built / 'classes'}:{built / 'libraries'}/*"]
        command += ["interop.Dubbo", name, f"nacos://{servers[0]}?backup={','.join(servers[1:])}"]
        if len(servers) == 1:
            command[-1] = f"nacos://{servers[0]}"
        super().__init__(directory, name, [*command, str(free_port())] if provides else command)

    def is_loaded(self) -> bool:
        """Whether it waits for `begin`."""
        return "loaded" in self.output.read_text().splitlines()

    def begin(self) -> None:
        """Let it register, or call."""
        assert self.process.stdin is not None
        self.process.stdin.write(b"\n")
        self.process.stdin.flush()

    def calls(self) -> list[str]:
        """Return who has answered each call of a consumer; `nobody` for one that failed."""
        lines = self.output.read_text().split("\n")[:-1]
        return [line.removeprefix("called ") for line in lines if line.startswith("called ")]


def spring_service(directory: Path, name: str, servers: Sequence[str]) -> Spring:
    """Start a Spring service that registers, and finds others and its settings, through Nacos.

    Its settings are in the configuration `NAME.yaml`.
    """
    nacos = {"server-addr": ",".join(servers), "discovery": {"ip": "127.0.0.1"}}
    settings = {
        "server.port": free_port(),
        "spring.cloud.nacos": nacos,
        "spring.config.import": f"optional:nacos:{name}.yaml?refreshEnabled=true",
        "spring.cloud.loadbalancer.cache.ttl": "1s",
    }
    return Spring(directory, "nacos-service", name, settings)
