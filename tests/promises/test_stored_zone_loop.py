"""This version opens the data directory with which a peer of 0.20.0 ended, and ended again.

`a` has the zone `east`, and `b` has none. `orders` was registered with a TTL of 600 s at `b`, then
at `a`, and then with the tag `v2` at `b`. The files of `a` were copied after its exit.
"""

import pytest
import trio
from releases.stored import open_recorded_peers, unpack

pytestmark = pytest.mark.long

_SETTINGS = {
    "a": {"bind": "127.0.0.1:7940", "zone": "east", "join": ["127.0.0.2:7940"]},
    "b": {"bind": "127.0.0.2:7940"},
}


@pytest.mark.parametrize("names", ["a", "ab", "ba"])
async def test_the_peer_serves_again(names, tmp_path, autojump_clock):
    recorded = unpack("76ba9c0c8-zones", tmp_path)
    settings = {name: _SETTINGS[name] for name in names}
    async with open_recorded_peers(tmp_path, settings, at=recorded["written_at"]) as peers:
        await trio.sleep(30)
        for peer in peers:
            assert not peer.info().set_aside
            assert [(each.tags, each.zone) for each in peer.lookup("orders")] == [(("v2",), None)]
