"""`--wait` of `ready` and `lookup`."""

from types import SimpleNamespace

import pytest
from real.command_line import gossamer
from samples.balanced import instance
from virtual.canned_peer import canned_peer

from gossamer.cli.common import waiting
from gossamer.cli.common.failures import NegativeAnswer, NoPeer, UserError

ABSENT = NoPeer("No peer responds.")
UNKNOWN = NegativeAnswer("There is no such service.")
JOINING = {"reasons": [{"code": "not-joined", "text": "no seed has responded"}]}
UP = {"instances": [instance(1).to_json()]}
STARTING = {"instances": [{**instance(1).to_json(), "status": "STARTING"}]}


def up_and(**second):
    return {"instances": [instance(1).to_json(), {**instance(2).to_json(), **second}]}


@pytest.mark.parametrize(
    ("command", "responses", "code", "seconds"),
    [
        ("ready", [ABSENT, JOINING, {}], 0, 2),
        ("ready", [ABSENT, JOINING], 1, 10),
        ("ready", [ABSENT], 3, 10),
        ("lookup orders", [ABSENT, UNKNOWN, {"instances": []}, UP], 0, 3),
        ("lookup orders --one", [UNKNOWN, UP], 0, 1),
        ("lookup orders --all", [STARTING, UP], 0, 1),
        ("lookup orders --all", [STARTING], 1, 10),
        ("lookup orders", [{"instances": []}], 1, 10),
        ("lookup orders --count 2", [UNKNOWN, UP, up_and()], 0, 2),
        ("lookup orders --count 2 --one", [UP, up_and()], 0, 1),
        ("lookup orders --count 2", [up_and(suspect=True), up_and()], 0, 1),
        ("lookup orders --count 2", [up_and(failing=True)], 1, 10),
        ("lookup orders --count 2", [up_and(verified=False, handover="expected")], 1, 10),
        ("lookup orders --count 2 --all", [up_and(status="DOWN")], 1, 10),
        ("lookup orders --count 2 --json", [UP], 1, 10),
        ("lookup orders --count 1", [{"instances": []}], 1, 10),
        ("lookup orders --count 0", [UP], 2, 0),
        ("lookup orders", [ABSENT], 3, 10),
        ("lookup orders", [ABSENT, UserError("The token is wrong.")], 2, 1),
    ],
)
def test_it_waits_for_the_peer_and_its_response(command, responses, code, seconds, monkeypatch):
    """The peer gives each response for a second, and then keeps the last one."""
    answers = canned_peer(monkeypatch, {"/v1/info": {"name": "a"}})
    now = 0.0

    def sleep(pause):
        nonlocal now
        now += pause
        response = responses[min(int(now), len(responses) - 1)]
        paths = "/health/ready", "/health/live", "/v1/services/orders"
        answers.update(dict.fromkeys(paths, response))

    sleep(0)
    monkeypatch.setattr(waiting, "time", SimpleNamespace(monotonic=lambda: now, sleep=sleep))
    outcome = gossamer(*command.split(), "--wait", "10s")
    assert (outcome.code, now) == (code, pytest.approx(seconds, abs=0.25)), outcome.err
