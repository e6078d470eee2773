"""The manual's commands that start a peer have the secrets that they need."""

import re
import shlex
from itertools import pairwise

import pytest
from manual import DOCS

from gossamer.cli.commands.run import run
from gossamer.peers import PeerConfig
from gossamer.peers.runtime.settings import check_api_exposure, check_gossip_exposure

_COMMAND = re.compile(r"^(?:\$ )?gossamer (run|exec|sidecar) (.*?)(?: -- .*| &)?$", re.MULTILINE)
_SETTINGS = {"join", "bind", "advertise", "key_file", "http_token_file", "trust_network"}
_APIS = {"http", "consul", "nacos", "xds"}
_OPTIONS = {flag: option.name for option in run.params for flag in option.opts}


def commands():
    for page in sorted([DOCS.parent / "README.md", *DOCS.rglob("*.md")]):
        text = re.sub(r"\\\n", " ", page.read_text())
        for command, rest in _COMMAND.findall(text):
            if "[OPTIONS]" not in rest:
                words = shlex.split(rest, comments=True)
                marks = [pytest.mark.extras] if "mdns:" in rest else []
                yield pytest.param(command, words, id=page.name, marks=marks)


@pytest.mark.parametrize(("command", "words"), list(commands()))
def test_a_command_starts_as_typed_without_trusting_the_network(command, words):
    names = _SETTINGS | _APIS if command == "run" else _SETTINGS
    given = {_OPTIONS.get(flag): value for flag, value in pairwise(words)}
    config = PeerConfig(**{name: given[name] for name in names & given.keys()})
    check_gossip_exposure(config)
    check_api_exposure(config)
    assert not config.trust_network
    if command == "sidecar" and config.key_file and "none" not in words:
        assert "--tls-cert" in words
