"""`--upstream`, `--scheme tcp` and named ports: what Envoy is told, and what is refused."""

import json
import socket
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from real.command_line import gossamer

from gossamer.cli.envoy.mutual_tls import MutualTls, with_mutual_tls
from gossamer.cli.envoy.program_ports import NamedPort, program_section
from gossamer.cli.exec import _proxy_ports
from gossamer.cli.exec._proxy_ports import ListedPorts, publish_ports, reserve_ports
from gossamer.cli.exec._specs import ProxySpec

AT = "10.0.0.1", 40_000


def test_a_bootstrap_asks_for_its_upstreams_in_its_namespace() -> None:
    flags = "--namespace", "qa", "--upstream", "cache=6379", "--upstream", "db:admin=[::1]:81"
    found = json.loads(gossamer("xds", "bootstrap", "envoy", *flags).out)
    assert found["node"]["metadata"]["upstreams"] == ["qa/cache//tcp", "qa/db//tcp:admin"]
    listeners = found["static_resources"]["listeners"]
    assert [tuple(each["address"]["socket_address"].values()) for each in listeners[-2:]] == [
        ("127.0.0.1", 6379),
        ("::1", 81),
    ]


@pytest.mark.parametrize(
    ("flags", "said"),
    [
        ("envoy --upstream cache", "must be SERVICE=PORT"),
        ("envoy --upstream cache:=1", "must be SERVICE=PORT"),
        ("envoy --upstream cache=0", "from 1 to 65535"),
        ("envoy --upstream cache=127.0.0.1:70000", "from 1 to 65535"),
        ("envoy --upstream cache=db.example:1", "needs an IP address"),
        ("envoy --upstream cache:a.b=1", "must consist of letters"),
        ("envoy --upstream qa/cache=1", "must be a plain name"),
        ("envoy --upstream a=1 --upstream b=0.0.0.0:1", "and --upstream a both need port 1"),
        ("envoy --upstream a=15001", "and --listen both need port 15001"),
        ("grpc --upstream a=1", "--upstream is for Envoy"),
    ],
)
def test_a_bad_upstream_is_refused(flags: str, said: str) -> None:
    refused = gossamer("xds", "bootstrap", *flags.split())
    assert (refused.code, said in refused.err) == (2, True), refused.err


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("flags", "said"),
    [
        ("--upstream cache={}", "choose another address with --upstream cache=PORT"),
        ("--upstream cache=8080", "--upstream cache and --port both need port 8080"),
        ("--inbound-port admin=9000", "needs --named-port admin=N"),
        ("--port 70000", "from 1 to 65535"),
        ("--port none --named-port admin=9000", "--named-port is for calls to the command"),
        ("--port none --inbound 127.0.0.1:0", "--inbound is for calls to the command"),
        ("--metrics 127.0.0.1:8080", "--metrics and --port both need port 8080"),
        ("--metrics 127.0.0.1:81 --named-port a=81", "--metrics and --named-port a both need"),
    ],
)
def test_a_sidecar_refuses_a_port_that_envoy_cannot_have(flags: str, said: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        given = "--port", "8080", "--outbound", "127.0.0.1:0", "--envoy", sys.executable
        more = flags.format(taken.getsockname()[1]).split()
        refused = gossamer("sidecar", "orders", *given, *more, "--", "true")
    assert (refused.code, said in refused.err) == (2, True), refused.err


@pytest.mark.sockets
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux keeps a port for Envoy")
def test_the_sidecars_of_a_host_draw_no_port_twice_and_none_that_is_given() -> None:
    """Among 600 independent draws, about 25 would be repeats."""
    anywhere = "127.0.0.1", 0
    given = {f"p{port}": port for port in range(30_000, 61_000, 31)}
    spec = ProxySpec(
        program=Path(), folder=Path(), inbound=None, outbound=anywhere, port=80,
        named={"admin": 81}, inbound_ports=given,
    )  # fmt: skip
    drawn = []
    with ExitStack() as stack:
        for _ in range(150):
            ports = stack.enter_context(reserve_ports(spec, anywhere))
            drawn += [ports.check, ports.inbound[1], ports.outbound[1], ports.named[0].at[1]]
        socket.create_server(ports.inbound).close()  # as Envoy does
    assert len(set(drawn) - set(given.values())) == 600


def test_only_ports_that_are_known_to_be_http_are_read_as_http() -> None:
    named = [NamedPort(name, 1, AT) for name in ("http-admin", "https", "replication")]
    listeners = program_section(AT, 6379, "redis", named).listeners
    kinds = [each["filter_chains"][0]["filters"][-1]["name"] for each in listeners]
    assert kinds == ["tcp", "http", "tcp", "tcp"]


def test_with_certificates_no_caller_can_claim_another_address() -> None:
    plain = {"node": {}, "static_resources": program_section(AT, 80, None, ())._asdict()}
    secured = with_mutual_tls(plain, MutualTls("optional", "gossamer", "a", None, Path()))
    for chain in secured["static_resources"]["listeners"][0]["filter_chains"]:
        table = chain["filters"][-1]["typed_config"]["route_config"]
        replaced = [each["header"]["key"] for each in table["request_headers_to_add"]]
        assert replaced == ["x-forwarded-for", "x-real-ip"]
        assert "forwarded" in table["request_headers_to_remove"]


def test_an_instance_has_the_programs_ports_in_its_metadata() -> None:
    fields = {"port": 8080, "ports": {"web": 8080, "admin": 8081}, "metadata": {"a": "b"}}
    assert publish_ports(fields, 40_000, {"web": 40_000, "admin": 40_001}) == {
        "port": 40_000,
        "ports": {"web": 40_000, "admin": 40_001},
        "metadata": {"a": "b", "gossamer-ports": "8080,web=8080,admin=8081"},
    }


async def test_a_named_port_passes_envoy_only_if_callers_need_that(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    own = {"udp": 1, "outer": 2, "all": 3, "asked": 4, "local": 5}
    listening = {(AT[0], 2), (AT[0], 3), ("127.0.0.1", 3), (AT[0], 4)}

    async def accepts(*at: object) -> bool:
        return at in listening

    monkeypatch.setattr(_proxy_ports, "_accepts", accepts)
    changes: list[object] = []
    ports = ListedPorts(own, {name: 40 + own[name] for name in own}, ["asked"], changes.append)
    await ports.look(AT[0])
    assert (ports.numbers, changes) == (own | {"asked": 44}, [])
    listening.add(("127.0.0.1", 5))
    for _ in range(2):
        await ports.look(AT[0])
    assert changes == [own | {"asked": 44, "local": 45}]
    assert ports.behind_envoy == {4, 5}
