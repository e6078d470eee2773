"""The first sentence of `gossamer info`, and the releases of peers."""

from typing import Any

import pytest
from real.command_line import gossamer
from virtual.canned_peer import canned_peer

from gossamer.peers.model.regions import RegionInfo

INFO = {"name": "a", "joined": True, "members": {"alive": 2}, "version": "0.1.0"}


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Return the answers of a peer of 0.1.0 in a mesh where all is well."""
    return canned_peer(monkeypatch, {
        "/v1/info": INFO,
        "/v1/services": {"services": [{"name": "web", "up": 1, "instances": 2}]},
        "/v1/events": {"events": []},
    })  # fmt: skip


def lose(answers: dict[str, Any], status: str) -> None:
    """Give the member `b` this status."""
    answers["/v1/info"] = {**INFO, "members": {"alive": 2, status: 1}}
    answers["/v1/members"] = {"members": [{"name": "b", "status": status}]}


def test_all_is_well_after_a_graceful_leave(answers: dict[str, Any]) -> None:
    """Neither that nor a service with some instances UP is a problem."""
    lose(answers, "left")
    assert gossamer("info").out.splitlines()[0].endswith("; all is well.")


@pytest.mark.parametrize("command", ["info", "status"])
@pytest.mark.parametrize("status", ["dead", "suspect"])
def test_silent_members_are_named(answers: dict[str, Any], command: str, status: str) -> None:
    """The exit code stays 0: the peer has answered."""
    lose(answers, status)
    shown = gossamer(command)
    sentence, line, *_ = shown.out.splitlines()
    assert sentence.endswith(f"; 1 member is {status}.")
    assert (shown.code, line.split()) == (0, [status, "b"])


def test_services_with_nothing_up_are_counted_in_all_namespaces(answers: dict[str, Any]) -> None:
    """Of hundreds, a few are named, with the command that lists all."""
    failing = [{"name": f"staging/s{n}", "up": 0, "instances": 3} for n in range(300)]
    answers["/v1/services?namespace=%2A"] = {"services": failing}
    sentence, line, *_ = gossamer("info").out.splitlines()
    assert sentence.endswith("; 300 services have nothing UP.")
    assert line.endswith("s4 and 295 more; see: gossamer services --failing-first --namespace '*'")


def test_the_end_of_the_uncertain_order_is_shown(answers: dict[str, Any]) -> None:
    """After a step back, the operator has to check changes until then."""
    answers["/v1/info"] = {**INFO, "order_uncertain_until": "2031-05-06T07:08:09.000Z"}
    sentence, line, *_ = gossamer("info").out.splitlines()
    assert "all is well" not in sentence
    assert line.split()[:3] == ["order", "uncertain", "until"]
    assert "2031-05-06" in line


def test_a_settled_death_is_no_problem(answers):
    lose(answers, "dead")
    answers["/v1/members"]["members"][0]["settled"] = True
    output = gossamer("info").out
    assert output.splitlines()[0].endswith("; all is well.")
    assert "forget" not in output


def test_deaths_and_losses_name_the_commands_that_end_them(answers):
    lose(answers, "dead")
    answers["/v1/info"]["lost_services"] = [{"service": "staging/db"}]
    output = gossamer("info", "--http", "127.0.0.1:9").out
    assert "gossamer forget b --http 127.0.0.1:9\n" in output
    assert "gossamer accept-loss db --namespace staging --http 127.0.0.1:9\n" in output


@pytest.mark.parametrize("blockage", [None, "blocked", "refused"])
@pytest.mark.parametrize("lost", [[], [{"service": "db"}]])
@pytest.mark.parametrize("has_loss", [False, True])
def test_each_remedy_is_named_once_and_two_are_compared(answers, blockage, lost, has_loss):
    lose(answers, "dead")
    loss = {"code": "loss", "text": "if they are gone, run 'gossamer accept-loss'"}
    answers["/v1/info"] |= {
        "compare_and_set": blockage,
        "lost_services": lost,
        "reasons": [loss] * has_loss,
    }
    output, has_choice = gossamer("info").out, bool(lost or has_loss)
    assert output.count("gossamer forget") == 1
    assert output.count("gossamer accept-loss") == output.count("if unsure") == has_choice
    assert output.count("never forget them during a partition") == (has_choice or bool(blockage))


def test_a_loss_with_a_known_cause_shows_it(answers):
    lose(answers, "dead")
    answers["/v1/info"]["reasons"] = [{"code": "loss", "text": "check for a firewall"}]
    assert "check for a firewall" in gossamer("info").out


@pytest.mark.parametrize("status", ["dead", "left"])
def test_a_lost_region_is_compared_only_with_forgetting_dead_members(answers, status):
    lose(answers, status)
    answers["/v1/info"] |= {"regions": [RegionInfo("us", status="lost").to_json()]}
    assert ("if unsure" in gossamer("info").out) == (status == "dead")


def test_a_refused_join_names_flags(answers):
    refusal = "give it an address with the setting bind or the setting advertise"
    answers["/v1/info"] = {**INFO, "refused": [refusal]}
    assert "give it an address with --bind or --advertise\n" in gossamer("info").out


def test_a_mesh_without_a_live_seed_is_not_well(answers):
    answers["/v1/info"] = {**INFO, "no_live_seed": True}
    sentence, line, *_ = gossamer("info").out.splitlines()
    assert sentence.endswith("; no seed is a live member.")
    assert line.endswith("gossamer join HOST")


@pytest.mark.parametrize("blockage", ["blocked", "refused"])
def test_a_mesh_that_blocks_compare_and_set_is_not_well(answers, blockage):
    answers["/v1/info"] = {**INFO, "compare_and_set": blockage}
    sentence, line, *_ = gossamer("info").out.splitlines()
    assert sentence.endswith(f"; compare-and-set is {blockage}.")
    assert f"{blockage}: " in line  # the first sentence of a degraded peer does not say it
    assert "never forget them during a partition" in line
    assert line.endswith("only if they are gone for good, run: gossamer forget --dead")


@pytest.mark.parametrize(
    ("keys", "other", "has_note"),
    [
        (2, {"status": "alive", "disk": False}, True),
        (2, {"status": "left", "disk": True}, True),
        (2, {"status": "dead", "disk": True}, True),
        (2, {"status": "suspect", "disk": True}, False),
        (2, {"status": "alive", "disk": True}, False),
        (2, {"status": "alive", "disk": None}, False),
        (2, {"status": "alive"}, False),
        (0, {"status": "alive", "disk": False}, False),
    ],
)
def test_keys_on_no_disk_get_a_note_that_leaves_the_verdict_alone(answers, keys, other, has_note):
    answers["/v1/info"] = {**INFO, "counters": {"kv_keys": keys}}
    answers["/v1/members"] = {"members": [{"status": "alive", "disk": False}, other]}
    sentence, line, *_ = gossamer("info").out.splitlines()
    assert sentence.endswith("; all is well.")
    assert ("gossamer run --data-dir" in line) is has_note


def test_of_many_failing_or_failed_over_services_a_few_are_named(answers):
    names = [f"s{number}" for number in range(7)]
    region = RegionInfo("us", failed_over=tuple(names)).to_json()
    answers["/v1/info"] = {**INFO, "regions": [region]}
    answers["/v1/services"]["failing"] = dict.fromkeys(names, 1)
    sentence, failing, failed_over, *_ = gossamer("info").out.splitlines()
    assert sentence.endswith("have failing instances and 7 services have failed over to region us.")
    assert failing.endswith("s4 and 2 more; see: gossamer services --namespace '*' --json")
    assert failed_over.endswith("s4 and 2 more; see: gossamer regions --json")
