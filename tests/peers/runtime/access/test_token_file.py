"""The token file: its format, its permissions, and reading it again after a change."""

import logging
import re
from pathlib import Path

import pytest
import trio
from manual import manual_page
from trio.testing import MockClock

from gossamer.peers import ConfigError, PeerConfig
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.runtime.access._token_file import read_tokens
from gossamer.peers.system.http import HERE, HttpError, Request

SECRET = "0123456789abcdef"
GOOD = f'[a]\ntoken = "{SECRET}"\nscopes = ["read"]\n'


def write(path: Path, text: str, mode: int = 0o600) -> Path:
    path.write_text(text)
    path.chmod(mode)
    return path


@pytest.mark.parametrize(
    ("text", "says"),
    [
        (GOOD + "[b", "is not TOML at line 4"),
        (f'a = "{SECRET}"', "each token needs its own table, which begins with [NAME]"),
        (GOOD.replace("token", "tokn"), "in [a], there is no 'tokn'; expected one of token"),
        (GOOD.replace(SECRET, SECRET[1:]), "in [a], a token must have 16 to 1024 characters"),
        (GOOD.replace(SECRET, SECRET + " "), "in [a], a token must consist of ASCII"),
        (GOOD.replace(f'"{SECRET}"', "7"), "in [a], a token must consist of ASCII"),
        (GOOD.replace(f'"{SECRET}"', "[]"), "in [a], it has no token; make one with 'gossamer tok"),
        (GOOD.replace("scopes", "# "), 'in [a], scopes must be a list, as in ["read"'),
        (GOOD.replace("read", "raed"), "in [a], there is no scope 'raed'; did you mean read"),
        (GOOD.replace("read", "register"), "the scope register needs a service, or a pattern"),
        (GOOD.replace("read", "broadcast"), "the scope broadcast needs a name, or a pattern"),
        (GOOD.replace("read", "read:orders"), "the scope read takes no name; write 'read' alone"),
        (GOOD.replace("[a]", "['a:b']"), "the name must not contain a colon"),
        (GOOD.replace("[a]", "[anonymous]"), "for callers without a token, so it must not"),
        (GOOD + GOOD.replace("[a]", "[b]"), "[a] and [b] have the same token"),
        ("#" * 2_000_000, "has more than 1048576 bytes"),
    ],
)
def test_a_file_with_a_mistake_is_refused(tmp_path: Path, text: str, says: str) -> None:
    """The error for a wrong token file names the file, the entry and the remedy, but no token."""
    path = write(tmp_path / "tokens.toml", text)
    with pytest.raises(ConfigError) as caught:
        read_tokens(path)
    assert caught.value.field == "http_token_file"
    assert str(path) in str(caught.value)
    assert says in str(caught.value)
    assert SECRET[1:] not in str(caught.value)


def test_a_file_that_others_may_open_is_refused(tmp_path: Path) -> None:
    """The token file needs the same permissions as the key file."""
    with pytest.raises(ConfigError, match="is accessible to other users"):
        read_tokens(write(tmp_path / "tokens.toml", GOOD, 0o644))


def test_the_documented_files_are_read(tmp_path: Path) -> None:
    """The examples in security.md and credentials.md are valid token files."""
    page = manual_page("security.md").read_text() + manual_page("credentials.md").read_text()
    first, second = re.findall(r"```toml\n(.*?)```", page, re.DOTALL)
    tokens = read_tokens(write(tmp_path / "tokens.toml", first + second))
    assert tokens.anonymous.scopes.allow("register", "orders")


@pytest.mark.parametrize(
    ("scopes", "allowed"),
    [
        ('"operate", "register:*", "register:*/*", "kv:write:", "traffic:*"', []),
        ('"broadcast:deploy-*"', ["deploy-web"]),
        ('"broadcast:*"', ["deploy-web", "flush"]),
    ],
)
def test_only_its_own_scope_allows_a_broadcast(
    tmp_path: Path, scopes: str, allowed: list[str]
) -> None:
    """Tokens from before there were handlers cannot run them."""
    tokens = read_tokens(write(tmp_path / "tokens.toml", f"[anonymous]\nscopes = [{scopes}]"))
    names = ["deploy-web", "flush"]
    assert [name for name in names if tokens.anonymous.scopes.allow("broadcast", name)] == allowed


def allows(gatekeeper: Authenticator, secret: str) -> bool:
    request = Request("GET", (), "", [(b"authorization", f"Bearer {secret}".encode())])
    try:
        gatekeeper.identify(request, HERE)
    except HttpError:
        return False
    return True


async def test_a_changed_file_is_read_again(
    tmp_path: Path, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The file is read again after `reload`, or within seconds.

    If it is damaged, the peer logs an error and keeps the old tokens.
    """
    path = write(tmp_path / "tokens.toml", GOOD)
    gatekeeper = Authenticator(PeerConfig(name="p1", http_token_file=path))
    second, third = SECRET[::-1], SECRET.upper()
    write(path, GOOD.replace(SECRET, second))
    assert allows(gatekeeper, SECRET)
    gatekeeper.reload()
    assert (allows(gatekeeper, SECRET), allows(gatekeeper, second)) == (False, True)

    write(path, "[")
    await trio.sleep(6)
    assert allows(gatekeeper, second)
    assert f"token file {path} is not TOML" in caplog.text
    assert "the content that was read before stays in use" in caplog.text
    assert [record.levelno for record in caplog.records][-1] == logging.ERROR

    other = write(tmp_path / "other", GOOD.replace(SECRET, third))
    other.replace(path)  # as editors do
    await trio.sleep(6)
    assert (allows(gatekeeper, second), allows(gatekeeper, third)) == (False, True)


async def test_the_first_request_to_an_idle_peer_sees_an_edit(tmp_path, autojump_clock):
    path = write(tmp_path / "tokens.toml", GOOD)
    authenticator = Authenticator(PeerConfig(http_token_file=path))
    await trio.sleep(6)
    await authenticator.files[0].refresh()
    write(path, GOOD.replace(SECRET, SECRET.upper()))
    assert (allows(authenticator, SECRET), allows(authenticator, SECRET.upper())) == (False, True)


async def test_a_file_that_is_written_every_second_revokes_a_token(tmp_path, autojump_clock):
    path = write(tmp_path / "tokens.toml", GOOD)
    authenticator = Authenticator(PeerConfig(http_token_file=path))
    for second in range(6):
        await trio.sleep(1)
        write(path, GOOD.replace(SECRET, SECRET.upper()) + "\n" * second)
        await authenticator.files[0].refresh()
    assert not allows(authenticator, SECRET)


@pytest.mark.parametrize("front", ["http", "consul", "nacos"])
async def test_a_peer_with_exposed_handlers_refuses_all_for_anonymous(tmp_path, front):
    path = tmp_path / "tokens.toml"
    path.touch(0o600)
    path.write_text('\n[anonymous]\nscopes = ["all"]\n')
    exposed = PeerConfig(http_token_file=path, **{front: "0.0.0.0:8000"})
    Authenticator(exposed)
    Authenticator(exposed.merge(on="member=true", **{front: "127.0.0.1:8000"}))
    with pytest.raises(ConfigError, match=r"the scope all lets any host.*line 2"):
        Authenticator(exposed.merge(on="member=true"))
