"""The log when another peer ends an instance of this one."""

import logging

import pytest

from gossamer.peers.runtime.peer import WithdrawalLog
from gossamer.peers.state.registry import Withdrawn


@pytest.fixture
def said(caplog: pytest.LogCaptureFixture) -> pytest.LogCaptureFixture:
    logging.getLogger("gossamer").propagate = True
    caplog.set_level(logging.INFO, "gossamer")
    return caplog


def test_a_withdrawal_names_the_instance_and_who_decided(said: pytest.LogCaptureFixture) -> None:
    """An operator whose service is gone can read which peer to ask."""
    log = WithdrawalLog("a")
    log(Withdrawn("orders", "o-1", by="b"), 0.0)
    log(Withdrawn("orders", "o-2", by="c", replaced=True), 0.0)
    first, second = said.messages
    assert "withdraws instance o-1 of orders, as b says that it was removed" in first
    assert "instance o-2 of orders was registered at c later" in second
