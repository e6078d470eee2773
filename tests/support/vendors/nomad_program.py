"""A real Nomad agent, which `make interop-all` installs in build/interop."""

import json
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import pytest
from real.ports import free_port
from real.processes import eventually

from vendors.consul_programs import ask
from vendors.eureka_programs import BUILD, START_LIMIT, Program

_NOMAD = BUILD / "nomad" / "bin" / "nomad"

needs_nomad = pytest.mark.skipif(
    not _NOMAD.exists(), reason="`make interop-all` installs Nomad if there is micromamba"
)


class Nomad(Program):
    """A server and client on loopback that run plain processes, and contact only their Consul."""

    def __init__(self, directory: Path, consul: str) -> None:
        ports = {name: free_port() for name in ("http", "rpc", "serf")}
        self._http = f"127.0.0.1:{ports['http']}"
        options = {
            # These would ask the metadata services of clouds, and the sockets of other runtimes.
            "fingerprint.denylist": "env_aws,env_azure,env_digitalocean,env_gce,vault",
            "driver.allowlist": "raw_exec",
        }
        settings = {
            "data_dir": str(directory / "nomad"),
            "log_level": "info",
            "disable_update_check": True,
            "ports": ports,
            "consul": {
                "address": consul,
                # Traefik would route to Nomad itself.
                "auto_advertise": False,
                "server_auto_join": False,
                "client_auto_join": False,
            },
            "client": {"options": options, "cpu_total_compute": 2000},
        }
        file = directory / "nomad.json"
        file.write_text(json.dumps(settings))
        super().__init__(directory, "nomad", [str(_NOMAD), "agent", "-dev", f"-config={file}"])

    def run(self, job: Mapping[str, object]) -> None:
        """Submit a job, as soon as the agent's node is ready."""
        eventually(self._is_ready, START_LIMIT, what="Nomad's node is ready")
        response = ask(self._http, "PUT", "/v1/jobs", json.dumps({"Job": job}))
        assert response.status == 200, response.body

    def _is_ready(self) -> bool:
        assert self.process.poll() is None, self.output.read_text()
        with suppress(OSError):
            return '"Status":"ready"' in ask(self._http, "GET", "/v1/nodes").body
        return False

    def close(self) -> None:
        """Stop the agent with its tasks, which SIGKILL would leave running."""
        try:
            self.stop()
        finally:
            self.kill()
