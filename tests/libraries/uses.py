"""Small programs that use Gossamer with each of its libraries: `python uses.py NAME`.

Each imports only what it uses, so that it also runs where another library is missing.
"""

import asyncio
import json
import os
import socket
import ssl
import subprocess
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import gossamer

ANY_PORT = "127.0.0.1:0"
COMMAND = sys.executable, "-c", "from gossamer.cli import main; main()"


def run(*words, code=0):
    done = subprocess.run([*COMMAND, *words], capture_output=True, text=True, check=False)
    assert done.returncode == code, (words, done.returncode, done.stderr)
    return done.stdout


def embedded(**settings):
    return gossamer.run_in_thread(gossamer.PeerConfig(bind=ANY_PORT, **settings))


@contextmanager
def daemon(*flags):
    """Yield the addresses of a `gossamer run` that has an instance of `orders`."""
    command = [*COMMAND, "run", "--bind", ANY_PORT, "--http", ANY_PORT, *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            addresses = dict(word.split("=") for word in process.stdout.readline().split()[1:])
            run("register", "orders", "--port", "80", "--http", addresses["http"])
            yield addresses
        finally:
            process.terminate()
    assert process.returncode == 0


def fetch(addresses, path, *request):
    try:
        with urlopen(
            Request(f"http://{addresses['http']}{path}", *request), timeout=30
        ) as response:
            return response.read().decode()
    except HTTPError as error:
        return sys.exit(error.read().decode())


def mesh():
    async def join(seed):
        config = gossamer.PeerConfig(bind=ANY_PORT, join=[seed], key_file="mesh.key")
        async with gossamer.asyncio.open_peer(config) as peer:
            return await peer.wait_for("orders", timeout=30)

    run("keygen", "mesh.key")
    with embedded(key_file="mesh.key") as peer, ThreadPoolExecutor(4) as threads:
        ports = range(1, 41)
        list(
            threads.map(lambda port: peer.register("orders", port=port, check=lambda: True), ports)
        )
        assert {instance.port for instance in peer.lookup("orders", all=True)} == set(ports)
        assert asyncio.run(join(peer.info().address))
    keys = gossamer.ValueKeys("mesh.key")
    assert keys.decrypt("password", keys.encrypt("password", "secret")) == b"secret"


def commands():
    with daemon() as addresses:
        at = "--http", addresses["http"]
        assert "127.0.0.1:80" in run("lookup", "orders", *at)
        assert "orders" in run("services", *at)
        run("lookup", "billing", *at, code=1)
    run("lookup", "orders", *at, code=3)
    assert run("kv", code=2) == run("lookup", "--wrong", code=2) == ""
    assert "crash" in run("simulate", "crash", "--peers", "4")
    assert "snapshot" in run("--help-all")


def http():
    document = """<instance><hostName>a</hostName><app>CART</app><ipAddr>10.0.0.1</ipAddr>
        <dataCenterInfo><name>MyOwn</name></dataCenterInfo></instance>"""
    with daemon() as addresses:
        fetch(
            addresses, "/eureka/apps/CART", document.encode(), {"Content-Type": "application/xml"}
        )
        assert json.loads(fetch(addresses, "/v1/services/cart"))["instances"]
        assert "<html" in fetch(addresses, "/")
        assert "gossamer_members" in fetch(addresses, "/metrics")


def dns():
    with daemon("--dns", ANY_PORT) as addresses, socket.socket(type=socket.SOCK_DGRAM) as client:
        host, port = addresses["dns"].split(":")
        client.settimeout(30)
        header = bytes([0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0])
        client.sendto(header + b"\6orders\7service\10gossamer\0\0\1\0\1", (host, int(port)))
        assert socket.inet_aton("127.0.0.1") in client.recv(512)


def calls(library):
    """A call reaches the instance, on a connection that was verified for its service."""
    from real.http_clients import open_client
    from real.http_services import Register, http_services
    from samples.certificates import certificate_for

    certificate = certificate_for("orders", Path.cwd())
    os.environ["SSL_CERT_FILE"] = str(certificate)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate)
    with (
        embedded() as peer,
        http_services("plain", "closed") as plain,
        http_services("secure", tls=tls) as secure,
        open_client(library, peer, certificate) as client,
    ):
        for service, instances in ("stock", plain), ("orders", secure), ("bank", secure):
            Register(peer)(service, *instances)
        plain[1].stop()
        for method in ("GET", "POST") * 4:
            assert json.loads(client.call(method, "http://stock/"))["by"] == "plain"
        assert json.loads(client.call("GET", f"http://127.0.0.1:{plain[0].port}/"))["by"] == "plain"
        assert json.loads(client.call("GET", "https://orders/"))["host"] == "orders"
        try:
            outcome = client.call("GET", "https://bank/").decode()
        except Exception:  # noqa: BLE001 - each library has its own
            outcome = traceback.format_exc()
        assert "not valid for 'bank'" in outcome, outcome


def attached():
    from gossamer.client import attach

    with daemon() as addresses, attach(f"http://{addresses['http']}") as peer:
        assert peer.wait_for("orders", timeout=30)


def flask():
    from gossamer.contrib.flask import register

    app = sys.modules["flask"].Flask("orders")
    register(app, gossamer.PeerConfig(bind=ANY_PORT), "orders", port=8000)
    app.add_url_rule("/", "index", lambda: "served")
    assert app.test_client().get("/").data == b"served"


def render():
    Path("ports.j2").write_text('{{ lookup("orders") | map(attribute="port") | join }}')
    with daemon() as addresses:
        assert run("render", "ports.j2", "-", "--once", "--http", addresses["http"]) == "80"


def tls():
    from samples.certificates import certificate_for

    certificate = certificate_for("orders", Path.cwd())
    with embedded(http=ANY_PORT, http_cert=certificate, http_key=certificate) as peer:
        assert "TLS" in peer.info().to_json()["security"]


def mdns():
    seeds = [f"mdns:test-{os.getpid()}"]
    with embedded(join=seeds) as first, embedded(join=seeds) as second:
        first.register("orders", port=80)
        assert second.wait_for("orders", timeout=30)


def grpc():
    """A gRPC check gets the status of a server that has no health service."""
    from real.processes import eventually

    with daemon("--xds", ANY_PORT) as addresses, embedded() as peer:
        port = int(addresses["xds"].split(":")[1])
        peer.register("xds", id="1", port=port, check=gossamer.GrpcCheck())
        eventually(lambda: "no health service" in str(peer.lookup("xds", all=True)[0].checks), 30)


def patterns():
    from gossamer.peers.model.patterns import Patterns

    assert Patterns("a filter", 10_000).compile(r"^v\d+$")("v12")


def plots():
    run("simulate", "crash", "--model", "fast", "--out", "report")
    assert list(Path("report").glob("*.png"))


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
