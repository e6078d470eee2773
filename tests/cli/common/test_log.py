"""The log of `gossamer run`: its two formats, its level, and the settings for both."""

import io
import json
import logging
import os
import re
from pathlib import Path
from typing import Any, Literal

import click
import pytest
import trio
import trio.lowlevel
from trio.testing import MockClock

from gossamer.cli.common.log import LogSettings, configure_logging
from gossamer.cli.common.standard_streams import NonBlockingStream
from gossamer.gossip import Joined, Member, MemberFailed, MemberJoined, NobodyMet, Status
from gossamer.peers import ConfigError
from gossamer.peers.system.log import keep_log, log_event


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


def test_a_json_line_is_one_object_with_names() -> None:
    """Log collectors find the peer, the member and the event without parsing the message."""
    stream = io.StringIO()
    configure_logging("json", "info", stream)

    log_event("a", MemberJoined(member("b")))

    shown = json.loads(stream.getvalue())
    assert shown.pop("time").endswith("Z")
    assert shown == {
        "level": "info",
        "message": "b joined at 10.0.0.2:7940",
        "peer": "a",
        "event": "MemberJoined",
        "member": "b",
    }


def test_a_text_line_cannot_be_forged_by_a_name() -> None:
    """Names come from the network, and the log may appear on a terminal."""
    stream = io.StringIO()
    configure_logging("text", "info", stream)

    log_event("a", MemberJoined(member("b\n\x1b[2J")))

    lines = stream.getvalue().splitlines()
    assert len(lines) == 1
    assert "\x1b" not in lines[0]
    assert "INFO    a: b" in lines[0]


class Terminal(io.StringIO):
    """A stream that claims to be a terminal."""

    def isatty(self) -> bool:
        return True


def test_a_terminal_shows_levels_in_columns_and_colours() -> None:
    """Times are local, and warnings stand out."""
    stream = Terminal()
    configure_logging("text", "info", stream)

    log_event("a", MemberJoined(member("b")))
    log_event("a", MemberFailed(member("b"), "c", definite=False))

    joined, failed = stream.getvalue().splitlines()
    assert "\x1b[32mINFO   " in joined
    assert "\x1b[33m\x1b[1mWARNING" in failed
    joined, failed = (click.unstyle(line) for line in (joined, failed))
    assert re.fullmatch(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d INFO    a: b joined at .*", joined)
    assert joined.index(" a: b") == failed.index(" a: b")


@pytest.mark.parametrize("format", ["text", "json"])
def test_the_number_of_lines_that_were_left_out_is_shown(format: Literal["text", "json"]) -> None:
    """In JSON, the number is a separate field, and the message stays the same."""
    stream = io.StringIO()
    configure_logging(format, "info", stream)

    async def join_and_leave() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_log)
            for _ in range(5):
                log_event("a", MemberJoined(member("b")))
            await trio.lowlevel.checkpoint()
            nursery.cancel_scope.cancel()

    trio.run(join_and_leave, clock=MockClock(autojump_threshold=0))

    first, last = stream.getvalue().splitlines()
    if format == "text":
        assert first.endswith("a: b joined at 10.0.0.2:7940")
        assert last.endswith("a: b joined at 10.0.0.2:7940 (3 similar lines suppressed)")
    else:
        assert "left_out" not in json.loads(first)
        assert json.loads(last)["left_out"] == 3
        assert json.loads(first)["message"] == json.loads(last)["message"]


@pytest.mark.parametrize("level", ["info", "warning"])
def test_a_delayed_warning_does_not_deny_a_later_join(level: str) -> None:
    """The limits delay its repetition for minutes, and a program usually logs no `info` lines."""
    stream = io.StringIO()
    configure_logging("text", level, stream)

    async def join_late() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_log)
            for seconds in (2, 6):
                log_event("a", NobodyMet(seconds, ("no seed responds",), None, False))
            log_event("a", Joined(2))
            await trio.lowlevel.checkpoint()
            nursery.cancel_scope.cancel()

    trio.run(join_late, clock=MockClock(autojump_threshold=0))

    assert "earlier: this peer has not joined after 6" in stream.getvalue().splitlines()[-1]


@pytest.mark.parametrize("format", ["text", "json"])
def test_a_gap_has_a_line_in_the_form_of_the_log(
    format: Literal["text", "json"], tmp_path: Path
) -> None:
    """The line marks the place where a stuck collector or a full disk lost log lines."""
    with (tmp_path / "log").open("w+") as file:
        stream = NonBlockingStream(file.fileno())
        configure_logging(format, "info", stream)  # type: ignore[arg-type]
        line = stream.describe(7)
    assert line.endswith("\n")
    if format == "text":
        assert "WARNING 7 lines are missing here" in line
    else:
        assert json.loads(line)["left_out"] == 7


def test_the_level_filters_and_a_second_call_replaces_the_first() -> None:
    """A second configuration does not duplicate lines."""
    first, second = io.StringIO(), io.StringIO()
    configure_logging("text", "debug", first)
    configure_logging("text", "ERROR", second)

    log_event("a", MemberJoined(member("b")))
    logging.getLogger("gossamer").error("trouble")

    assert first.getvalue() == ""
    assert len(second.getvalue().splitlines()) == 1


@pytest.mark.parametrize(
    ("given", "written", "chosen"),
    [
        ({}, {}, LogSettings("text", "info")),
        ({}, {"log_format": "json", "log_level": "DEBUG"}, LogSettings("json", "debug")),
        ({"log_level": "Error"}, {"log_level": "loud"}, LogSettings("text", "error")),
    ],
)
def test_a_flag_wins_over_the_file(
    given: dict[str, Any], written: dict[str, Any], chosen: LogSettings
) -> None:
    """Levels may be in capitals; without a flag or a setting, the default applies."""
    assert LogSettings.read(given, written, "peer.toml") == chosen


@pytest.mark.parametrize("name", ["log_format", "log_level"])
def test_a_setting_of_the_log_that_cannot_be_is_refused(name: str) -> None:
    """The error names the setting, and the file that contains it."""
    with pytest.raises(ConfigError, match=f"^{name} must be one of .*'loud'"):
        LogSettings.read({name: "loud"}, {}, "peer.toml")
    with pytest.raises(ConfigError, match=f"^peer.toml: {name} must be one of"):
        LogSettings.read({}, {name: "loud"}, "peer.toml")


@pytest.mark.parametrize("format", ["text", "json"])
@pytest.mark.parametrize("is_journal", [True, False])
def test_the_journal_gets_the_priority_of_each_line(format, is_journal, capfd, monkeypatch):
    status = os.fstat(2)
    monkeypatch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino if is_journal else 0}")
    configure_logging(format)
    logger = logging.getLogger("gossamer")
    logger.info("fine")
    logger.warning("odd")
    logger.error("broken", exc_info=ValueError("a second line"))
    found = [re.match(r"(<\d>)?", line)[0] for line in capfd.readouterr().err.splitlines()]
    expected = ["", "<4>", "<3>", *["<3>"] * (format == "text")]
    assert found == (expected if is_journal else [""] * len(expected))
