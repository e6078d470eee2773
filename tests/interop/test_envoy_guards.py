"""The real Envoy and grpcio with TLS and tokens, and with odd names and addresses.

`SEED=N` tries other names and addresses.
"""

import json
import os
import signal
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from http.client import HTTPConnection
from pathlib import Path
from random import Random
from urllib.parse import quote
from urllib.request import Request, urlopen

import pytest
from real.command_line import gossamer
from real.ports import free_address, free_port
from real.processes import GOSSAMER, Peers, eventually
from samples.certificates import identity
from vendors.eureka_programs import CLIENTS, Program, ends
from vendors.xds_programs import ENVOY, Shop, bootstrap

LIMIT = 60.0
TOKEN, ADMIN = "team-0123456789abcdef", "admin-0123456789abcdef"


class Clients:
    """Starts clients with the configurations that `xds bootstrap` prints."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self.xds = free_address()
        (self.http,) = Shop("envoy", directory, stack).instances("http")
        (self.grpc,) = Shop("grpcio", directory, stack).instances("grpc")

    def envoy(self, *flags: str) -> int:
        """Start an Envoy; return its port."""
        port = free_port()
        text = bootstrap("envoy", "--peer", self.xds, "--listen", f"127.0.0.1:{port}", *flags)
        quiet = ["-l", "error", "--use-dynamic-base-id", "--concurrency", "1"]
        command = [str(ENVOY), "--config-yaml", text, *quiet]
        ends(self._stack, Program(self._directory, "envoy", command))
        return port

    def call(self, services: list[str], *flags: str) -> list[str]:
        """Return who answers a call of each service with gRPC."""
        config = {"GRPC_XDS_BOOTSTRAP_CONFIG": bootstrap("grpc", "--peer", self.xds, *flags)}
        command = [sys.executable, str(CLIENTS / "xds_once.py"), *services]
        return subprocess.check_output(command, text=True, env=os.environ | config).splitlines()


@pytest.fixture
def clients(tmp_path: Path) -> Iterator[Clients]:
    with ExitStack() as stack:
        yield Clients(tmp_path, stack)


def through(port: int, host: str) -> str | None:
    """Return the answer of an Envoy."""
    connection = HTTPConnection("127.0.0.1", port, timeout=5)
    with ExitStack() as stack, suppress(OSError):
        stack.callback(connection.close)
        connection.request("GET", "/", headers={"Host": host})
        return connection.getresponse().read().decode()
    return None


def secure(directory: Path) -> dict[str, str]:
    """Write certificates and tokens for the namespace `staging`; return the paths by name."""
    authority = identity("authority")
    scopes = 'scopes = ["read:staging/"]'
    tokens = (
        f'[admin]\ntoken = "{ADMIN}"\nscopes = ["read", "read:staging/", "register:staging/*"]\n'
        f'[team]\ntoken = "{TOKEN}"\n{scopes}\n[shop]\ncertificate = "shop"\n{scopes}\n'
    )
    files = {
        "ca": authority.public,
        "peer": identity("127.0.0.1", authority).pem,
        "shop": identity("shop", authority).pem,
        "tokens": tokens.encode(),
        "token": TOKEN.encode(),
    }
    for name, content in files.items():
        (directory / name).touch(0o600)
        (directory / name).write_bytes(content)
    return {name: str(directory / name) for name in files}


def test_clients_use_tls_with_a_token_or_a_certificate(
    peers: Peers, clients: Clients, tmp_path: Path
) -> None:
    """They need only the scope of their namespace, and lose their streams with it."""
    files = secure(tmp_path)
    flags = ["--http-cert", files["peer"], "--http-key", files["peer"]]
    flags += ["--http-client-ca", files["ca"], "--http-token-file", files["tokens"]]
    peer = peers.start("peer", "--xds", clients.xds, *flags)
    trust = ssl.create_default_context(cafile=files["ca"])
    trust.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def ask(method: str, path: str, body: dict | None = None) -> dict:
        url = f"https://{peer.http.removeprefix('https://')}{path}"
        data = None if body is None else json.dumps(body).encode()
        request = Request(url, data, {"Authorization": f"Bearer {ADMIN}"}, method=method)
        with urlopen(request, context=trust, timeout=10) as answer:
            return json.load(answer)

    for each in (clients.http, clients.grpc):
        fields = {"address": each.address, "port": each.port, "ttl": 600}
        ask("PUT", f"/v1/services/{each.name}/instances/a?namespace=staging", fields)
    for proof in (["--token-file", files["token"]], ["--cert", files["shop"]]):
        flags = ["--namespace", "staging", "--cacert", files["ca"], *proof]
        port = clients.envoy(*flags)
        assert clients.call(["grpc", "staging/grpc"], *flags) == ["grpc", "grpc"]
        eventually(lambda port=port: through(port, "http") == "http", LIMIT)
    eventually(lambda: ask("GET", "/v1/info")["counters"]["xds_clients"] == 2, LIMIT)
    Path(files["tokens"]).write_text(f'[admin]\ntoken = "{ADMIN}"\nscopes = ["read"]\n')
    peer.signal(signal.SIGHUP)
    eventually(lambda: not ask("GET", "/v1/info")["counters"]["xds_clients"], LIMIT)
    assert TOKEN not in peer.log.read_text()


def test_a_sidecar_uses_tls_and_a_token(tmp_path: Path) -> None:
    """Its Envoy trusts the certificate of its own peer."""
    files, outbound, port = secure(tmp_path), free_port(), free_port()
    config = tmp_path / "peer.toml"
    settings = {"http_cert": "peer", "http_key": "peer", "http_token_file": "tokens"}
    config.write_text("".join(f'{name} = "{files[each]}"\n' for name, each in settings.items()))
    flags = ["--config", str(config), "--bind", "127.0.0.1:0", "--envoy", str(ENVOY)]
    flags += ["--outbound", f"127.0.0.1:{outbound}", "--namespace", "staging", "--every", "0.2"]
    server = [sys.executable, "-m", "http.server", str(port), "-b", "127.0.0.1", "-d", tmp_path]
    command = [*GOSSAMER, "sidecar", "orders", "--port", str(port), *flags]
    refused = subprocess.run([*command, "--", "true"], capture_output=True, text=True, check=False)
    assert "needs a token with the scope read:staging/" in refused.stderr
    with subprocess.Popen([*command, "--token-file", files["token"], "--", *server]) as sidecar:
        try:
            eventually(lambda: "peer.toml" in (through(outbound, "orders") or ""), LIMIT)
        finally:
            sidecar.terminate()


def test_a_sidecar_follows_its_token_file(peers: Peers, clients: Clients, tmp_path: Path) -> None:
    """Its Envoy learns of a service that is registered after the first token was revoked."""
    files, outbound, seed = secure(tmp_path), free_port(), peers.start("seed")
    config, log = tmp_path / "peer.toml", tmp_path / "sidecar.log"
    config.write_text(f'http_token_file = "{files["tokens"]}"')
    flags = ["--config", str(config), "--bind", "127.0.0.1:0", "--join", seed.gossip]
    flags += ["--outbound", f"127.0.0.1:{outbound}", "--namespace", "staging"]
    flags += ["--envoy", str(ENVOY), "--token-file", files["token"], "--log-level", "info"]
    command = [*GOSSAMER, "sidecar", "caller", "--port", "none", *flags, "--", "sleep", "300"]

    def finds_new_service(name: str) -> None:
        place = ["--address", clients.http.address, "--port", str(clients.http.port)]
        result = gossamer(
            "register", name, *place, "--namespace=staging", "--ttl=600", http=seed.http
        )
        assert result.code == 0, result.err
        eventually(lambda: through(outbound, name) == "http", LIMIT)

    with log.open("w") as errors, subprocess.Popen(command, stderr=errors) as sidecar:
        try:
            finds_new_service("before")
            for path in (Path(files["token"]), Path(files["tokens"])):
                path.write_text(path.read_text().replace(TOKEN, TOKEN.upper()))
            eventually(lambda: "tokens again" in log.read_text(), LIMIT)
            finds_new_service("after")
        finally:
            sidecar.terminate()


PARTS = (
    *("orders", "Orders", "ORDERS", "bills", "*", "*", ":", ":80", ":*", ".", "-", " ", "%", "%2A"),
    *(
        "é",
        "É",
        "e\u0301",
        "İ",
        "K",
        "注文",
        '"',
        "\\",
        "@",
        "[::1]",
        "127.0.0.1",
        "xdstp:",
        "?",
        "#",
    ),
    *("gossamer", "x" * 60),
)
# All lead to this host.
ADDRESSES = ("127.0.0.1", "::ffff:127.0.0.1", "::FFFF:7f00:1", "localhost", "LOCALHOST.")
OF_IPV6 = ("::1", "0:0::1", "[::1]")
ZONES = (None, "a", "A", "*", "zürich", "a/b", "z" * 64)


def test_odd_names_and_addresses_are_accepted(peers: Peers, clients: Clients) -> None:
    """No client refuses anything, and plain names lead to their own instances."""
    seed = int(os.environ.get("SEED", "1"))
    rng = Random(seed)
    peer = peers.start("peer", "--xds", clients.xds)

    def register(service: str, id: str, port: int, address: str = "127.0.0.1") -> bool:
        fields = {"address": address, "port": port, "ttl": 600, "zone": rng.choice(ZONES)}
        fields |= {"weight": rng.choice((1, 1, 65_535)), "tags": rng.choice(([], ["v2"]))}
        path = f"/v1/services/{quote(service, safe='')}/instances/{id}"
        return peer.ask("PUT", path, fields)[0] in {200, 201}

    register("orders", "plain", clients.http.port)
    running = clients.envoy("--zone", "a")
    eventually(lambda: through(running, "orders") == "http", LIMIT)
    drawn = ("".join(rng.choices(PARTS, k=rng.choice((1, 2, 2, 3)))) for _ in range(100))
    names = sorted({*drawn, "Orders", "*", "orders:*", "orders:80", "*:9003"} - {"orders"})
    names = [each for each in names if register(each, "first", clients.grpc.port)]
    for name in names:
        for number in range(rng.randrange(4)):
            register(name, str(number), clients.grpc.port, rng.choice(ADDRESSES + OF_IPV6))
        if rng.random() < 0.2:
            rules = {f"gossamer/traffic/{name}": 'canary = "v2 50%"'}
            peer.ask("POST", "/v1/kv", {"values": rules})
    register("later", "plain", clients.http.port)
    new = clients.envoy()
    # gRPC cannot ask for these, since the protocol gives them other meanings.
    called = rng.sample([each for each in names if each != "*" and each[:6] != "xdstp:"], 30)
    answers = dict(zip(called, clients.call(called, "--zone", "a"), strict=True))
    # The instance does not listen at the addresses of IPv6.
    failed = {name: each for name, each in answers.items() if each != "grpc" and "::1" not in each}
    assert not failed, f"seed {seed}"
    for port in (running, new):
        eventually(lambda port=port: through(port, "later") == "http", LIMIT, what=f"seed {seed}")
        assert {through(port, each) for each in ("orders", "Orders", "orders:80")} == {"http"}
    counters = peer.info()["counters"]
    assert not counters["xds_rejected"], f"seed {seed}: {peer.log.read_text()}"
    assert counters["xds_left_out"]
