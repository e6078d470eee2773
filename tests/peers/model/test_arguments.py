"""Arguments of calls: their texts in `help`, and the errors for wrong ones."""

import inspect
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from gossamer import BadInput, PeerConfig, ThreadedPeer, run_in_thread
from gossamer.asyncio import AsyncioPeer
from gossamer.client import Client
from gossamer.peers import Peer, Registration


@pytest.fixture(scope="module")
def peer() -> Iterator[ThreadedPeer]:
    with run_in_thread(PeerConfig(name="a", bind="127.0.0.1:0")) as peer:
        yield peer


# The peer is `Any`, since type checkers would find these mistakes.
@pytest.mark.sockets
@pytest.mark.parametrize(
    ("call", "said"),
    [
        (lambda peer: peer.lookup("orders", zones="z1"), "'zones': did you mean zone?"),
        (lambda peer: peer.choose("orders", metdata={}), "'metdata': did you mean metadata?"),
        (lambda peer: peer.events(member_="a"), "'member_': did you mean member?"),
        (lambda peer: peer.register("orders"), "'port' is missing"),
        (lambda peer: peer.register("orders", port=1, weigth=2), "did you mean weight?"),
        (lambda peer: peer.register("orders", port=1, host="a"), "did you mean address?"),
        (lambda peer: peer.register("orders", port=1).change(wieght=2), "did you mean weight?"),
        (lambda _: Client().register("orders", port=1, tag="a"), "did you mean tags?"),
        (lambda _: Client().lookup("orders", tags="a"), "did you mean tag?"),
    ],
)
def test_a_wrong_argument_is_named_with_the_right_one(
    peer: ThreadedPeer, call: Callable[[Any], object], said: str
) -> None:
    """Programs can also catch the error as Python's own `TypeError`."""
    with pytest.raises(BadInput) as caught:
        call(peer)
    assert isinstance(caught.value, TypeError)
    assert said in str(caught.value)


@pytest.mark.sockets
def test_help_lists_all_arguments(peer: ThreadedPeer) -> None:
    """`help` shows the defaults too, for the classes and for an open peer."""
    for register in (Peer.register, ThreadedPeer.register, AsyncioPeer.register, peer.register):
        found = inspect.signature(register).parameters
        assert found["port"].default is inspect.Parameter.empty
        assert (found["weight"].default, found["check"].default, found["every"].default) == (
            *(1, None, 5.0),
        )
        assert "fields" not in found
    for call in (peer.lookup, peer.wait_for, peer.find, peer.deregister):
        assert next(iter(inspect.signature(call).parameters)) == "service"
        assert inspect.getdoc(call)
    assert inspect.signature(PeerConfig).parameters["cluster"].default == "default"
    assert list(inspect.signature(Registration).parameters)[:2] == ["service", "port"]


@pytest.mark.parametrize("kind", [Peer, ThreadedPeer, AsyncioPeer, Client])
def test_help_says_what_arguments_mean(kind: type) -> None:
    """The text is written once, at the field, and every form of a peer shows it."""
    for call, text in (
        ("register", "port: The port that consumers connect to."),
        ("set_status", "reason: Why you override the status."),
        ("lookup", "zone: Return only instances in this zone."),
    ):
        shown = inspect.getdoc(getattr(kind, call)) or ""
        assert text in shown
        assert shown.count("Arguments:") == 1


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"http": "8080"}, "did you mean 127.0.0.1:8080?"),
        ({"advertise": "interface:"}, "interface:eth0"),
    ],
)
def test_half_of_an_address_is_answered_with_the_whole(settings: Any, said: str) -> None:
    """The error shows the complete form."""
    with pytest.raises(BadInput, match=said.replace("?", r"\?")):
        PeerConfig(**settings)
