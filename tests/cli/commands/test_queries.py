"""What `query` and `reachability` print."""

import json
from dataclasses import astuple

import pytest
from real import command_line
from virtual.canned_peer import canned_peer

from gossamer import QueryResult, Reason
from gossamer.peers.model.queries import REACHABILITY


def gossamer(*arguments):
    return astuple(command_line.gossamer(*arguments))


def test_answers_are_printed_without_control_characters(monkeypatch):
    failed, not_asked = {"b": "\x1b[2J"}, {"c": "earlier release"}
    found = QueryResult({"a": b"\x1b[2J\nnext\n"}, ("b",), (), failed, {}, not_asked)
    canned_peer(monkeypatch, {"/v1/queries/load": found.to_json()})
    code, out, err = gossamer("query", "load")
    assert code == 0
    assert [line.split() for line in out.splitlines()[1:]] == [["a", "\\x1b[2J"], ["a", "next"]]
    assert (
        err == "Failed: b (\\x1b[2J)\nNot asked: c (earlier release)\n1 of 3 members responded.\n"
    )


def test_a_query_without_any_answer_fails(monkeypatch):
    found = QueryResult({}, ("a",), ("a",), {}, {}, {})
    canned_peer(monkeypatch, {"/v1/queries/load": found.to_json()})
    code, out, _ = gossamer("query", "load", "--json")
    assert (code, json.loads(out)["silent"]) == (1, ["a"])


def test_reachability_fails_for_living_members_only_and_explains_all(monkeypatch):
    def ask(no_reply):
        found = QueryResult({}, ("a", "b", *no_reply), ("a", "b"), {}, no_reply, {"d": "dead"})
        answers[f"/v1/queries/{REACHABILITY}"] = found.to_json()
        code, out, _ = gossamer("reachability", "--json")
        return code, json.loads(out)

    paths = {"a": None, "b": "tcp blocked", "c": None, "d": None}
    members = [{"name": name, "status": "alive", "path": path} for name, path in paths.items()]
    answers = canned_peer(monkeypatch, {"/v1/members": {"members": members}})
    assert ask({})[0] == 0
    code, shown = ask({"c": "overloaded"})
    assert (code, shown["missing"], [*shown["not_asked"]]) == (1, {"c": "overloaded"}, ["d"])
    assert shown["faults"] == {"b": "tcp blocked"}
    assert "does not respond to probes" in ask({"c": "suspect"})[1]["missing"]["c"]


def test_reachability_names_a_missing_member_that_was_forgotten_meanwhile(monkeypatch):
    found = QueryResult({}, ("a", "b"), ("a",), {}, {"b": ""}, {})
    answers = {f"/v1/queries/{REACHABILITY}": found.to_json(), "/v1/members": {"members": []}}
    canned_peer(monkeypatch, answers)
    code, out, _ = gossamer("reachability")
    assert (code, out.splitlines()[1].split()[:4]) == (1, ["b", "-", "forgotten", "missing"])


def test_a_query_prints_its_reasons_and_succeeds(monkeypatch):
    found = QueryResult(
        {"a": b"1"}, (), (), {}, {}, {}, (Reason("not-joined", "no seed responds"),)
    )
    canned_peer(monkeypatch, {"/v1/queries/load": found.to_json()})
    code, _, err = gossamer("query", "load")
    assert (code, err) == (0, "This response is degraded: no seed responds.\n")
    code, out, err = gossamer("query", "load", "--json")
    assert (code, json.loads(out)["reasons"][0]["code"], err) == (0, "not-joined", "")


@pytest.mark.parametrize(("reason", "wanted"), [("not-joined", 1), ("clock", 1), ("alone", 0)])
def test_reachability_fails_before_the_join(monkeypatch, reason, wanted):
    reasons = (Reason(reason, "no seed responds"),)
    found = QueryResult({}, ("a",), ("a",), {}, {}, {}, reasons).to_json()
    # The peer may have joined between the two requests.
    members = {"members": [], "reasons": []}
    canned_peer(monkeypatch, {f"/v1/queries/{REACHABILITY}": found, "/v1/members": members})
    code, out, err = gossamer("reachability")
    assert (code, out) == (wanted, "" if wanted else "1 of 1 member replied.\n")
    assert "no seed responds" in err
    code, out, _ = gossamer("reachability", "--json")
    assert (code, json.loads(out)["reasons"][0]["code"]) == (wanted, reason)
