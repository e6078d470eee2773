"""Tables and sentences, in a pipe and in a terminal."""

import sys
from random import Random

import click
import pytest

from gossamer.cli.commands.lookup import INSTANCE, remark, text
from gossamer.cli.commands.mesh import _show as show_members
from gossamer.cli.common.output import Column, show, wrapped
from gossamer.cli.common.overview import Overview
from gossamer.peers.runtime.health._need import TIMED_OUT, mark_slow

UUID = "3f2b8c1e-9a7d-4e55-b0c2-6d1f0e8a7b93"


def test_a_very_long_cell_does_not_widen_the_other_lines(
    capsys: pytest.CaptureFixture[str],
) -> None:
    columns = [Column("SERVICE", lambda row: row["name"]), Column("UP", lambda _: "1")]
    show(columns, [{"name": "n" * 512}, {"name": "web"}])
    assert capsys.readouterr().out.splitlines() == ["SERVICE  UP", "n" * 512 + "  1", "web      1"]


def pretend_terminal(monkeypatch, width):
    monkeypatch.setenv("COLUMNS", str(width))
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)


@pytest.mark.parametrize("seed", range(12))
def test_a_row_keeps_its_line_and_no_tag_is_lost(capsys, monkeypatch, seed):
    rng = Random(seed)
    width = rng.randint(80, 120)
    pretend_terminal(monkeypatch, width)
    service = rng.choice(["s", "服"]) * rng.randint(1, 8)
    rows = [
        {
            "service": service, "id": f"{service}-192.168.100.{n}-8080", "port": 8080,
            "address": f"192.168.100.{n}", "status": rng.choice(["UP", "OUT_OF_SERVICE"]),
            "zone": "z" * rng.randint(0, 14), "owner": "o" * rng.randint(1, 40), "weight": 1,
            "tags": [str(n) * rng.randint(5, 25)],
        }
        for n in range(3)
    ]  # fmt: skip
    show([Column("SERVICE", text("service")), *INSTANCE], rows)
    lines = [line.split() for line in click.unstyle(capsys.readouterr().out).splitlines()]
    for row, words in zip(rows, lines[2:5], strict=True):
        assert {row["id"], f"{row['address']}:8080", row["status"]} <= {*words}
        assert row["tags"][0] in words or [row["id"], "tags", *row["tags"]] in lines


@pytest.mark.parametrize(("version", "notes"), [("0.19.0", []), ("0.18.0", ["c release 0.18.0"])])
def test_only_a_release_that_differs_gets_a_note(capsys, monkeypatch, version, notes):
    pretend_terminal(monkeypatch, 30)
    member = {"address": "10.0.0.1:7940", "status": "alive"}
    versions = {"a": "0.19.0", "b": "0.19.0", "c": version}
    show_members(
        [{**member, "name": name, "version": versions[name]} for name in versions], "a", Overview()
    )
    lines = click.unstyle(capsys.readouterr().out).splitlines()
    assert [" ".join(line.split()) for line in lines[6:]] == notes


@pytest.mark.parametrize(
    ("output", "warning"),
    [
        ("GET http://a:404/: 200 OK: <p>", ""),
        ("GET http://a:80/: 429 Too Many Requests: <p>", "GET http://a:80/: 429 Too Many Requests"),
        (mark_slow("GET http://a:80/: 200 OK: <p>", 3), mark_slow("", 3)),
        (f"{TIMED_OUT}2 s", f"{TIMED_OUT}2 s"),
    ],
)
def test_an_instance_that_is_up_shows_only_warnings(capsys, monkeypatch, output, warning):
    pretend_terminal(monkeypatch, 80)
    instance = {"status": "UP", "own_status": "UP", "output": output}
    assert remark(instance) == (f"reports UP ({warning})" if warning else "")


def test_a_line_breaks_between_commands_but_not_in_one(capsys, monkeypatch):
    pretend_terminal(monkeypatch, 10)
    lines = ["run", "'gossamer forget 'a b' --json',", "or else", "'gossamer info'."]
    assert wrapped(" ".join(lines)).splitlines() == lines


def instance_lines(capsys, monkeypatch, **fields):
    pretend_terminal(monkeypatch, 80)
    row = {"service": "db", "id": UUID, "address": "10.0.0.1", "port": 5432, "status": "UP"}
    show([Column("SERVICE", text("service")), *INSTANCE], [{**row, "weight": 1, **fields}])
    return [line.split() for line in click.unstyle(capsys.readouterr().out).splitlines()[2:]]


def test_tags_take_the_room_that_is_too_small_for_the_zone(capsys, monkeypatch):
    lines = instance_lines(capsys, monkeypatch, zone="eu-central-1a", owner="a", tags=["v2"])
    assert lines == [["db", UUID, "10.0.0.1:5432", "UP", "v2"]]


def test_a_long_note_does_not_fold_the_id_of_its_row(capsys, monkeypatch):
    _, _, note, *_ = instance_lines(capsys, monkeypatch, verified=False)
    assert note[:4] == ["db", UUID, "remark", "unverified:"]
