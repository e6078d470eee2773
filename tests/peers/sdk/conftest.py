from collections.abc import Iterator

import pytest

from gossamer import PeerConfig, ThreadedPeer, run_in_thread


@pytest.fixture(scope="module")
def peer() -> Iterator[ThreadedPeer]:
    """A peer without a mesh, shared by all tests of a file."""
    with run_in_thread(PeerConfig(name="a", bind="127.0.0.1:0")) as peer:
        yield peer
