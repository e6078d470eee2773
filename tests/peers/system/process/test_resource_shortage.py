"""A process without free file descriptors: connections wait, and go on afterwards."""

import os

import pytest
import trio
from real.descriptors import descriptor_limit, no_descriptors
from virtual.whole_peers import until

from gossamer.gossip import Absence
from gossamer.peers import ConfigError, PeerConfig, SocketNetwork, open_peer
from gossamer.peers.runtime.network import SeedAddresses
from gossamer.peers.runtime.settings import parse_seed
from gossamer.peers.system.process import gives_back

LIMIT = 20.0


@pytest.mark.sockets
async def test_gossip_accepts_again_when_there_is_a_descriptor(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The listener tries again, and the log has one line with the cause and the remedy."""
    endpoint = await SocketNetwork().bind("127.0.0.1", 0)
    client = await trio.open_tcp_stream(*endpoint.address)
    accepted: list[trio.abc.Stream] = []

    async def accept() -> None:
        accepted.append((await endpoint.accept())[0])

    async with trio.open_nursery() as nursery:
        # Not `no_descriptors`: another thread of this process may close one while the test waits.
        with descriptor_limit(0):
            nursery.start_soon(accept)
            await until(lambda: endpoint.statistics()["accept_errors"] >= 3, LIMIT)
            assert not accepted
        await until(lambda: bool(accepted), LIMIT)

    (line,) = caplog.messages
    assert "file descriptors that this process may have are in use" in line
    assert "ulimit -n" in line
    for stream in (client, *accepted):
        await stream.aclose()
    await endpoint.aclose()


@pytest.mark.sockets
async def test_a_stream_is_opened_as_soon_as_there_is_a_descriptor() -> None:
    """A shortage in this process does not mean that the other peer refuses."""
    network = SocketNetwork()
    one, other = await network.bind("127.0.0.1", 0), await network.bind("127.0.0.1", 0)
    opened: list[trio.abc.Stream] = []

    async def connect() -> None:
        opened.append(await one.connect(other.address))

    async with trio.open_nursery() as nursery:
        with no_descriptors():
            nursery.start_soon(connect)
            await trio.testing.wait_all_tasks_blocked()
            assert not opened
        await until(lambda: bool(opened), LIMIT)
    await opened[0].aclose()
    for endpoint in (one, other):
        await endpoint.aclose()


@pytest.mark.sockets
async def test_what_can_be_done_without_is_closed_for_others() -> None:
    """An unused connection is closed, and its descriptor is used again."""
    network = SocketNetwork()
    one, other = await network.bind("127.0.0.1", 0), await network.bind("127.0.0.1", 0)
    unused = [os.open(os.devnull, os.O_RDONLY) for _ in range(2)]

    def close_one() -> bool:
        os.close(unused.pop())
        return True

    with gives_back(close_one), no_descriptors(), trio.fail_after(LIMIT):
        stream = await one.connect(other.address)
    assert len(unused) == 1
    os.close(unused.pop())
    await stream.aclose()
    for endpoint in (one, other):
        await endpoint.aclose()


async def test_a_seed_that_cannot_be_looked_up_now_may_be_there() -> None:
    """Without a descriptor to resolve its seeds, a peer does not start a new mesh."""
    seeds = SeedAddresses(SocketNetwork(), "127.0.0.1")
    seed = parse_seed("localhost:7940", "join")
    with no_descriptors():
        found = (await seeds.look_up([seed]))[seed]
    assert (found.addresses, found.absence) == ((), Absence.UNKNOWN)
    assert "no file descriptor" in found.why
    assert (await seeds.look_up([seed]))[seed].addresses


async def test_a_host_keeps_its_addresses_while_nobody_can_ask_for_them() -> None:
    """Without a descriptor to ask for them, the host's last known addresses still count."""
    network = SocketNetwork()
    known = network.addresses()
    assert known
    with no_descriptors():
        assert network.addresses() == known


async def test_a_peer_that_cannot_start_for_want_of_descriptors_says_so() -> None:
    """The error does not suggest another port, which would not help."""
    with no_descriptors(), pytest.raises(ConfigError, match=r"no file descriptor .*ulimit -n"):
        async with open_peer(PeerConfig(name="a", bind="127.0.0.1:0")):
            pass
