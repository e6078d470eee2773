"""What commands show after hosts have vanished."""

import sys

import click
import pytest
from real.command_line import gossamer
from virtual.canned_peer import canned_peer

from gossamer.cli.commands.instance_changes import accept_loss
from gossamer.cli.commands.lookup import note_doubt
from gossamer.cli.common.overview import Overview


@pytest.fixture(autouse=True)
def _peer(monkeypatch):
    loss = {"since": "2026-01-31T11:00:00Z", "why": "peer-died", "member": "b"}
    info = {
        "lost_services": [{"service": name, **loss} for name in ("mail", "staging/db")],
        "preserved": [{"service": "orders", "instances": 1, "ends_at": "2026-01-31T12:10:00Z"}],
    }
    orders = {"name": "orders", "up": 5, "instances": 5}
    services = {"services": [orders], "unverified": {"orders": 3}}
    canned_peer(monkeypatch, {"/v1/info": info, "/v1/services": services})


def test_services_counts_the_unverified_in_a_last_column():
    assert [line.split() for line in gossamer("services").out.splitlines()] == [
        ["SERVICE", "UP", "INSTANCES", "UNVERIFIED"],
        ["orders", "5", "5", "3"],
    ]


def test_info_counts_one_preserved_instance():
    assert " 1 instance until " in gossamer("info").out


@pytest.mark.parametrize(("namespace", "lost"), [(None, "mail"), ("staging", "db")])
def test_accept_loss_completes_the_lost_services_of_its_namespace(namespace, lost):
    context = click.Context(accept_loss)
    context.params["namespace"] = namespace
    items = accept_loss.params[0].shell_complete(context, "")
    assert [item.value for item in items] == [lost, "orders"]


def test_a_terminal_breaks_a_note_between_words_but_not_in_a_command(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    text = "many members vanished; if they are gone, run 'gossamer accept-loss'"
    note_doubt({"reasons": [{"text": text}]})
    assert capsys.readouterr().err.splitlines() == [
        "This response is degraded: many members",
        "vanished; if they are gone, run",
        "'gossamer accept-loss'.",
    ]


CUT_OFF = "this peer may be cut off; see 'gossamer info'"


@pytest.mark.parametrize(
    ("codes", "partition", "clauses"),
    [
        (["isolated", "loss", "unverified"], "", [CUT_OFF]),
        (["loss", "disk"], "Suspected partition", [CUT_OFF, "about disk"]),
        (
            ["unverified"],
            "Suspected partition",
            ["some instances may be gone; see 'gossamer info'"],
        ),
        (["disk"], "Suspected partition", ["about disk"]),
        (["unverified"], "", ["about unverified"]),
    ],
)
def test_the_reasons_of_a_partition_are_one_warning(capsys, codes, partition, clauses):
    reasons = [{"code": code, "text": f"about {code}"} for code in codes]
    note_doubt({"reasons": reasons}, Overview(partition))
    warnings = [f"This response is degraded: {clause}" for clause in clauses]
    lines = filter(None, [partition, *warnings])
    assert capsys.readouterr().err.splitlines() == [f"{line}." for line in lines]


def test_forget_fails_while_a_restart_would_lose_keys(monkeypatch):
    canned_peer(monkeypatch, {"/v1/members/b": {"forgotten": 1, "warning": "do not restart"}})
    result = gossamer("forget", "b")
    assert (result.code, result.out) == (1, "Members removed from the mesh: 1.\n")
    assert result.err == "Error: do not restart.\n"
