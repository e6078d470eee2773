"""How a mesh looks to its operators: `info`, `members`, `watch`, and hints after typing errors."""

import json
import os
import signal
from pathlib import Path

import pytest
from real.command_line import gossamer, in_terminal, spawn
from real.needed import outside_ci
from real.processes import eventually, peers_in

from gossamer.cli.common.output import natural

HERE = "127.0.0.1:1"


@pytest.mark.parametrize(
    ("arguments", "meant"),
    [
        (("lookp",), "Did you mean 'lookup'?"),
        (("peers",), "Did you mean 'members'?"),
        (("kv", "histroy"), "Did you mean 'history'?"),
        (("maintenance", "of"), "Did you mean 'off'?"),
        (("evict", "db-3"), "Did you mean 'forget'?"),
        (("ui",), "The dashboard"),
        (("status", "o-1", "down"), "gossamer status SERVICE o-1 down"),
        (("help", "lokup"), "Did you mean 'lookup'?"),
        (("--http", HERE, "run"), "after the command"),
        (("xyzzy",), "No such command 'xyzzy'; see"),
    ],
)
def test_a_typing_error_is_answered_with_the_command(
    arguments: tuple[str, ...], meant: str
) -> None:
    """The hint also understands other programs' words for a command."""
    ended = gossamer(*arguments)
    assert ended.code == 2
    assert meant in ended.err


def test_the_peer_may_stand_before_the_command() -> None:
    """`kubectl` and others also accept global options there."""
    assert HERE in gossamer("--http", HERE, "members").err


def test_help_and_the_version_are_also_commands() -> None:
    """People try these commands without reading the help."""
    assert gossamer("help", "kv", "put").out == gossamer("kv", "put", "--help").out
    assert gossamer("version").out == gossamer("--version").out


def test_names_with_numbers_stand_in_their_order() -> None:
    """Numbers sort by value, whatever text surrounds them."""
    names = ["web-10", "web-9b", "web-9", "db", "10", "9", ""]
    assert sorted(names, key=natural) == ["", "9", "10", "db", "web-9", "web-9b", "web-10"]


@pytest.mark.long
@pytest.mark.processes
def test_people_see_at_once_how_a_mesh_is(tmp_path: Path) -> None:
    """`info` begins with a summary, then shows problems, and counters only on request."""
    with peers_in(tmp_path) as starter:
        one, two, three = starter.mesh(3)
        for number in (10, 2, 1):
            one.register("orders", f"o-{number}")
        shown = in_terminal("info", GOSSAMER_HTTP=one.http)
        assert f"{one.name} is in a mesh of 3 live peers and lists 3 instances of" in shown
        assert "datagrams_sent" not in shown
        assert len(shown.splitlines()) < 24
        assert (
            in_terminal("status", GOSSAMER_HTTP=one.http).splitlines()[0] == shown.splitlines()[0]
        )
        assert "datagrams_sent" in gossamer("info", "--counters", http=one.http).out
        table = gossamer("lookup", "orders", http=one.http).out.splitlines()
        assert [line.split()[0] for line in table] == ["ID", "o-1", "o-2", "o-10"]

        three.process.kill()
        for command in (("heartbeat",), ("deregister",), ("status", "--clear"), ("lookup",)):
            what = ("ordres",) if command == ("lookup",) else ("ordres", "o-1")
            assert "did you mean orders?" in gossamer(*command, *what, http=one.http).err
        assert gossamer("drain", "orders", "o-2", "--reason", "new disk", http=one.http).code == 0
        assert "o-2" not in gossamer("lookup", "orders", http=one.http).out
        dead = ("members", "--status", "dead")
        eventually(lambda: three.name in gossamer(*dead, http=one.http).out, 30)
        lines = gossamer(*dead, http=one.http).out.splitlines()
        assert len(lines) == 2
        assert {"SINCE", "AGE", "RTT"} <= set(lines[0].split())
        assert "self" in in_terminal("members", GOSSAMER_HTTP=one.http)
        follower = spawn("members", "--watch", "--every", "100ms", "--json", "--http", two.http)
        assert follower.stdout is not None
        assert len(json.loads(follower.stdout.readline())["members"]) == 3
        follower.kill()
        follower.communicate()
        assert gossamer("forget", three.name, http=two.http).code == 0
        eventually(lambda: "left" in gossamer("members", http=one.http).out, 30)
        assert gossamer("maintenance", "on", http=one.http).code == 0
        assert "is out of service" in gossamer("info", http=one.http).out.splitlines()[0]


