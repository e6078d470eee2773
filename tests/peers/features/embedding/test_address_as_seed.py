"""The `address` of a peer is a seed, wherever seeds are given."""

import pytest

from gossamer import BadInput, PeerConfig, run_in_thread
from gossamer.client import Client


@pytest.mark.parametrize(
    ("join", "seeds"),
    [
        ([("10.0.0.7", 7941), "a:1", "10.0.0.7:7941"], ("10.0.0.7:7941", "a:1")),
        (("fd00::7", 7941), ("[fd00::7]:7941",)),
        (("a", "b"), ("a", "b")),
    ],
)
def test_a_config_stores_it_as_text(join, seeds):
    assert PeerConfig(join=join).join == PeerConfig.local(join=join).join == seeds


@pytest.mark.parametrize("address", [("0.0.0.0", 7940), ("a", 0), ("a", 70000), ("a", "1")])
def test_it_is_checked_as_text_is(address):
    with pytest.raises(BadInput, match="join"):
        PeerConfig(join=[address])


@pytest.mark.sockets
def test_a_peer_and_a_client_join_it():
    config = PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")
    with run_in_thread(config) as seed, run_in_thread(config) as peer:
        assert peer.join([seed.address]) == [seed.address]
        with Client(f"127.0.0.1:{peer.addresses['http'][0][1]}") as client:
            assert client.join([seed.address]) == (seed.address,)
