"""Commands at a peer that requires TLS and tokens."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from real.command_line import gossamer
from samples.certificates import certificate_for

from gossamer import PeerConfig, run_in_thread

pytestmark = pytest.mark.sockets

TOKEN = "0123456789abcdef"


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory with a certificate for localhost and the token of `orders`."""
    directory = tmp_path_factory.mktemp("access")
    certificate_for("localhost", directory).rename(directory / "localhost.pem")
    (directory / "token").write_text(f"{TOKEN}\n")
    return directory


@pytest.fixture(scope="module")
def url(files: Path) -> Iterator[str]:
    """Yield the URL of a peer that requires TLS and tokens."""
    tokens = files / "tokens.toml"
    tokens.write_text(f'[orders]\ntoken = "{TOKEN}"\nscopes = ["read", "register:orders"]\n')
    tokens.chmod(0o600)
    config = PeerConfig(
        name="closed",
        bind="127.0.0.1:0",
        http="127.0.0.1:0",
        http_cert=files / "localhost.pem",
        http_key=files / "localhost.pem",
        http_token_file=tokens,
    )
    with run_in_thread(config) as peer:
        assert peer.http_address is not None
        yield f"https://localhost:{peer.http_address[1]}"


def test_a_token_and_an_authority_open_the_peer(url: str, files: Path) -> None:
    """Options and the environment both work, and shell completion uses them too."""
    ca = str(files / "localhost.pem")
    flags = ("--cacert", ca, "--token-file", str(files / "token"))
    assert gossamer("register", "orders", "--port", "80", "--id", "a", *flags, http=url).code == 0
    environment = {"GOSSAMER_HTTP": url, "GOSSAMER_CACERT": ca, "GOSSAMER_TOKEN": TOKEN}
    assert gossamer("lookup", "orders", "--json", **environment).json()["instances"][0]["id"] == "a"
    words = {"COMP_WORDS": "gossamer lookup o", "COMP_CWORD": "2"}
    ended = gossamer(_GOSSAMER_COMPLETE="bash_complete", **words, **environment)
    assert ended.out.split() == ["plain,orders"]


def test_a_server_name_reaches_loopback_with_a_certificate_for_another_name(url, files):
    """Encryption keys change only over loopback, which few certificates name."""
    command = "ready", "--cacert", str(files / "localhost.pem")
    loopback = url.replace("localhost", "127.0.0.1")
    assert "--tls-server-name" in gossamer(*command, http=loopback).err
    assert gossamer(*command, "--tls-server-name", "localhost", http=loopback).code == 0
    assert gossamer(*command, http=loopback, GOSSAMER_TLS_SERVER_NAME="localhost").code == 0
    assert gossamer(*command, "--tls-server-name", "other", http=url).code == 3
    assert gossamer(*command, "--tls-server-name", "localhost:8761", http=url).code == 2


def test_health_checks_need_no_token(url: str, files: Path) -> None:
    """A container image runs `gossamer ready` every 10 s, and has no token."""
    ended = gossamer("ready", "--cacert", str(files / "localhost.pem"), http=url)
    assert (ended.code, ended.out) == (0, "The peer is ready.\n")


@pytest.mark.parametrize(
    ("flags", "environment", "code", "remedy"),
    [
        (["members"], {}, 3, "--cacert FILE"),
        (["members", "--cacert", "CA"], {}, 2, "set GOSSAMER_TOKEN, or give --token-file FILE"),
        (["members", "--cacert", "CA"], {"GOSSAMER_TOKEN": "x" * 20}, 2, "token file"),
        (["members", "--cacert", "CA"], {"GOSSAMER_TOKEN": "two words"}, 2, "GOSSAMER_TOKEN"),
        (["leave", "--cacert", "CA"], {"GOSSAMER_TOKEN": TOKEN}, 2, "the scope operate"),
        (["members", "--token-file", "/nowhere/token"], {}, 2, "/nowhere/token"),
        (["members", "--token-file", TOKEN], {}, 2, "put the token itself into GOSSAMER_TOKEN"),
        (["members", "--cacert", "/nowhere/ca"], {}, 2, "/nowhere/ca does not exist"),
        (["members", "--cacert", "CA", "--cert", "/nowhere/me"], {}, 2, "/nowhere/me"),
    ],
)
def test_a_closed_door_is_one_sentence_with_the_remedy(
    url: str, files: Path, flags: list[str], environment: dict[str, str], code: int, remedy: str
) -> None:
    """The error names the missing option, variable or scope."""
    given = [str(files / "localhost.pem") if each == "CA" else each for each in flags]
    ended = gossamer(*given, http=url, **environment)
    assert (ended.code, ended.out, ended.err.count("\n")) == (code, "", 1)
    assert remedy in ended.err


def test_another_name_than_the_certificate_has_is_named(url: str, files: Path) -> None:
    """The certificate lacks the requested name; another authority would not help."""
    other = url.replace("localhost", "127.0.0.1")
    ended = gossamer("members", "--cacert", str(files / "localhost.pem"), http=other)
    assert ended.code == 3
    assert "use a name or address that the certificate contains" in ended.err


def test_a_local_command_needs_its_token_but_no_tls(url: str) -> None:
    plain = url.replace("https", "http")
    assert "closed" in gossamer("members", http=plain, GOSSAMER_TOKEN=TOKEN).out
    assert "needs a token" in gossamer("members", http=plain).err


def test_the_wrong_scheme_is_named() -> None:
    """For https at a port without TLS, the error names the right scheme."""
    with run_in_thread(PeerConfig(name="open", bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        assert peer.http_address is not None
        plain = f"https://127.0.0.1:{peer.http_address[1]}"
        assert "try http:// instead" in gossamer("members", http=plain).err
