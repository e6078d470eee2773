"""Data directories of earlier versions, which every later version can read."""

import json
import zlib
from base64 import b64decode
from pathlib import Path

from trio.testing import MockClock
from virtual.whole_peers import ids, open_town

# Written by a peer `p1` of the first version with a disk: instances a and b, and an override of b.
_RECORDED = Path(__file__).with_name("recorded.json")


async def test_the_first_form_is_read(autojump_clock: MockClock, tmp_path: Path) -> None:
    """All instances and overrides return."""
    for name, content in json.loads(_RECORDED.read_text()).items():
        (tmp_path / name).write_bytes(zlib.decompress(b64decode(content)))
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        assert ids(peer, "orders") == ["a"]
        override = peer.find("orders", "b").override
        assert override is not None
        assert override.reason == "repair"
