"""Programs that call a service which they find through xDS, and its instances, for `make interop`.

All are real processes, so a test can kill them as an operator would.
"""

import json
import subprocess
import sys
import urllib.request
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final, Literal

from real.lab import Host
from real.ports import free_address
from real.processes import GOSSAMER, eventually

from vendors.eureka_programs import BUILD, CLIENTS, Program, ends

Kind = Literal["envoy", "grpcio", "grpc-js"]
LIMIT: Final = 60.0
ENVOY: Final = next(
    (BUILD / "envoy").glob("lib/python*/site-packages/envoy/_bin/envoy"), Path("envoy")
)
# Answers that must agree before a test believes what a program knows.
_LATEST: Final = 20


class Instance(Program):
    """An instance of `orders`, which answers with its name."""

    address = ""
    port = 0

    def await_start(self) -> None:
        """Wait until it serves, and read its address."""
        eventually(lambda: self.output.read_text().endswith("\n"), LIMIT, what=self.name)
        self.address, port = self.output.read_text().split()
        self.port = int(port)


class Caller(Program):
    """A program that calls `orders` without a pause."""

    def _said(self) -> list[str]:
        """Return who answered each call, or what failed."""
        text = self.output.read_text()
        return text[: text.rfind("\n") + 1].splitlines()

    def count(self) -> int:
        """Return how many calls it has made."""
        return len(self._said())

    def hears(self, *names: str) -> bool:
        """Whether the latest calls went to exactly these instances."""
        latest = self._said()[-_LATEST:]
        return len(latest) == _LATEST and set(latest) == set(names)

    def end(self) -> tuple[list[str], list[str]]:
        """End it; return the calls that failed, and those that it had to make again."""
        assert self.process.stdin is not None
        self.process.stdin.close()
        assert self.process.wait(LIMIT) == 0, self.log.read_text()
        said = self._said()
        failed, again = (
            [each for each in said if each.startswith(f"{word}: ")] for word in ("failed", "again")
        )
        return failed, again


class Shop:
    """Starts instances of `orders`, and a program of one kind that calls them."""

    def __init__(self, kind: Kind, directory: Path, stack: ExitStack) -> None:
        self.kind = kind
        self._directory = directory
        self._stack = stack
        self._address = "127.0.0.1"
        self._prefix: Sequence[str] = ()
        self.envoy = ""
        """Where Envoy receives requests."""

    def move(self, host: Host) -> None:
        """Start everything on this host of a laboratory from now on."""
        self._address, self._prefix = host.address, host.prefix

    def instances(self, *names: str) -> list[Instance]:
        """Start instances, and wait until they serve; they are not registered."""
        protocol = "http" if self.kind == "envoy" else "grpc"
        program = [sys.executable, str(CLIENTS / "xds_instance.py")]
        found = [
            self._start(Instance, name, *program, name, self._address, protocol) for name in names
        ]
        for each in found:
            each.await_start()
        return found

    def caller(self, *peers: str, zone: str = "") -> Caller:
        """Start the program with the addresses at which peers serve xDS."""
        flags = ["--zone", zone, *(word for peer in peers for word in ("--peer", peer))]
        file = self._directory / f"{self.kind}.json"
        target = "xds:///orders"
        if self.kind == "envoy":
            listen = free_address()
            file.write_text(bootstrap("envoy", *flags, "--listen", listen))
            quiet = ["-l", "error", "--use-dynamic-base-id", "--concurrency", "1"]
            self._start(Program, "envoy", str(ENVOY), "-c", str(file), *quiet)
            target = f"http://orders@{listen}"
            self.envoy = listen
        else:
            file.write_text(bootstrap("grpc", *flags))
        name, runs = ("js", "node") if self.kind == "grpc-js" else ("py", sys.executable)
        command = [runs, str(CLIENTS / f"xds_client.{name}"), target]
        return self._start(Caller, self.kind, "env", f"GRPC_XDS_BOOTSTRAP={file}", *command)

    def _start[P: Program](self, make: type[P], name: str, *command: str) -> P:
        return ends(self._stack, make(self._directory, name, [*self._prefix, *command]))


def bootstrap(kind: str, *flags: str) -> str:
    """Return what the command prints for users."""
    return subprocess.check_output([*GOSSAMER, "xds", "bootstrap", kind, *flags], text=True)


def configure(form: str, xds: str, http: str, listen: str) -> Any:
    """Return a user's own configuration, made from our bootstrap."""
    kind, _, apart = form.partition(" ")
    printed = bootstrap("envoy", "--peer", http if kind == "REST" else xds, "--listen", listen)
    found = json.loads(printed)
    found["node"].pop("metadata", None)
    dynamic, static = found["dynamic_resources"], found["static_resources"]
    dynamic["ads_config"]["api_type"] = kind
    chain = static["listeners"][0]["filter_chains"][0]
    manager = chain["filters"][0]["typed_config"]
    # Without outside hosts, so that a service that is lost fails at once.
    del manager["http_filters"][:-1], static["clusters"][1:], static["listeners"][1:]
    static["listeners"][0]["filter_chains"] = [{"filters": chain["filters"]}]
    manager.pop("route_config", None)
    if kind == "REST" or apart:
        source = dynamic.pop("ads_config")
        if kind == "REST":
            source = {"api_type": kind, "cluster_names": ["localhost"], "refresh_delay": "0.1s"}
            static["clusters"][0]["name"] = "localhost"
            del static["clusters"][0]["typed_extension_protocol_options"]
        dynamic["cds_config"] = {"api_config_source": source}
    manager["rds"] = {"route_config_name": "gossamer", "config_source": dynamic["cds_config"]}
    return found


def call(listen: str, service: str) -> str:
    """Return who answers, or what fails."""
    request = urllib.request.Request(f"http://{listen}/", headers={"Host": service})
    try:
        with urllib.request.urlopen(request, timeout=10) as answer:
            return answer.read().decode()
    except OSError as error:
        getattr(error, "close", lambda: None)()
        return str(error)
