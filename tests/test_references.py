"""The generated references say what the code does, and the code names pages that exist."""

import json
import re
from contextlib import suppress
from dataclasses import fields
from pathlib import Path

import pytest
from manual import manual_page
from real.command_line import gossamer
from references import commands_with_tokens, reference_pages
from scopes import COMMAND_SCOPES, scope_kind

from gossamer import PeerConfig, run_in_thread
from gossamer.peers import format_address
from gossamer.peers.runtime.settings._variables import variable_for

# Its import binds a socket to detect IPv6, which a test here may not do.
with suppress(ImportError):
    import urllib3  # noqa: F401

_ROOT = Path(__file__).resolve().parents[1]


@pytest.mark.long
@pytest.mark.extras
def test_the_generated_pages_are_up_to_date() -> None:
    """When you change a command, a setting or their texts, run `make references`."""
    pages = reference_pages()
    assert len(pages) == 8
    stale = [path.name for path, text in pages.items() if path.read_text("utf-8") != text]
    assert not stale, "run `make references`"


def test_each_variable_in_the_source_is_in_the_reference() -> None:
    """Describe a variable that no setting or option declares in tests/support/references.py."""
    pattern = r'"(GOSSAMER_[A-Z_]+)"|environ(?:ment)?(?:\.get\(|\[)"([A-Z][A-Z_]+)"'
    used = {
        own or foreign
        for folder in ("cli", "peers", "simulations")
        for path in (_ROOT / folder).rglob("*.py")
        for own, foreign in re.findall(pattern, path.read_text("utf-8"))
    }
    listed = set(re.findall(r"`([A-Z_]+)`", manual_page("settings.md").read_text("utf-8")))
    listed |= {variable_for(field.name) for field in fields(PeerConfig)}
    # `gossamer bench` sets the first for its own processes; Flask and Gunicorn set the others.
    assert used - listed == {"PYTHONPATH", "WERKZEUG_RUN_MAIN", "GUNICORN_PID"}


def test_pages_that_messages_and_comments_name_exist() -> None:
    """When you move a page, correct its path in the code and in the files for users."""
    named = {
        page
        for folder in ("cli", "peers", "gossip", "simulations", "deploy", "examples")
        for path in (_ROOT / folder).rglob("*")
        if path.is_file() and path.suffix != ".pyc"
        for page in re.findall(r"\bdocs/[\w./-]+\.md", path.read_text("utf-8", "replace"))
    }
    assert len(named) >= 10
    assert not [page for page in named if not (_ROOT / page).exists()]


def test_each_command_that_takes_a_token_has_a_scope():
    """When you add a command, add it to tests/support/scopes.py."""
    assert set(commands_with_tokens()) == set(COMMAND_SCOPES)


# In an order in which each finds its subject. Left out: those that run until they are stopped, or
# need another program.
_CALLS = {
    "register": "orders --port 80 --id one --ttl 600",
    **dict.fromkeys(("heartbeat", "checks", "drain", "undrain"), "orders one"),
    **dict.fromkeys(("report", "status"), "orders one UP"),
    **dict.fromkeys(("lookup", "accept-loss"), "orders"),
    **dict.fromkeys(("services", "instances", "events", "members", "regions", "info"), ""),
    **dict.fromkeys(("maintenance on", "maintenance list", "maintenance off"), ""),
    **dict.fromkeys(("keys list", "simulate from-mesh", "reachability", "reload"), ""),
    **dict.fromkeys(("rtt", "part", "forget"), "nobody"),
    **dict.fromkeys(("keys add", "keys use", "keys remove"), "plain"),
    **dict.fromkeys(("broadcast", "query"), "flush"),
    "traffic": "orders --retries 1",
    "canary": "orders v2 5%",
    "kv put": "app/mode on",
    **dict.fromkeys(("kv get", "kv history", "kv ls", "kv export", "kv delete"), "app/mode"),
    "deregister": "orders one",
    "leave": "",
}


@pytest.mark.long
@pytest.mark.sockets
def test_commands_need_the_scopes_in_the_reference(tmp_path):
    """A token without rights is refused for one of these scopes, and one with them is not."""
    grants = {"none": ["register:nobody"]}
    for command in _CALLS:
        grants[command] = [re.sub("[A-Z]+", "*", scope) for scope in COMMAND_SCOPES[command]]
    secrets = {name: name.replace(" ", "-").ljust(32, "0") for name in grants}
    (tokens := tmp_path / "tokens.toml").touch(0o600)
    tokens.write_text(
        "".join(
            f'[{secret}]\ntoken = "{secret}"\nscopes = {json.dumps(grants[name])}\n'
            for name, secret in secrets.items()
        )
    )
    keys = tmp_path / "mesh.key"
    assert gossamer("keygen", str(keys)).code == 0
    config = PeerConfig(
        bind="127.0.0.1:0", http="127.0.0.1:0", http_token_file=tokens, key_file=keys
    )

    def missing_scopes(command, token):
        words = f"{command} {_CALLS[command]}".split()
        outcome = gossamer(*words, http=address, GOSSAMER_TOKEN=secrets[token])
        return {scope_kind(scope) for scope in re.findall(r"needs the scope ([\w:]+)", outcome.err)}

    wrong = {}
    with run_in_thread(config) as peer:
        address = format_address(peer.http_address)
        for command in _CALLS:
            without, with_them = missing_scopes(command, "none"), missing_scopes(command, command)
            if with_them or not without & set(map(scope_kind, COMMAND_SCOPES[command])):
                wrong[command] = without, with_them
    assert not wrong
