"""A range of ports in `bind`: which port a peer takes, and what it announces."""

import socket
from contextlib import AsyncExitStack

import pytest
from trio.testing import MockClock
from virtual.whole_peers import open_town, wall

from gossamer.peers import ConfigError, PeerConfig, open_peer
from gossamer.peers.runtime.settings import ports_to_try

HOST = "10.0.0.1"


@pytest.mark.parametrize(
    ("config", "ports"),
    [
        (PeerConfig(), [*range(7940, 7961), 0]),
        (PeerConfig().beside_others(), [*range(7941, 7961), 0]),
        (PeerConfig().at_usual_port(), [7940]),
        (PeerConfig(bind="my-host"), [7940]),
        (PeerConfig(bind="0.0.0.0:7940-7942").beside_others(), [7940, 7941, 7942]),
        (PeerConfig(bind="[::]:7940-7942", http="127.0.0.1:7941"), [7940, 7942]),
        (PeerConfig(bind="[::1]:7940-7940"), [7940]),
    ],
)
def test_the_order_of_ports(config: PeerConfig, ports: list[int]) -> None:
    assert list(ports_to_try(config)) == ports


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"bind": "7940-7960"}, "did you mean 0.0.0.0:7940-7960"),
        ({"bind": "a:7960-7940"}, "the lower one first"),
        ({"bind": "a:0-10"}, "from 1 to 65535"),
        ({"bind": "a:7940-65536"}, "from 1 to 65535"),
        ({"bind": "a:7940-"}, "must end in a port number"),
        ({"bind": "::1:7940-7960"}, "in brackets"),
        ({"bind": "a:7940-7960", "advertise": "b:7940"}, "omit the port"),
        ({"bind": "a:1-2", "http": "a:1", "dns": "a:2"}, "only ports that other settings use"),
    ],
)
def test_a_wrong_range_is_refused_with_its_remedy(settings: dict, said: str) -> None:
    with pytest.raises(ConfigError, match=said):
        PeerConfig(**settings)


def test_peers_with_one_range_get_different_names() -> None:
    config = PeerConfig(bind="0.0.0.0:7940-7960")
    assert config.named_by_port().name != config.named_by_port().name


async def test_peers_announce_the_first_free_port_until_none_is_left(
    autojump_clock: MockClock,
) -> None:
    config = PeerConfig(bind="0.0.0.0:7940-7941", advertise="203.0.113.7")
    async with open_town() as town, AsyncExitStack() as stack:
        host = town.network.host(HOST)
        for port in (7940, 7941):
            peer = await stack.enter_async_context(open_peer(config, network=host, wall=wall))
            assert peer.address == ("203.0.113.7", port)

        with pytest.raises(ConfigError, match="all ports from 7940 to 7941 are taken"):
            await stack.enter_async_context(open_peer(config, network=host, wall=wall))


async def test_a_helper_takes_any_port_when_its_range_is_full(autojump_clock: MockClock) -> None:
    async with open_town() as town:
        host = town.network.host(HOST)
        for port in range(7941, 7961):
            await host.bind("0.0.0.0", port)

        async with open_peer(PeerConfig().beside_others(), network=host, wall=wall) as peer:
            assert peer.address[1] not in range(7940, 7961)


@pytest.mark.sockets
@pytest.mark.parametrize("kind", [socket.SOCK_DGRAM, socket.SOCK_STREAM])
async def test_a_port_must_be_free_for_udp_and_tcp(kind: int) -> None:
    with socket.socket(type=kind) as taken:
        taken.bind(("127.0.0.1", 0))
        port = taken.getsockname()[1]
        async with open_peer(PeerConfig(bind=f"127.0.0.1:{port}-65535")) as peer:
            assert peer.address[1] > port
