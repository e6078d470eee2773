"""The command lines in units, containers and manifests."""

import click
import pytest
from samples.deployed import DEPLOY, command_lines

from gossamer.cli import main
from gossamer.peers import PeerConfig


def test_each_file_has_its_command_lines() -> None:
    """Without any command lines, for example after a change of format, the next test is empty."""
    places = {place for place, _ in command_lines()}
    assert places >= {
        *("operations.md", "containers.md"),
        *("gossamer.service", "Containerfile", "web"),
        *("StatefulSet/gossamer", "DaemonSet/gossamer-node", "Deployment/orders"),
    }


@pytest.mark.parametrize(("place", "words"), list(command_lines()))
def test_command_lines_are_accepted(place: str, words: list[str]) -> None:
    """Each names an existing command and existing options."""
    assert isinstance(main, click.Group)
    command = main.get_command(click.Context(main), words[0])
    assert command is not None, place
    command.make_context(words[0], words[1:])


def test_the_settings_are_accepted() -> None:
    """A peer accepts the settings file that deploy/ provides for hosts with systemd."""
    settings = PeerConfig.from_toml(DEPLOY / "gossamer.toml")
    assert len(settings.seeds) == 2
    assert settings.key_file == "/var/lib/gossamer/mesh.key"
