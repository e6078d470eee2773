"""The curl commands of the documentation, at a real peer."""

import re
import shlex
import signal
import subprocess
from pathlib import Path

import pytest
from manual import manual_page
from real.needed import needs, outside_ci
from real.processes import eventually, peers_in
from samples.certificates import certificate_for

pytestmark = [pytest.mark.processes, needs("curl")]
TOKENS = '[orders]\ntoken = "{}"\nscopes = ["read", "register:orders"]\n'
FIRST, SECOND = "0123456789abcdef", "fedcba9876543210"
# The exit code of curl at its time limit.
TIMED_OUT = 28


def test_curl_with_a_token_over_tls(tmp_path: Path) -> None:
    """A token allows registration and lookups until SIGHUP revokes it; plain HTTP gets a hint."""
    certificate = certificate_for("localhost", tmp_path)
    tokens = tmp_path / "tokens.toml"
    tokens.write_text(TOKENS.format(FIRST))
    tokens.chmod(0o600)
    files = ("--http-cert", certificate, "--http-key", certificate, "--http-token-file", tokens)
    with peers_in(tmp_path) as peers:
        peer = peers.start("a", *map(str, files))
        port = peer.http.rpartition(":")[2]

        def curl(token: str, path: str, *flags: str, scheme: str = "https") -> tuple[str, str]:
            """Return the body and the status of the response."""
            shown = ("--silent", "--show-error", "--write-out", "\n%{http_code}")
            header = f"Authorization: Bearer {token}"
            url = f"{scheme}://localhost:{port}{path}"
            done = subprocess.run(
                ["curl", *shown, "--cacert", certificate, "--header", header, *flags, url],
                check=True,
                capture_output=True,
                text=True,
                timeout=60,
            )
            body, _, status = done.stdout.rpartition("\n")
            return body, status

        instance = "/v1/services/orders/instances/a"
        put = ("--request", "PUT", "--data", '{"port": 8080}')
        assert curl(FIRST, instance, *put)[1] == "201"
        assert '"id":"a"' in curl(FIRST, "/v1/services/orders")[0]
        assert (
            "it needs the scope register:payments"
            in curl(FIRST, "/v1/services/payments/instances/a", *put)[0]
        )
        assert curl(FIRST, "/v1/info", scheme="http")[1] == "200"
        assert curl(SECOND, "/v1/info", scheme="http")[1] == "401"

        tokens.write_text(TOKENS.format(SECOND))
        peer.signal(signal.SIGHUP)
        eventually(lambda: curl(SECOND, "/v1/info")[1] == "200", 30)
        assert curl(FIRST, "/v1/info")[1] == "401"
        assert "orders at 127.0.0.1 registered a of orders" in peer.log.read_text()


@pytest.mark.parametrize("name", ["http.md", pytest.param("kv.md", marks=outside_ci)])
def test_the_requests_of_a_page(name: str, tmp_path: Path) -> None:
    """All requests of the page succeed at a new peer, in their order."""
    page = manual_page(name).read_text()
    requests = re.findall(r"^curl .*$", page, re.MULTILINE)
    assert len(requests) >= 5
    with peers_in(tmp_path) as peers:
        peer = peers.start("a")
        for request in requests:
            words = shlex.split(request.replace("127.0.0.1:8761", peer.http))
            # A stream has no end, so curl leaves it after a while.
            limit, code = (3, TIMED_OUT) if "--no-buffer" in words else (60, 0)
            words += ["--silent", "--max-time", str(limit), "--write-out", "\n%{http_code}"]
            done = subprocess.run(words, check=False, capture_output=True, text=True)
            assert done.returncode == code, request
            assert done.stdout.rpartition("\n")[2].startswith("2"), request
