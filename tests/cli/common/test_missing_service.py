"""`gossamer lookup` and other commands say why a peer does not know a service."""

from typing import Any

import pytest
from real.command_line import gossamer
from virtual.canned_peer import canned_peer

from gossamer.cli.common.failures import NegativeAnswer, UserError
from gossamer.peers.model import EventFilter

UNKNOWN = NegativeAnswer("there is no service 'seats-db' here", {"field": "service"})


def ended(why: str, at: str = "2026-01-31T11:59:48.000Z") -> dict[str, Any]:
    """Return the event of an instance's end."""
    return {"change": "ended", "why": why, "at": at, "member": "host-5", "by": "ops", "text": "t"}


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Return the answers of a peer that has `search-db`, and no history."""
    return canned_peer(monkeypatch, {
        "/v1/services/seats-db": UNKNOWN,
        "/v1/services/seats-db/instances/one/heartbeat": UNKNOWN,
        "/v1/services": {"services": [{"name": "search-db"}]},
        "/v1/events": {"events": []},
        "/v1/info": {},
    })  # fmt: skip


@pytest.mark.parametrize(
    ("why", "cause"),
    [
        ("peer-died", "host-5 was declared dead"),
        ("peer-left", "host-5 left the mesh"),
        ("peer-restarted", "host-5 restarted without it"),
        ("lease-over", "its lease expired without a heartbeat"),
        ("deregistered", "it was deregistered at ops"),
        ("of-a-later-version", "t"),
    ],
)
def test_the_last_end_comes_before_a_similar_name(
    answers: dict[str, Any], why: str, cause: str
) -> None:
    """The error has the time and the cause of the last end."""
    answers["/v1/events"] = {"events": [ended("peer-left", "2026-01-31T11:00:00Z"), ended(why)]}
    shown = gossamer("lookup", "seats-db")
    assert (shown.code, shown.out) == (1, "")
    assert shown.err.endswith(f"here; its last instance was removed 12 s ago: {cause}.\n")


@pytest.mark.parametrize("command", ["lookup seats-db --json", "heartbeat seats-db one"])
def test_other_commands_say_it_too(answers: dict[str, Any], command: str) -> None:
    """The reason is on stderr, so programs read the same output."""
    answers["/v1/events"] = {"events": [ended("peer-died")]}
    shown = gossamer(*command.split())
    assert (shown.code, shown.out) == (1, "")
    assert "host-5 was declared dead" in shown.err


def test_a_degraded_answer_has_both_reasons(answers: dict[str, Any]) -> None:
    """A peer that is cut off declares others dead, so its doubt matters."""
    doubt = {"degraded": True, "reasons": [{"text": "many members do not answer"}]}
    answers["/v1/services/seats-db"] = NegativeAnswer("no", doubt)
    answers["/v1/events"] = {"events": [ended("peer-died")]}
    said = gossamer("lookup", "seats-db").err
    assert "many members do not answer" in said
    assert "host-5 was declared dead" in said


def test_the_history_is_searched_in_the_namespace(answers: dict[str, Any]) -> None:
    """Events have full names."""
    answers["/v1/events?service=staging%2Fseats-db&last=10"] = {"events": [ended("peer-died")]}
    assert "declared dead" in gossamer("lookup", "seats-db", "--namespace", "staging").err
    assert "declared dead" not in gossamer("lookup", "seats-db").err


def test_the_longest_full_name_is_a_filter() -> None:
    """The limit of a service's name does not include its namespace."""
    name = f"{'n' * 63}/{'s' * 128}"
    assert EventFilter.read(service=name).service == name


def test_a_namespace_does_not_make_names_similar(answers: dict[str, Any]) -> None:
    """All services of a namespace begin with the same letters."""
    answers["/v1/services"] = {"services": [{"name": "a-long-namespace/web"}]}
    assert "mean" not in gossamer("lookup", "seats-db", "--namespace", "a-long-namespace").err


@pytest.mark.parametrize("command", ["lookup seats-db", "heartbeat seats-db one"])
def test_a_refused_search_leaves_the_answer(answers: dict[str, Any], command: str) -> None:
    """With a token that may read neither history nor services, the exit code is still 1."""
    answers["/v1/events"] = UserError("this needs the scope read")
    assert "did you mean search-db?" in gossamer(*command.split()).err
    answers["/v1/services"] = UserError("this needs the scope read")
    shown = gossamer(*command.split())
    assert (shown.code, shown.err) == (1, "Error: There is no service 'seats-db' here.\n")
