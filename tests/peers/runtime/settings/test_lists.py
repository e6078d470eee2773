"""One text may name several seeds, or several peers of a client."""

from typing import Any

import pytest

from gossamer import BadInput, PeerConfig
from gossamer.peers.sdk.client._failover import PeerFailover

_TWO = ["a:1,[::1]:2", "a:1 [::1]:2", " a:1, [::1]:2,", "a:1\n[::1]:2"]


@pytest.mark.parametrize("text", _TWO)
def test_a_text_has_several_seeds(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GOSSAMER_JOIN", text)
    for config in (PeerConfig(join=text), PeerConfig(join=[text]), PeerConfig.from_env()):
        assert config.join == ("a:1", "[::1]:2")


def test_a_path_keeps_its_spaces() -> None:
    assert PeerConfig(join="a:1,file:/my seeds").join == ("a:1", "file:/my seeds")


@pytest.mark.parametrize("text", _TWO)
def test_a_text_has_several_peers(text: str) -> None:
    assert [each.written for each in PeerFailover(text).in_order()] == ["a:1", "[::1]:2"]


@pytest.mark.parametrize("given", [[None], 8761, [("a", 1)], b"a:1", "", [","]])
def test_peers_that_are_no_addresses_are_refused(given: Any) -> None:
    with pytest.raises(BadInput) as caught:
        PeerFailover(given)
    assert caught.value.field == "peers"
