"""Signals from a part to listeners that were built later."""

from gossamer.gossip.util import Signal


def test_all_listeners_are_told_in_order_of_arrival() -> None:
    """Listeners are called in the order in which they registered."""
    heard: list[str] = []
    signal = Signal[[str]]()
    signal.listen(lambda what: heard.append(f"first {what}"))
    signal.listen(lambda what: heard.append(f"second {what}"))
    signal("news")
    assert heard == ["first news", "second news"]


def test_without_listeners_nothing_happens() -> None:
    """A part can be built alone: its signals need no listener."""
    Signal[[int]]()(7)
