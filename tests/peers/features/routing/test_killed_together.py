"""Programs that are killed together do not block their peer's loop."""

from collections import Counter

import pytest
import trio
from virtual.whole_peers import open_town

from gossamer.peers.runtime.peer import _killed_programs


class Passes(trio.abc.Instrument):
    count = 0

    def before_io_wait(self, timeout):
        self.count += 1


@pytest.mark.long
async def test_each_pass_of_the_loop_has_one_look(autojump_clock, monkeypatch):
    passes, looks = Passes(), Counter()

    async def is_closed(*_, **__):
        looks[passes.count] += 1
        return True

    monkeypatch.setattr(_killed_programs, "_is_closed", is_closed)
    trio.lowlevel.add_instrument(passes)
    async with open_town() as town:
        peer = await town.start(1)
        monkeypatch.setattr(peer._network, "programs", None)  # as on a real network
        programs = _killed_programs.KilledPrograms(peer)
        for port in range(1, 51):
            programs.disconnected(peer.register("carts", port=port, ttl=60))
        await trio.sleep(0.1)
        assert [each.failing for each in peer.lookup("carts")] == [True] * 50
    assert max(looks.values()) <= 2
