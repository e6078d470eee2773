"""Every command that sends requests to a peer, with two real peers."""

import json
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from real.command_line import LIMIT, gossamer, in_terminal, spawn
from real.needed import needs
from real.processes import GOSSAMER, Peers, RunningPeer, eventually, everywhere, peers_in

from gossamer.cli.common.output import moment

pytestmark = pytest.mark.processes

INSTANCE_FIELDS = {
    *("service", "id", "address", "port", "status", "tags", "metadata", "weight", "zone", "ttl"),
    *("own_status", "owner", "verified", "registered_at", "updated_at", "stamp", "ports", "scheme"),
    "source",
}


@pytest.fixture(scope="module")
def starter(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peers]:
    """Yield a starter of peers, which end with the module."""
    with peers_in(tmp_path_factory.mktemp("peers")) as found:
        yield found


@pytest.fixture(scope="module")
def peers(starter: Peers) -> tuple[RunningPeer, RunningPeer]:
    """Return two peers of one mesh; each test uses its own service names."""
    first, second = starter.mesh(2)
    return first, second


@pytest.fixture
def here(peers: tuple[RunningPeer, RunningPeer]) -> str:
    """Return the HTTP address of the first peer, to which most commands go."""
    return peers[0].http


@pytest.fixture
def there(peers: tuple[RunningPeer, RunningPeer]) -> str:
    """Return the HTTP address of the other peer."""
    return peers[1].http


def known(http: str, service: str, *ids: str) -> None:
    """Wait until a peer lists exactly these instances of a service."""

    def shown() -> bool:
        found = gossamer("lookup", service, "--all", "--json", http=http)
        rows = json.loads(found.out)["instances"] if found.out else []
        return [row["id"] for row in rows] == sorted(ids)

    eventually(shown, LIMIT, what=f"{service} shows {ids}")


def test_register_makes_an_instance_permanent_and_lookup_says_so(here: str) -> None:
    options = ["--port", "5432", "--address", "10.0.0.5", "--permanent"]
    assert gossamer("register", "lasting", *options, "--json", http=here).json()["permanent"]
    assert "permanent" in gossamer("lookup", "lasting", http=here).out
    refused = gossamer("register", "lasting", *options, "--ttl", "30", http=here)
    assert (refused.code, "no lease" in refused.err) == (2, True)


@pytest.mark.smoke
def test_register_prints_the_id_and_any_peer_finds_it(here: str, there: str) -> None:
    """`register` prints the id, and the other peer's `lookup` shows the value of every option."""
    options = "--port 8080 --address 10.0.0.5 --id orders-1 --tag v2 --tag eu --meta team=a"
    options += " --meta url=http://x/?a=b --weight 3 --zone z1 --ttl 60"
    options += " --named-port grpc=9090 --named-port http=8080 --scheme https"
    told = gossamer("register", "orders", *options.split(), http=here)
    assert (told.code, told.out, told.err) == (0, "orders-1\n", "")
    known(there, "orders", "orders-1")
    found = gossamer("lookup", "orders", "--json", http=there).json()
    (instance,) = found["instances"]
    assert found.keys() >= {"service", "degraded", "instances"}
    assert instance.keys() == INSTANCE_FIELDS
    assert (instance["address"], instance["port"]) == ("10.0.0.5", 8080)
    assert (instance["status"], instance["verified"], instance["owner"]) == ("UP", True, "peer-0")
    assert (instance["tags"], instance["weight"]) == (["v2", "eu"], 3)
    assert (instance["zone"], instance["ttl"]) == ("z1", 60)
    assert (instance["ports"], instance["scheme"]) == ({"grpc": 9090, "http": 8080}, "https")
    assert instance["metadata"] == {"team": "a", "url": "http://x/?a=b"}
    table = gossamer("lookup", "orders", http=there).out.splitlines()
    assert table[0].split()[:3] == ["ID", "ADDRESS", "STATUS"]
    assert table[1].split()[:3] == ["orders-1", "10.0.0.5:8080", "UP"]


def test_register_without_an_id_makes_one_that_stays(here: str) -> None:
    """The default id is stable: the same service that registers again remains one instance."""
    first = gossamer("register", "made", "--port", "8080", http=here)
    again = gossamer("register", "made", "--port", "8080", "--json", http=here).json()
    assert first.code == 0
    assert first.out == f"{again['id']}\n"
    assert again.keys() == INSTANCE_FIELDS


