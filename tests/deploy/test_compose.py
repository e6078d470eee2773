"""The references between the services of the Compose file."""

import subprocess

import pytest
import yaml
from samples.deployed import COMPOSE, composed

from gossamer import PeerConfig


def test_the_peers_read_their_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    """A peer ignores a variable with a wrong name, so only its effect shows that it is right."""
    for name, value in composed()["peer-1"]["environment"].items():
        monkeypatch.setenv(name, value)
    config = PeerConfig.from_env()
    assert {seed.target for seed in config.seeds} == composed().keys() - {"web"}
    assert (config.key_file, config.fronts) == (
        "/run/secrets/mesh.key",
        {"http": ("0.0.0.0:8761",)},
    )


def test_whatever_the_services_name_is_declared() -> None:
    """`GOSSAMER_HTTP` names a service; all volumes and secrets are declared."""
    document = yaml.safe_load(COMPOSE.read_text())
    services = document["services"]
    asked = services["web"]["environment"]["GOSSAMER_HTTP"]
    assert asked.partition(":")[0] in services
    for table in ("volumes", "secrets"):
        named = {
            str(each).partition(":")[0] for one in services.values() for each in one.get(table, ())
        }
        assert named == document[table].keys()


@pytest.mark.processes
@pytest.mark.parametrize("running", ["peer-1", "peer-2", "peer-3"])
def test_the_service_renews_its_lease_at_any_peer(running):
    """The commands are shell functions, and the first `sleep` ends the loop."""
    web = composed()["web"]
    stubs = f"""
        gossamer() {{ [ "$(printenv GOSSAMER_HTTP)" = {running}:8761 ] && echo "$1"; }}
        sleep() {{ exit; }}
    """
    script = web["command"][0].replace("$$", "$").replace("exec python", "wait #")
    done = subprocess.run(
        [*web["entrypoint"], stubs + script],
        env=web["environment"],
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stdout == "heartbeat\n"
    assert "8080" in web["healthcheck"]["test"][-1]
