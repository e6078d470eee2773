"""A used client is as good as new; `campaigns/used_clients.py` has the steps and the exceptions."""

import json
from contextlib import ExitStack, closing

import pytest
from real.echo_callers import KEYS, EchoServer
from real.forking import run_program
from real.needed import sampled

from gossamer import PeerConfig, run_in_thread
from gossamer.client import Client
from gossamer.peers import format_address

pytestmark = pytest.mark.processes

LOOPS = "asyncio", "trio", "uvloop"
IN_CI = [
    "httpx-attached-tls",
    "httpx-embedded-inner",
    "httpx-attached-uvloop",
    "httpx2-embedded-trio",
    "httpx2-attached-asyncio-inner-tls",
    "httpx-embedded-asyncio-proxy",
    "requests-attached-tls",
    "requests-embedded-proxy",
    "aiohttp-embedded-asyncio",
    "Client-embedded",
    "Client-embedded-asyncio",
]
SURPLUS = [
    "httpx-embedded-asyncio-tls",
    "httpx-attached-trio",
    "httpx-embedded-uvloop-inner",
    "httpx2-embedded",
    "httpx2-attached-proxy",
    "httpx2-attached-asyncio",
    "requests-embedded",
    "aiohttp-attached-asyncio-tls",
]


def make_certificates(directory, monkeypatch):
    """Return those of a service and of a plain host, which all libraries trust."""
    from samples.certificates import certificate_for

    paths = [certificate_for(name, directory) for name in ("orders", "127.0.0.1")]
    bundle = directory / "trusted.pem"
    bundle.write_bytes(b"".join(path.read_bytes() for path in paths))
    for variable in ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"):
        monkeypatch.setenv(variable, str(bundle))
    return paths


def run_history(client, *, seed=0, steps=(), certificates=(None, None)):
    library, handle, *options = client.split("-")
    with ExitStack() as stack:
        # Three instances, a spare port, and a host that is no service.
        servers = [
            stack.enter_context(closing(EchoServer("echo", certificate)))
            for certificate in [certificates[0]] * 4 + [certificates[1]]
        ]
        config = PeerConfig(name="registry", bind="127.0.0.1:0", http="127.0.0.1:0")
        peer = stack.enter_context(run_in_thread(config))
        registry = stack.enter_context(Client(http := format_address(peer.http_address)))
        for number, server in enumerate(servers[:3]):
            registry.register(
                "orders", id=str(number), address="127.0.0.1", port=server.port, ttl=3600
            )
        registry.kv.put_all({f"echo/{number}": f"echo/{number}" for number in range(KEYS)})
        setup = {
            "library": library,
            "handle": handle,
            "loop": next((name for name in options if name in LOOPS), None),
            "inner": "inner" in options,
            "tls": "tls" in options,
            "proxy": "proxy" in options,
            "ports": [server.port for server in servers],
            "http": http,
            "gossip": format_address(peer.address),
            "seed": f"{client} {seed}",
            "steps": steps,
        }
        run_program("-m", "campaigns.used_clients", json.dumps(setup))
    paths = [path for server in servers for path in server.paths]
    assert len(paths) == len(set(paths)), "a POST has arrived twice"
    assert any(path.startswith("http://") for path in paths) == setup["proxy"]


@pytest.mark.smoke
def test_httpx_after_errors_dropped_responses_and_a_fork():
    run_history("httpx-attached", steps=["fail", "drop", "hold", "fork_without_hooks"])


@pytest.mark.extras
@pytest.mark.parametrize("seed", sampled([1, 2, 3], in_ci=[1]))
@pytest.mark.parametrize("client", sampled(IN_CI + SURPLUS, in_ci=IN_CI))
def test_a_used_client_is_as_good_as_new(client, seed, tmp_path, monkeypatch):
    certificates = make_certificates(tmp_path, monkeypatch) if "tls" in client else (None, None)
    run_history(client, seed=seed, certificates=certificates)
