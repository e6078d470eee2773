"""What an attached program says when its peer has gone."""

import logging
from collections.abc import Iterator
from typing import Any

import pytest
from real.processes import eventually

from gossamer import PeerConfig, run_in_thread
from gossamer.client import Unreachable, attach
from gossamer.peers import Registration, format_address
from gossamer.peers.sdk.client._replica import CONNECTING, Replica


@pytest.fixture
def detached() -> Iterator[Any]:
    """A program that has registered seven instances at a peer that has ended since."""
    with run_in_thread(PeerConfig(name="a", bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        program = attach(format_address(peer.http_address), first_wait=30)
        for n in range(7):
            program.register_or_replace(wanted=Registration(service="o", id=f"i{n}", port=80 + n))
    with program:
        eventually(lambda: program.attached_to is None, 30)
        yield program


@pytest.mark.sockets
def test_closing_names_the_instances_in_one_line(
    detached: Any, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.WARNING):
        detached.close()
    (line,) = [each for each in caplog.messages if "lease expires" in each]
    assert "i0 of o, i1 of o, i2 of o, i3 of o, i4 of o and 2 more" in line


@pytest.mark.sockets
def test_first_reads_are_degraded_or_raise(detached: Any) -> None:
    for found in (detached.kv.items("a/"), detached.kv.keys("b/")):
        assert (list(found), found.degraded) == ([], True)
    for ask in (detached.services, detached.members):
        with pytest.raises(Unreachable):
            ask()


def test_the_load_of_a_peer_is_no_reason_without_it() -> None:
    replica = Replica()
    topic = replica.follow("service:o")
    reasons = [{"code": code, "text": code} for code in ("overloaded", "loss")]
    line = {"service": "o", "whole": True, "traffic": None, "meant": None, "removed": []}
    replica.apply([{"topic": topic.text, "whole": True}, {**line, "reasons": reasons}], reasons)
    assert [each.code for each in replica.up["o"].reasons] == ["overloaded", "loss"]
    replica.detach(CONNECTING)
    for found in (replica.up["o"].reasons, replica.reasons_of(topic)):
        assert [each.code for each in found] == ["loss", "detached"]