@pytest.mark.processes
def test_a_watch_says_why_and_runs_a_command_for_each_change(tmp_path: Path) -> None:
    """The command runs once at a time, and gets only the instances that the options select."""
    with peers_in(tmp_path) as starter:
        http = starter.mesh(1)[0].http
        log = tmp_path / "log"
        script = f"echo begin >> {log}; sleep 0.2; cat >> {log}; echo >> {log}"
        wanted = ("--tag", "v2", "--zone", "z1", "--http", http)
        runs = spawn("watch", "orders", "--exec", script, *wanted)
        tells = spawn("watch", "orders", "--tag", "v2", "--http", http)
        assert tells.stdout is not None
        assert tells.stderr is not None
        assert "waiting for one" in tells.stderr.readline()
        eventually(lambda: log.exists() and log.read_text().count("\n") == 2, 60)

        def register(id: str, tag: str, *more: str) -> None:
            given = ("--id", id, "--port", "1", "--tag", tag, "--zone", "z1", *more)
            assert gossamer("register", "orders", *given, http=http).code == 0

        register("one", "v1")
        register("two", "v2")
        assert "+ added   orders two" in tells.stdout.readline()
        register("two", "v2", "--weight", "5")
        assert tells.stdout.readline().endswith("UP: weight 1 -> 5\n")
        status = ("status", "orders", "two", "DOWN", "--reason", "new disk", "--expires", "1h")
        assert gossamer(*status, http=http).code == 0
        assert "- removed orders two 127.0.0.1:1: was set to DOWN" in (
            line := tells.stdout.readline()
        )
        assert "(new disk)" in line

        def runs_so_far() -> list[list[str]]:
            lines = log.read_text().splitlines()
            assert lines[::2] == ["begin"] * len(lines[::2])
            return [[each["id"] for each in json.loads(line)["instances"]] for line in lines[1::2]]

        eventually(
            lambda: len(log.read_text().splitlines()) % 2 == 0 and len(runs_so_far()) > 2, 60
        )
        eventually(lambda: log.read_text().endswith("}\n") and runs_so_far()[-1] == [], 60)
        assert runs_so_far()[0] == []
        assert ["two"] in runs_so_far()
        assert all("one" not in ids for ids in runs_so_far())
        for process in (runs, tells):
            process.kill()
            process.communicate()


@pytest.mark.processes
@pytest.mark.parametrize(
    "number",
    [
        pytest.param(signal.SIGTERM, marks=outside_ci),
        signal.SIGHUP,
        pytest.param(signal.SIGINT, marks=outside_ci),
    ],
)
def test_a_watch_ends_its_command_with_itself(tmp_path: Path, number: signal.Signals) -> None:
    """Whichever signal ends the watch, its command and the child processes of that end too."""
    pid = tmp_path / "pid"
    with peers_in(tmp_path) as starter:
        http = starter.mesh(1)[0].http
        script = f"echo $$ > {pid}.new; mv {pid}.new {pid}; sleep 1000 | cat; sleep 1000"
        watch = spawn("watch", "--exec", script, "--http", http)
        gossamer("register", "orders", "--port", "1", http=http)
        eventually(pid.exists, 60)
        watch.send_signal(number)
        watch.communicate(timeout=60)
    assert watch.returncode == (130 if number == signal.SIGINT else -number)

    def is_over() -> bool:
        try:
            os.killpg(int(pid.read_text()), 0)
        except ProcessLookupError:
            return True
        return False

    eventually(is_over, 60)