def test_lookup_narrows_by_tag_and_zone(here: str) -> None:
    """A filter without a match makes the command exit with 1, also with --json."""
    for name, tag, zone in (("n-1", "blue", "z1"), ("n-2", "green", "z2")):
        flags = ["--id", name, "--tag", tag, "--zone", zone, "--port", "1"]
        assert gossamer("register", "narrow", *flags, http=here).code == 0

    def ids(*flags: str) -> list[str]:
        found = gossamer("lookup", "narrow", "--json", *flags, http=here).json()
        return [row["id"] for row in found["instances"]]

    assert ids() == ["n-1", "n-2"]
    assert ids("--tag", "blue") == ["n-1"]
    assert ids("--zone", "z2") == ["n-2"]
    nothing = gossamer("lookup", "narrow", "--tag", "blue", "--zone", "z2", http=here)
    assert (nothing.code, nothing.out) == (1, "")
    assert "narrow" in nothing.err
    nothing = gossamer("lookup", "narrow", "--tag", "red", "--json", http=here)
    assert nothing.code == 1
    assert json.loads(nothing.out)["instances"] == []


def test_a_status_is_set_from_any_peer_and_cleared_again(here: str, there: str) -> None:
    """Lookups omit the instance meanwhile; `--all` shows the override's author, reason and end."""
    gossamer("register", "states", "--port", "1", "--id", "s-1", http=here)
    known(there, "states", "s-1")
    flags = ["--reason", "disk swap", "--expires", "600"]
    told = gossamer("status", "states", "s-1", "out_of_service", *flags, "--json", http=there)
    override = told.json()["override"]
    assert override["status"] == told.json()["status"] == "OUT_OF_SERVICE"
    assert (override["reason"], override["by"]) == ("disk swap", "peer-1")
    assert override["expires_at"].endswith("Z")
    assert gossamer("lookup", "states", http=there).code == 1
    table = gossamer("lookup", "states", "--all", http=there)
    until = moment(override["expires_at"])
    assert f"OUT_OF_SERVICE by peer-1 (disk swap); until {until}" in table.out
    eventually(lambda: gossamer("lookup", "states", http=here).code == 1, LIMIT)
    cleared = gossamer("status", "states", "s-1", "--clear", "--json", http=there).json()
    assert (cleared["status"], "override" in cleared) == ("UP", False)


def test_a_service_reports_from_any_peer_how_it_is(here: str, there: str) -> None:
    """A report takes effect unless there is an override; then both are shown."""
    gossamer("register", "reports", "--port", "1", "--id", "r-1", http=here)
    known(there, "reports", "r-1")
    said = gossamer("report", "reports", "r-1", "down", "--output", "disk\x1bfull", http=there)
    assert (said.code, said.out) == (0, "reports r-1 reports DOWN.\n")
    eventually(lambda: gossamer("lookup", "reports", http=here).code == 1, LIMIT)
    gossamer("status", "reports", "r-1", "OUT_OF_SERVICE", http=here)
    table = gossamer("lookup", "reports", "--all", http=here).out
    assert "reports DOWN (disk\ufffdfull); OUT_OF_SERVICE by" in table
    told = gossamer("report", "reports", "r-1", "UP", "--json", http=here).json()
    assert (told["status"], told["own_status"]) == ("OUT_OF_SERVICE", "UP")
    assert "output" not in told


def test_heartbeat_and_deregister(here: str, there: str) -> None:
    """Both commands confirm; after the instance's end, both exit with 1 at every peer."""
    gossamer("register", "beats", "--port", "1", "--id", "b-1", "--ttl", "30", http=here)
    assert gossamer("heartbeat", "beats", "b-1", http=here).out == "beats b-1 is renewed.\n"
    assert gossamer("heartbeat", "beats", "b-1", "--json", http=here).json()["id"] == "b-1"
    known(there, "beats", "b-1")
    drained = gossamer("deregister", "beats", "b-1", "--drain", "5", "--json", http=there).json()
    assert (drained["id"], drained["status"]) == ("b-1", "OUT_OF_SERVICE")
    known(here, "beats")
    for command in ("heartbeat", "deregister"):
        for http in (here, there):
            ended = gossamer(command, "beats", "b-1", http=http)
            assert (ended.code, ended.out, ended.err.count("\n")) == (1, "", 1)


