"""Levels and texts of the log's lines."""

import logging
import time
from collections.abc import Iterator
from unittest.mock import Mock

import pytest
import trio

from gossamer.gossip import (
    LeaveCompleted,
    Member,
    MemberFailed,
    NameTaken,
    PartDropped,
    PathChanged,
    Status,
)
from gossamer.peers.system.log import keep_log, log_event, log_frequent, logger


@pytest.fixture
def restored() -> Iterator[None]:
    before = logger.handlers[:], logger.level, logger.propagate
    yield
    logger.handlers[:], logger.level, logger.propagate = before


def member(name: str) -> Member:
    return Member(
        name=name,
        epoch=1,
        incarnation=0,
        status=Status.ALIVE,
        address=("10.0.0.2", 7940),
        zone="",
        nonce=1,
        since=0.0,
    )


def test_levels_follow_what_an_operator_has_to_do(
    restored: None, caplog: pytest.LogCaptureFixture
) -> None:
    """A death is a warning, the loss of the peer's name an error, and replication has no line."""
    logger.propagate = True
    with caplog.at_level(logging.DEBUG, "gossamer"):
        log_event("a", MemberFailed(member("b"), "c", definite=False))
        log_event("a", NameTaken(("10.0.0.3", 7940)))
        log_event("a", PartDropped("b"))
        log_event("a", LeaveCompleted(3))
    assert [record.levelno for record in caplog.records] == [logging.WARNING, logging.ERROR]


@pytest.mark.parametrize(
    ("path", "level", "said"),
    [
        (
            "udp blocked",
            logging.WARNING,
            "degraded: b is alive, but its path to this peer has a fault: udp blocked",
        ),
        (None, logging.INFO, "UDP and TCP reach b again"),
    ],
)
def test_a_blocked_transport_is_a_warning(
    path: str | None, level: int, said: str, caplog: pytest.LogCaptureFixture, restored: None
) -> None:
    """The line names the member and the transport. A further line says when both work again."""
    logger.propagate = True
    with caplog.at_level(logging.DEBUG, "gossamer"):
        log_event("a", PathChanged("b", path))
    [record] = caplog.records
    assert record.levelno == level
    assert said in record.getMessage()


async def test_a_frequent_line_is_built_only_if_it_is_written(
    restored, caplog, monkeypatch, autojump_clock
):
    """The last one that the limits dropped comes later, with its own time and a count."""
    make_record = Mock(wraps=logger.makeRecord)
    monkeypatch.setattr(logger, "makeRecord", make_record)
    logger.propagate = True
    with caplog.at_level(logging.INFO, "gossamer"):
        for number in range(100):
            log_frequent(logger, f"wrote %s{number}", {"event": "Change"})
        ended = time.time()
        with trio.move_on_after(1):
            await keep_log()
    assert make_record.call_count == len(caplog.records) == 31
    assert caplog.messages[-2:] == ["wrote %s29", "wrote %s99 (69 similar lines suppressed)"]
    assert caplog.records[-1].created <= ended


def test_a_death_without_a_known_accuser_names_none(caplog, monkeypatch):
    monkeypatch.setattr(logging.getLogger("gossamer"), "propagate", True)
    log_event("a", MemberFailed(member("p4"), "", definite=True))
    assert caplog.messages == ["p4 was declared dead: a member found its port closed"]
