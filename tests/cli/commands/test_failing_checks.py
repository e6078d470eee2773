"""The shell shows what fails, and why, at any peer."""

from typing import Any

import pytest
from real.command_line import gossamer
from rich.console import Console
from virtual.canned_peer import canned_peer

from gossamer.cli.common.client import PeerClient, read_peer
from gossamer.cli.common.failures import NegativeAnswer
from gossamer.cli.top._screen import Screen
from gossamer.cli.top._screen_data import MeshView

SINCE = "2026-01-31T11:59:00.000Z"
OUTPUT = "GET http://10.77.0.5:8080/health answered 500 Internal Server Error: the pool is empty"
INSTANCE = {
    "id": "one", "address": "10.77.0.5", "port": 8080, "status": "DOWN", "owner": "host-5",
    "verified": True,
    "checks": [{"name": "http", "status": "critical", "since": SINCE, "output": OUTPUT}],
}  # fmt: skip


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Return the answers of a peer that knows a failing instance of another one."""
    return canned_peer(monkeypatch, {
        "/v1/services/orders": {"instances": [INSTANCE]},
        "/v1/services/orders/instances/one": INSTANCE,
        "/v1/services/orders/instances/one/checks": NegativeAnswer("ask host-5", {"field": "id"}),
        "/v1/info": {},
    })  # fmt: skip


@pytest.mark.parametrize("command", ["lookup orders --all", "checks orders one"])
def test_the_output_of_a_check_is_whole(answers: dict[str, Any], command: str) -> None:
    """Also in a pipe, and at a peer that does not run the check."""
    shown = gossamer(*command.split())
    assert (shown.code, shown.err) == (0, "")
    assert OUTPUT in shown.out


def test_published_results_have_the_fields_of_runs(answers: dict[str, Any]) -> None:
    """A script reads `checks --json` in the same way at every peer."""
    assert gossamer("checks", "orders", "one", "--json").json()["checks"] == [
        {"name": "http", "result": "critical", "output": OUTPUT, "ago": None, "since": SINCE}
    ]


def test_results_of_a_silent_peer_are_marked(answers: dict[str, Any]) -> None:
    """Nobody runs these checks, perhaps."""
    answers["/v1/services/orders/instances/one"] = {**INSTANCE, "verified": False}
    assert "host-5 cannot confirm these results" in gossamer("checks", "orders", "one").err


SERVICES = {
    "services": [
        {"name": name, "up": up, "instances": 2, "statuses": {"UP": up, "DOWN": 2 - up}}
        for name, up in (("a", 2), ("b", 2), ("c", 1), ("d-10", 0), ("d-9", 0))
    ],
    "unverified": {"b": 1},
}
FAILING_FIRST = ["d-9", "d-10", "b", "c", "a"]


def test_services_can_begin_with_the_failing_ones(answers: dict[str, Any]) -> None:
    """Those with nothing UP are first, in the table and in JSON; by default the name decides."""
    answers["/v1/services"] = SERVICES

    def names(*flags: str) -> list[str]:
        return [line.split()[0] for line in gossamer("services", *flags).out.splitlines()[1:]]

    assert names() == ["a", "b", "c", "d-9", "d-10"]
    assert names("--failing-first") == FAILING_FIRST
    listed = gossamer("services", "--failing-first", "--json").json()["services"]
    assert [each["name"] for each in listed] == FAILING_FIRST


def test_the_mark_failing_counts_as_trouble(answers: dict[str, Any]) -> None:
    rows = [{"name": name, "up": 3, "instances": 3} for name in ("alpha", "stock", "users")]
    answers["/v1/services"] = {"services": rows, "failing": {"stock": 1, "users": 3}}
    shown = gossamer("services", "--failing-first")
    assert [line.split()[0] for line in shown.out.splitlines()[1:]] == ["users", "stock", "alpha"]
    assert "stock has 1 failing of 3 instances that are UP." in shown.err


def test_a_key_of_top_puts_failing_services_first() -> None:
    """The same key brings the order of names back."""
    mesh = MeshView(PeerClient(read_peer("127.0.0.1:1", {})))
    mesh.info = {"name": "p1", "root": "aa", "services": 5, "instances": 10, "reasons": []}
    listed: Any = SERVICES
    mesh.services, mesh.unverified = listed["services"], listed["unverified"]
    screen, console = Screen(mesh), Console(width=80, color_system=None)

    def after_the_key() -> list[str]:
        screen.press("f")
        with console.capture() as captured:
            console.print(screen.frame(80, 24))
        return [line.split()[0] for line in captured.get().splitlines() if " of 2 UP" in line]

    assert after_the_key() == FAILING_FIRST
    assert after_the_key()[0] == "a"


def test_a_check_that_exec_runs_itself_is_shown_as_a_report(monkeypatch):
    output = "it is slow, with responses of up to 3.0 s"
    canned_peer(monkeypatch, {
        "/v1/services/orders/instances/one": {**INSTANCE, "own_status": "UP", "output": output},
        "/v1/services/orders/instances/one/checks": {"checks": []},
    })  # fmt: skip
    assert f"It reports UP: {output}" in gossamer("checks", "orders", "one").err