def test_two_services_with_one_id_are_told_apart(here: str, there: str) -> None:
    """A heartbeat names the winner to the loser; `--owner` and `--stamp` select one."""
    for http, port in ((here, "8080"), (there, "9090")):
        options = ["--port", port, "--address", "10.0.0.5", "--id", "one", "--ttl", "60"]
        assert gossamer("register", "twice", *options, http=http).code == 0
        known(here, "twice", "one")
        known(there, "twice", "one")

    def beat() -> int:
        code = gossamer("heartbeat", "twice", "one", http=here).code
        if code == 1:  # the peer cannot tell which service this is, so it states its address
            first = ["--port", "8080", "--address", "10.0.0.5", "--id", "one", "--ttl", "60"]
            assert gossamer("register", "twice", *first, http=here).code == 0
        return code

    eventually(lambda: beat() == 2, LIMIT, what="the loser is told")
    assert "10.0.0.5:9090" in gossamer("heartbeat", "twice", "one", http=here).err
    assert gossamer("heartbeat", "twice", "one", http=there).code == 0

    (shown,) = gossamer("lookup", "twice", "--json", http=here).json()["instances"]
    stale = gossamer("deregister", "twice", "one", "--stamp", shown["stamp"], http=here)
    assert (stale.code, stale.out) == (1, "")
    ended = gossamer("deregister", "twice", "one", "--owner", shown["owner"], http=here)
    assert (ended.code, ended.out) == (0, f"twice one is deregistered at {shown['owner']}.\n")
    assert beat() == 1  # the standby takes over by registering again
    known(here, "twice", "one")
    assert gossamer("deregister", "twice", "one", http=here).code == 0
    known(here, "twice")
    unnamed = gossamer("register", "twice", "--port", "1", "--stamp", "1", http=here)
    assert (unnamed.code, unnamed.err.count("--id")) == (2, 1)


def test_services_members_and_info_have_their_shapes(here: str) -> None:
    """The JSON documents have all fields that other programs rely on."""
    gossamer("register", "shapes", "--port", "1", "--id", "x", http=here)
    gossamer("register", "shapes", "--port", "2", "--id", "y", http=here)
    gossamer("status", "shapes", "y", "DOWN", http=here)
    services = gossamer("services", "--json", http=here).json()["services"]
    [shown] = [each for each in services if each["name"] == "shapes"]
    assert shown == {"name": "shapes", "instances": 2, "up": 1, "statuses": {"UP": 1, "DOWN": 1}}
    assert "shapes" in gossamer("services", http=here).out
    members = gossamer("members", "--json", http=here).json()["members"]
    assert [(each["name"], each["status"]) for each in members] == [
        ("peer-0", "alive"),
        ("peer-1", "alive"),
    ]
    assert members[0].keys() >= {"address", "incarnation", "epoch", "zone", "instances"}
    assert len(gossamer("members", http=here).out.splitlines()) == 3
    info = gossamer("info", "--json", http=here).json()
    assert info.keys() >= {
        *("name", "epoch", "cluster", "root", "members", "instances", "degraded", "isolated"),
        *("joined", "health", "counters"),
    }
    bytes.fromhex(info["root"])
    assert info["members"]["alive"] == 2
    written = gossamer("info", "--counters", http=here).out
    assert "counters datagrams_sent" in written
    assert "\njoined " in written


