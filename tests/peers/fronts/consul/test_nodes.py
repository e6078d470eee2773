"""Nodes: their maintenance, their checks and their metadata, also without services."""

from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town, until

from gossamer.peers import Peer


async def test_the_maintenance_of_a_peer_without_services_is_shown(
    town: Town, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    second = await town.start(2)
    await until(lambda: len(second.members()) == 2, 5)
    async with open_client(second) as other:
        for is_on in (False, True, False):
            await client.done(f"agent/maintenance?enable={is_on}")
            assert len(await client.read("agent/checks")) == is_on
            await until(lambda: (second.members()[0].maintenance is not None) == is_on, 5)  # noqa: B023
            assert len(await other.read("health/state/critical")) == is_on
