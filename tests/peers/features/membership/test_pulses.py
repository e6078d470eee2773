"""Whole peers of `gossamer.testing` avoid a silent host as soon as real ones do."""

import logging

import pytest
import trio
from virtual.whole_peers import open_town, until


@pytest.mark.long
async def test_lookups_mark_a_silent_host_within_a_second_and_until_it_returns(
    autojump_clock, caplog
):
    def marked(peer):
        return [each.id for each in peer.lookup("web") if each.suspect]

    caplog.set_level(logging.INFO, "gossamer")
    async with open_town() as town:
        *callers, victim = peers = await town.start_many(3)
        for peer in peers:
            peer.register("web", id=peer.name, port=80)
        await trio.sleep(5)

        town.network.fabric.power_off(victim.address[0])
        await until(lambda: all(marked(peer) == ["p3"] for peer in callers), 0.85)
        town.network.fabric.power_on(victim.address[0])
        await until(lambda: not any(map(marked, peers)), 0.3)
    assert caplog.messages.count("calls avoid p3: its host does not respond") == 2
    assert caplog.messages.count("calls no longer avoid p3") == 2
