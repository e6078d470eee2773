"""A log handler that hangs does not stop the program's peer."""

import logging
import threading
from collections.abc import Iterator

import pytest
from real.processes import eventually

from gossamer import PeerConfig, run_in_thread
from gossamer.peers.system.log import log_thread
from gossamer.peers.system.log._handlers import LOGGERS, QUEUE_LIMIT

_PATIENCE = 60.0


class Hanging(logging.Handler):
    """Writes nothing before `released` is set; `lines` has the lines that it has written."""

    def __init__(self) -> None:
        super().__init__()
        self.entered, self.released = threading.Event(), threading.Event()
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Block like a stream whose reader has stopped."""
        self.entered.set()
        self.released.wait(_PATIENCE)
        self.lines.append(record.getMessage())


@pytest.fixture
def handler() -> Iterator[Hanging]:
    """The only handler of the library's log."""
    logger, hanging = logging.getLogger("gossamer"), Hanging()
    before = logger.level, logger.propagate
    logger.addHandler(hanging)
    logger.setLevel(logging.INFO)
    logger.propagate = False
    yield hanging
    hanging.released.set()
    logger.removeHandler(hanging)
    logger.level, logger.propagate = before


@pytest.mark.sockets
def test_a_peer_goes_on_while_the_log_hangs(handler: Hanging) -> None:
    """The peer starts, registers and leaves. The lines are written later, in their order."""
    with run_in_thread(PeerConfig(name="a", bind="127.0.0.1:0")) as peer:
        peer.joined(timeout=_PATIENCE)
        peer.register("orders", port=80)
        assert len(peer.lookup("orders")) == 1
        assert not handler.lines
    handler.released.set()
    eventually(lambda: handler.lines[-1:] == ["leaving"], _PATIENCE)
    assert handler.lines[0].startswith("serving gossip at")


@pytest.mark.long
def test_lines_without_room_are_counted(handler: Hanging) -> None:
    """The handler has one line, and the queue has room for `QUEUE_LIMIT` more."""
    logger = logging.getLogger("gossamer")
    with log_thread():
        for number in range(QUEUE_LIMIT + 4):
            logger.info("line %d", number)
            handler.entered.wait(_PATIENCE)
        handler.released.set()
        eventually(lambda: len(handler.lines) == QUEUE_LIMIT + 2, _PATIENCE)
    assert handler.lines[QUEUE_LIMIT] == f"line {QUEUE_LIMIT}"
    assert handler.lines[-1].startswith("3 lines are missing here")


def test_a_line_is_written_before_the_peer_goes_on(
    handler: Hanging, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Unless a handler hangs, programs and tests find each line where they expect it."""
    monkeypatch.setattr("gossamer.peers.system.log._handlers._PATIENCE", _PATIENCE)
    handler.released.set()
    with log_thread():
        logging.getLogger("gossamer").info("a line")
        assert handler.lines == ["a line"]


@pytest.mark.parametrize("name", LOGGERS)
@pytest.mark.parametrize("method", ["makeRecord", "handle", "callHandlers"])
def test_a_later_patch_of_the_class_is_called_and_may_fail(name, method, monkeypatch):
    def hook(logger, *_):
        called.append(logger.name)
        raise RuntimeError

    called = []
    monkeypatch.setattr(logging.Logger, method, hook)
    logging.getLogger(name).error("a line")
    assert called == [name]


def test_a_later_hook_that_hangs_does_not_block_the_peer(handler, monkeypatch):
    monkeypatch.setattr(logging.Logger, "callHandlers", lambda _, record: handler.emit(record))
    logging.getLogger("gossamer").removeHandler(handler)
    with log_thread():
        logging.getLogger("gossamer").error("a line")
        assert not handler.lines
        handler.released.set()
    eventually(lambda: handler.lines == ["a line"], _PATIENCE)
