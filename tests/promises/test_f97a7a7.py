"""Programs of f97a7a7 that 0.1.0 broke, and that work again."""

import pytest

from gossamer import PeerConfig
from gossamer.peers import ServiceSummary
from gossamer.simulations import Mesh, MissingExtra


@pytest.mark.parametrize(("given", "meant"), [(1, True), (0, False), (None, False)])
def test_settings_for_yes_or_no_take_numbers(given: int | None, meant: bool) -> None:
    """Only text and other types are refused."""
    assert PeerConfig(allow_scripts=given).allow_scripts is meant


def test_a_summary_has_its_statuses_at_index_three() -> None:
    """It still unpacks to three items, as in the other versions."""
    summary = ServiceSummary("orders", 2, 1, {"UP": 1, "DOWN": 1})
    assert summary[3] == {"UP": 1, "DOWN": 1}
    assert (summary[2], summary[:2], [*summary]) == (1, ("orders", 2), ["orders", 2, 1])


def test_the_simulator_has_its_earlier_names() -> None:
    """The attendant is called with each new process, and arguments have both names."""
    mesh, began = Mesh(1), []
    mesh.attendant = began.append
    peer = mesh.add()
    assert began == [peer]
    peer.move(("10.0.0.8", 7940), tells=("10.0.0.9", 7940))
    assert peer.gossip.address == ("10.0.0.9", 7940)
    assert str(MissingExtra(what="A plot", extra="sim")).startswith("A plot needs")