def test_a_lookup_at_a_peer_that_has_not_joined_says_so(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """Before its join, a peer may not know a service, and both forms of output say so."""
    with peers_in(tmp_path_factory.mktemp("alone")) as starter:
        peer = starter.start("alone", "--join", "127.0.0.1:1")
        said = gossamer("lookup", "orders", http=peer.http)
        assert (said.code, said.out) == (1, "")
        assert "has not joined the mesh yet: seed 127.0.0.1:1" in said.err
        shown = gossamer("lookup", "orders", "--json", http=peer.http)
        document = json.loads(shown.out)
        assert shown.code == 1
        assert document.keys() == {"service", "degraded", "reasons", "instances"}
        assert (document["degraded"], document["instances"]) == (True, [])
        peer.register("orders", "orders-1")
        found = gossamer("lookup", "orders", http=peer.http)
        assert found.code == 0
        assert "This response is degraded: this peer has not joined" in found.err
        assert "\nreason not-joined " in gossamer("info", http=peer.http).out


def test_accept_loss_tells_how_many_are_given_up(here: str) -> None:
    """The command reports 0 if nothing was lost, and exits with 1 for an unknown service."""
    gossamer("register", "kept", "--port", "1", http=here)
    assert gossamer("accept-loss", "--json", http=here).json() == {"dropped": 0}
    assert gossamer("accept-loss", "kept", http=here).code == 0
    assert gossamer("accept-loss", "nosuch", http=here).code == 1


def test_only_members_that_are_gone_are_forgotten(here: str) -> None:
    """For a living member, the command exits with 2 and advice; for an unknown one, with 1."""
    # At first, the peer may not have had a sign of life yet; it then probes the member, which
    # stays.
    eventually(lambda: gossamer("forget", "peer-1", http=here).code == 2, LIMIT)
    refused = gossamer("forget", "peer-1", http=here)
    assert (refused.code, refused.out) == (2, "")
    assert "peer-1 is alive: let it leave" in refused.err
    unknown = gossamer("forget", "peer-1", "PEER1", http=here)
    assert (unknown.code, unknown.out) == (1, "")
    assert "peer-1 is alive" in unknown.err
    assert "did you mean peer-1?" in unknown.err
    nameless = gossamer("forget", "", http=here)
    assert (nameless.code, "name of a member is empty" in nameless.err) == (2, True)
    assert gossamer("forget", "--dead", "--json", http=here).json() == {"forgotten": 0}
    assert gossamer("forget", "--dead", "--never-heard", http=here).code == 0


def test_join_takes_more_seeds(peers: tuple[RunningPeer, RunningPeer]) -> None:
    """The command reports the accepted addresses, and refuses a name that does not resolve."""
    first, second = peers
    joined = gossamer("join", second.gossip, "--json", http=first.http).json()
    assert joined == {"addresses": [second.gossip]}
    assert gossamer("join", second.gossip, http=first.http).code == 0
    refused = gossamer("join", "nosuch.invalid:7940", http=first.http)
    assert (refused.code, refused.out) == (2, "")
    assert "nosuch.invalid:7940" in refused.err


@pytest.mark.parametrize(
    ("arguments", "code", "named"),
    [
        ("lookup nosuch", 1, "nosuch"),
        ("heartbeat nosuch x", 1, "nosuch"),
        ("deregister nosuch x", 1, "nosuch"),
        ("report nosuch x DOWN", 1, "nosuch"),
        ("report bad x NONSENSE", 2, "OUT_OF_SERVICE"),
        ("status nosuch x DOWN", 1, "nosuch"),
        ("status nosuch x --clear", 1, "nosuch"),
        ("register bad --port 0", 2, "port"),
        ("register bad --port 70000", 2, "70000"),
        ("register bad --port -1", 2, "port"),
        ("register bad --port 1 --weight -1", 2, "weight"),
        ("register bad --port 1 --ttl 0", 2, "ttl"),
        ("register bad\x1b[31m --port 1", 2, "control characters"),
        ("register bad --port 1 --id a\x00b", 2, "control characters"),
        (f"register bad --port 1 --meta team={'x' * 32_769}", 2, "team"),
        (f"register bad --port 1 --meta {'k' * 1025}=x", 2, "1024"),
        (f"register {'s' * 643} --port 1", 2, "642"),
        (f"register bad --port 1 --meta k={'x' * 80_000}", 2, "byte"),
        (f"lookup {'s' * 40_000}", 2, ""),
        ("status bad x NONSENSE", 2, "OUT_OF_SERVICE"),
        ("join 7940", 2, "127.0.0.1:7940"),
        ("join 127.0.0.1:0", 2, "port"),
    ],
)
def test_the_peers_answer_becomes_sentence_and_exit_code(
    here: str, arguments: str, code: int, named: str
) -> None:
    """The error is one sentence, also with --json, and nothing changes at the peer."""
    for flags in ([], ["--json"]):
        ended = gossamer(*arguments.split(" "), *flags, http=here)
        assert ended.code == code, ended.err
        assert not ended.out
        assert ended.err.startswith("Error: ")
        assert ended.err.count("\n") == 1
        assert ended.err[:-1].isprintable()
        assert named in ended.err
    assert gossamer("lookup", "bad", "--all", http=here).code == 1


@pytest.mark.parametrize(
    ("options", "shown"),
    [
        (["--port", "1"], "UP"),
        (["--port", "65535", "--meta", f"{'k' * 128}={'x' * 1024}"], "65535"),
        (["--port", "1", "--id", "a;b ?#%ü東"], "a;b ?#%ü東"),
        (["--port", "1", "--address", "fd00::7"], "[fd00::7]:1"),
        (["--port", "1", "--weight", "0"], "UP"),
    ],
)
def test_values_at_the_limits_are_taken(here: str, options: list[str], shown: str) -> None:
    """The largest values, and names that need quoting in a URL, are stored unchanged."""
    found = gossamer("register", "edge", *options, "--json", http=here).json()
    assert shown in gossamer("lookup", "edge", http=here).out
    assert gossamer("deregister", "edge", found["id"], http=here).code == 0


def test_a_gossip_port_is_no_peers_http(peers: tuple[RunningPeer, RunningPeer]) -> None:
    """For this common mistake, the command exits with 3 and says what to do."""
    ended = gossamer("members", http=peers[0].gossip)
    assert ended.code == 3
    assert "--http" in ended.err


@pytest.mark.smoke
def test_watch_tells_changes_line_by_line_until_interrupted(here: str) -> None:
    """Each change of an instance is one line; after Ctrl-C, the command exits with 130."""
    process = spawn("watch", "seen", "--http", here)
    with process:
        assert process.stdout is not None
        assert process.stderr is not None
        try:
            gossamer("register", "seen", "--port", "1", "--id", "w-1", http=here)
            assert " + added   seen w-1 127.0.0.1:1 UP\n" in process.stdout.readline()
            gossamer("register", "seen", "--port", "2", "--id", "w-1", http=here)
            assert " ~ changed seen w-1 127.0.0.1:2 UP: port 1 -> 2\n" in process.stdout.readline()
            gossamer("deregister", "seen", "w-1", http=here)
            assert " - removed seen w-1 " in process.stdout.readline()
            process.send_signal(signal.SIGINT)
            assert process.wait(LIMIT) == 130
            assert process.stderr.read().strip() == ""
        finally:
            process.kill()


def test_watch_as_json_is_one_lookup_a_line(starter: Peers) -> None:
    """Each line is a whole lookup; when the peer leaves, the command exits with 3 and an error."""
    peer = starter.start("watched")
    peer.register("before", "b-1")
    process = spawn("watch", "--json", "--http", peer.http)
    with process:
        assert process.stdout is not None
        assert process.stderr is not None
        try:
            first = json.loads(process.stdout.readline())
            assert [each["id"] for each in first["instances"]] == ["b-1"]
            peer.register("after", "a-1")
            second = json.loads(process.stdout.readline())
            assert (second["service"], second["instances"][0]["id"]) == ("after", "a-1")
            left = gossamer("leave", http=peer.http)
            assert (left.code, left.err) == (0, "")
            assert peer.wait() == 0
            assert process.wait(LIMIT) == 3
            assert "--http" in process.stderr.read()
        finally:
            process.kill()


@pytest.mark.long
def test_a_killed_peer_is_forgotten_by_the_others(tmp_path: Path) -> None:
    """`forget` at one peer removes the member and its instances everywhere."""
    with peers_in(tmp_path) as starter:
        *others, gone = starter.mesh(3)
        gone.register("orders", "orders-1")
        everywhere(others, lambda peer: peer.lookup("orders") == {"orders-1"}, 30)
        gone.kill()
        everywhere(others, lambda peer: peer.members("dead").keys() == {"peer-2"}, 60)
        ended = gossamer("forget", "peer-2", http=others[0].http)
        assert (ended.code, ended.out) == (0, "Members removed from the mesh: 1.\n")
        everywhere(others, lambda peer: peer.members("left").keys() == {"peer-2"}, 30)
        everywhere(others, lambda peer: not peer.lookup("orders"), 30)


def test_a_watcher_of_a_killed_peer_ends(starter: Peers) -> None:
    """A crash closes the connection, and the command exits with 3."""
    peer = starter.start("doomed")
    peer.register("doomed", "d-1")
    process = spawn("watch", "--http", peer.http)
    with process:
        assert process.stdout is not None
        try:
            assert "d-1" in process.stdout.readline()
            peer.kill()
            assert process.wait(LIMIT) == 3
        finally:
            process.kill()


def test_a_stopped_peer_is_no_peer(starter: Peers, monkeypatch: pytest.MonkeyPatch) -> None:
    """If a peer accepts the connection but never answers, the command exits after its timeout."""
    peer = starter.start("stopped")
    monkeypatch.setattr("gossamer.cli.common.client.TIMEOUT", 0.2)
    peer.signal(signal.SIGSTOP)
    ended = gossamer("members", http=peer.http)
    assert ended.code == 3
    assert "0.2 s" in ended.err


def lines_of(shown: str) -> list[str]:
    """Return a terminal's lines without the codes for bold and colour."""
    return re.sub(r"\x1b\[[0-9;]*m", "", shown).splitlines()


def test_a_terminal_gets_colour_and_loses_nothing(here: str) -> None:
    """The output fits 80 columns, folds long values, and shows markup as text; NO_COLOR works."""
    long = "a-rather-long-instance-id-of-a-service-that-runs-in-a-container-7f9c6d"
    flags = ["--port", "1", "--id", long, "--meta", "note=[red]loud[/]"]
    assert gossamer("register", "folded", *flags, http=here).code == 0
    shown = in_terminal("lookup", "folded", "--http", here)
    assert "\x1b[32mUP" in shown
    assert "\x1b[3" not in in_terminal("lookup", "folded", "--http", here, NO_COLOR="1")
    lines = lines_of(shown)
    assert max(map(len, lines)) <= 80
    heading = next(line for line in lines if "ADDRESS" in line)
    rows, notes = lines[lines.index(heading) + 2 : lines.index("")], lines[lines.index("") :]
    assert "".join(row[: heading.index("ADDRESS")].strip() for row in rows) == long
    assert any("metadata" in line and "note=[red]loud[/]" in line for line in notes)


def test_a_narrow_terminal_keeps_addresses_whole_and_shows_the_rest_below(here: str) -> None:
    """Columns that do not fit move below the table, instead of being cut off."""
    flags = ["--port", "65535", "--id", "narrow-1", "--address", "192.168.100.100"]
    more = ["--zone", "eu-west-1a", "--ttl", "1h", "--tag", "canary-in-west"]
    assert gossamer("register", "narrow", *flags, *more, http=here).code == 0
    lines = lines_of(in_terminal("lookup", "narrow", "--http", here, columns=50))
    assert max(map(len, lines)) <= 50
    assert any("192.168.100.100:65535" in line for line in lines)
    assert ["narrow-1", "tags", "canary-in-west"] in [line.split() for line in lines]


def test_a_pipe_gets_no_colour_and_whole_values(here: str) -> None:
    """Each instance is one line, with `-` for an empty cell, so that awk can count fields."""
    flags = ["--port", "1", "--id", "p-" + "x" * 200, "--meta", "note=[red]loud[/]"]
    assert gossamer("register", "piped", *flags, http=here).code == 0
    heading, row = gossamer("lookup", "piped", http=here).out.splitlines()
    assert len(heading.split()) == len(row.split())
    assert row.split()[0] == "p-" + "x" * 200
    assert "note=[red]loud[/]" in row.split()


def test_other_views_fit_a_terminal(here: str) -> None:
    """`members`, `services` and `info` fit into 80 columns, with coloured statuses."""
    for command in ("members", "services", "info"):
        assert max(map(len, lines_of(in_terminal(command, "--http", here)))) <= 80
    assert "\x1b[32malive" in in_terminal("members", "--http", here)


@needs("bash")
def test_completion_works_in_bash(here: str, tmp_path: Path) -> None:
    """In a real bash, the script completes a service and an id from the running peer."""
    gossamer("register", "completed", "--port", "1", "--id", "c-17", http=here)
    command = tmp_path / "gossamer"
    command.write_text(
        f"#!{GOSSAMER[0]}\nimport sys\nsys.path[:0] = {sys.path!r}\n"
        "from gossamer.cli import main\nmain()\n"
    )
    command.chmod(0o755)
    script = (
        'eval "$(gossamer completion bash)"\n'
        "COMP_WORDS=(gossamer lookup comp) COMP_CWORD=2\n"
        "_gossamer_completion gossamer\n"
        'echo "${COMPREPLY[@]}"; COMPREPLY=()\n'
        "COMP_WORDS=(gossamer deregister completed c) COMP_CWORD=3\n"
        "_gossamer_completion gossamer\n"
        'echo "${COMPREPLY[@]}"\n'
    )
    ended = subprocess.run(
        ["bash", "--norc", "-c", script],
        env={"PATH": f"{tmp_path}:/usr/bin:/bin", "GOSSAMER_HTTP": here},
        capture_output=True,
        text=True,
        check=False,
    )
    assert ended.stdout.split() == ["completed", "c-17"], ended.stderr


@pytest.mark.parametrize(
    ("length", "said"),
    [
        (32_769, "metadata value of team must have at most 32768 characters"),
        (1 << 20, "each metadata value 32768 characters"),
    ],
)
def test_oversize_metadata_are_refused(here: str, length: int, said: str) -> None:
    """The error is one sentence with the field and its limit; nothing is registered."""
    meta = "team=" + "x" * length
    refused = gossamer("register", "oversize", "--port", "80", "--meta", meta, http=here)
    assert (refused.code, refused.out) == (2, "")
    assert said in refused.err
    assert len(refused.err) < 300
    assert gossamer("lookup", "oversize", "--all", http=here).code == 1


def test_a_peer_under_maintenance_is_shown_as_such(here: str, there: str) -> None:
    """Every peer shows who began the maintenance and why, until its end."""
    gossamer("register", "rested", "--port", "80", "--id", "k1", http=here)
    known(there, "rested", "k1")
    gossamer("register", "neighbour", "--port", "81", "--id", "n1", http=there)
    known(here, "neighbour", "n1")
    told = gossamer("maintenance", "on", "--reason", "disk swap", http=here)
    try:
        assert told.code == 0
        assert told.err.startswith("This does not cover other members on its host (peer-1)")
        eventually(
            lambda: gossamer("lookup", "rested", http=there).code == 1, LIMIT, what="it is out"
        )
        shown = gossamer("members", http=there).out
        assert "by peer-0 (disk swap)" in shown
        assert "maintenance reason" in gossamer("info", http=here).out
    finally:
        assert gossamer("maintenance", "off", "--json", http=here).json() == {"maintenance": None}
    eventually(lambda: gossamer("lookup", "rested", http=there).code == 0, LIMIT, what="it is back")


def test_a_file_registers_all_its_services(here: str, there: str, tmp_path: Path) -> None:
    """The command prints their ids; after a mistake in the file, it registers none of them."""
    path = tmp_path / "services.toml"
    text = '[[service]]\nname = "filed"\nport = 80\nid = "f1"\ntags = ["v2"]\nweight = 0\n'
    path.write_text(text + '[[service]]\nname = "filed"\nport = 81\naddress = "10.0.0.7"\n')
    told = gossamer("register", "--file", str(path), http=here)
    assert (told.code, told.out, told.err) == (0, "f1\nfiled-10.0.0.7-81\n", "")
    known(there, "filed", "f1", "filed-10.0.0.7-81")
    first = gossamer("lookup", "filed", "--json", http=there).json()["instances"][0]
    assert (first["tags"], first["weight"], first["source"]) == (["v2"], 0, "http")
    path.write_text(text.replace("80", "0").replace("filed", "none"))
    told = gossamer("register", "--file", str(path), http=here)
    assert told.code == 2
    assert "services.toml, line 3: port must be" in told.err
    assert gossamer("register", "orders", "--file", str(path), http=here).code == 2
    assert gossamer("register", "orders", http=here).code == 2
