"""The command line by itself: help, options, and failures that become one-sentence errors."""

import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from unittest.mock import Mock

import click
import pytest
from real.command_line import gossamer, stranger

from gossamer.cli import main
from gossamer.cli.commands import lookup, mesh
from gossamer.cli.common.failures import harmless
from gossamer.cli.entry_point import COMMANDS, Commands
from gossamer.peers.inputs import split_authority

# These print no document: they draw, run a program, write a format of their own, or have commands.
WITHOUT_JSON = {
    "snapshot",
    *("top", "exec", "sidecar", "render", "agent-check", "completion"),
    *("haproxy", "xds", "kv", "maintenance", "keys", "bench", "tokengen", "certgen"),
}


def test_help_fits_on_one_screen() -> None:
    """`--help`, `-h` and no argument all show the everyday commands."""
    shown = gossamer("--help")
    assert shown.code == 0
    assert shown == gossamer("-h") == gossamer()
    assert len(shown.out.splitlines()) < 24
    assert "--help-all" in shown.out


def test_help_all_names_every_command() -> None:
    shown = gossamer("--help-all")
    assert shown.code == 0
    for name in COMMANDS:
        assert f"\n  {name} " in shown.out


@pytest.mark.long
@pytest.mark.parametrize("name", COMMANDS)
def test_each_command_explains_itself(name: str) -> None:
    """Each command has a help text, and the option `--json` if it prints an answer."""
    shown = gossamer(name, "--help")
    assert shown.code == 0
    assert f"Usage: gossamer {name}" in shown.out
    assert shown.out.split("\n\n")[1].startswith("  ")
    assert ("\n  --json " in shown.out) is (name not in WITHOUT_JSON)


@pytest.mark.long
def test_each_command_of_a_group_explains_itself() -> None:
    """The help of a group, such as `kv`, lists its commands, and each has a help text."""
    root = click.Context(Commands())
    commands = {name: Commands().get_command(root, name) for name in COMMANDS}
    inner = [
        (name, word)
        for name, command in commands.items()
        if isinstance(command, click.Group)
        for word in command.list_commands(root)
    ]
    assert ("kv", "get") in inner
    for name, word in inner:
        assert f"\n  {word} " in gossamer(name, "--help").out
        shown = gossamer(name, word, "--help")
        assert shown.code == 0
        assert shown.out.startswith(f"Usage: gossamer {name} {word}")
        assert shown.out.split("\n\n")[1].startswith("  "), (name, word)


def test_help_begins_with_the_first_steps() -> None:
    """A new user needs these three commands."""
    listed = [
        line.split()[0] for line in gossamer("--help").out.splitlines() if line[2:3].islower()
    ]
    assert [name for name in listed if name in COMMANDS][:3] == ["run", "register", "lookup"]


def test_the_options_of_run_have_groups() -> None:
    """The common ones are first; give a new option its group."""
    groups = gossamer("run", "--help").out.partition("Common options:")[2].split("\n\n")
    assert all(f"  {flag} " in groups[0] for flag in ("--join", "--data-dir", "--key-file"))
    assert [word for word in groups[-1].split() if word.startswith("--")] == ["--help"]


def _all_commands(group: click.Group) -> Iterator[click.Command]:
    ctx = click.Context(group)
    for name in group.list_commands(ctx):
        command = group.get_command(ctx, name)
        assert command is not None
        yield command
        if isinstance(command, click.Group):
            yield from _all_commands(command)


def test_no_two_parameters_of_a_command_share_a_name() -> None:
    """An argument named like a common option, such as --key, would get that option's value."""
    for command in _all_commands(main):
        names = [each.name for each in command.params]
        assert len(names) == len(set(names)), (command.name, names)


def test_version_is_the_packages_own() -> None:
    """`--version` prints the name and the version, for bug reports."""
    assert gossamer("--version").out.startswith("gossamer 0.")


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        (["nonsense"], "nonsense"),
        (["--nonsense"], "--nonsense"),
        (["lookup"], "SERVICE"),
        (["lookup", "a", "b"], "extra argument"),
        (["lookup", ""], "empty"),
        (["register", "", "--port", "1"], "empty"),
        (["accept-loss", ""], "empty"),
        (["register", "a"], "--port"),
        (["register", "a", "--port", "http"], "--port"),
        (["register", "a", "--port", "1", "--ttl", "nan"], "--ttl"),
        (["register", "a", "--port", "1", "--meta", "team"], "KEY=VALUE"),
        (["register", "a", "--port", "1", "--meta", "=x"], "KEY=VALUE"),
        (["register", "a", "--port", "1", "--meta", "k=1", "--meta", "k=2"], "twice"),
        (["report", "a", "a-1"], "OUT_OF_SERVICE"),
        (["status", "a", "a-1", "--expires", "1h"], "need a status"),
        (["status", "a", "a-1", "DOWN", "--clear"], "--clear"),
        (["status", "a", "a-1", "--clear", "--reason", "x"], "--reason"),
        (["status", "a", "a-1", "DOWN", "--expires", "inf"], "--expires"),
        (["join"], "HOST:PORT"),
        (["forget"], "--never-heard"),
        (["forget", "a", "--dead"], "--dead"),
        (["members", "--http", "localhost"], "HOST:PORT"),
        (["members", "--http", "http://127.0.0.1:9/größe"], "ASCII"),
        (["members", "--http", "a..b:8761"], "empty label"),
        (["members", "--http", "localhost:0"], "port 0"),
        (["members", "--http", "localhost:70000"], "70000"),
        (["members", "--http", "::1:8761"], "brackets"),
        (["members", "--http", "ftp://localhost:8761"], "https://"),
        (["members", "--http", "http://ops:secret@localhost"], "give the token separately"),
        (["completion", "tcsh"], "tcsh"),
    ],
)
def test_wrong_usage_is_one_sentence_and_ends_with_2(arguments: list[str], named: str) -> None:
    """The command refuses wrong usage before it contacts a peer, and stdout stays empty."""
    ended = gossamer(*arguments)
    assert ended.code == 2
    assert ended.out == ""
    assert ended.err.startswith("Error: ")
    assert ended.err.count("\n") == 1
    assert named in ended.err
    assert "--help" in ended.err


def test_all_mistakes_are_told_at_once() -> None:
    """You can correct all mistakes before the next run."""
    ended = gossamer("register", "a", "--port", "http", "--meta", "team", "--ttl", "5x")
    assert ended.code == 2
    assert ended.err.count("\n") == 1
    assert ended.err.startswith("Error: Invalid value for '--port'")
    assert "; also, invalid value for '--meta'" in ended.err
    assert "; also, invalid value for '--ttl'" in ended.err
    assert ended.err.count("--port") == 1


def test_authorities_are_read_as_people_write_them() -> None:
    """Names, IPv4 addresses, and IPv6 addresses in brackets are accepted, with any valid port."""
    assert split_authority("localhost:1") == ("localhost", 1)
    assert split_authority("10.0.0.7:65535") == ("10.0.0.7", 65535)
    assert split_authority("[fd00::7]:8761") == ("fd00::7", 8761)


def test_a_text_that_no_request_can_have_is_refused() -> None:
    """An invalid header is the user's mistake, so the error must not call it a bug."""
    ended = gossamer("kv", "put", "a", "b", "--type", "text/plain\r\nX-Admin: 1")
    assert (ended.code, ended.out) == (2, "")
    assert "Content-Type may have only visible ASCII characters" in ended.err


@pytest.mark.sockets
@pytest.mark.parametrize(
    "arguments",
    [
        ["members"],
        ["members", "--json"],
        ["lookup", "a"],
        ["watch"],
        ["watch", "--json"],
        ["ready"],
        ["leave"],
    ],
    ids=" ".join,
)
def test_a_peer_that_does_not_answer_ends_with_3(arguments: list[str]) -> None:
    """The error names the address, and says what to do."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        where = f"127.0.0.1:{unused.getsockname()[1]}"
        ended = gossamer(*arguments, http=where)
    assert ended.code == 3
    assert ended.out == ""
    assert where in ended.err
    assert "--http" in ended.err
    assert ended.err.count("\n") == 1


def test_a_name_that_does_not_resolve_is_no_peer() -> None:
    """A mistyped host gets the same error as a peer that is down."""
    ended = gossamer("members", http="nosuch.invalid:8761")
    assert ended.code == 3
    assert "nosuch.invalid" in ended.err


@pytest.mark.sockets
def test_the_environment_names_the_peer() -> None:
    """GOSSAMER_HTTP replaces --http, has the same checks, and has lower priority."""
    assert "nosuch:x" in gossamer("members", GOSSAMER_HTTP="nosuch:x").err
    with stranger(200, b'{"members": []}') as where:
        assert gossamer("members", "--json", GOSSAMER_HTTP=where).json() == {"members": []}
        found = gossamer("members", "--json", http=where, GOSSAMER_HTTP="127.0.0.1:1")
        assert found.json() == {"members": []}


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("status", "body"),
    [
        (200, b"<html>hello</html>"),
        (200, b"[]"),
        (200, b"\xff"),
        (200, b"[" * 100_000),
        (404, b"not here"),
        (404, b'{"message": "no Route matched"}'),
        (500, b""),
    ],
)
def test_what_is_no_peer_is_told_so(status: int, body: bytes) -> None:
    """The error of another program at that address is not taken for a peer's."""
    with stranger(status, body) as where:
        ended = gossamer("members", http=where)
    assert ended.code == 3
    assert where in ended.err
    assert "not a Gossamer peer" in ended.err


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("status", "code"), [(400, 2), (404, 1), (405, 2), (409, 2), (413, 2), (500, 3), (503, 3)]
)
def test_a_peers_refusal_is_shown_as_it_is(status: int, code: int) -> None:
    """The error is the peer's own sentence; the exit code depends on the HTTP status."""
    with stranger(status, b'{"error": "It is full; ask another peer."}') as where:
        for flags in ([], ["--json"]):
            ended = gossamer("members", *flags, http=where)
            assert (ended.code, ended.out) == (code, "")
            assert ended.err == "Error: It is full; ask another peer.\n"


@pytest.mark.sockets
def test_nothing_from_the_network_commands_the_terminal() -> None:
    """Escape sequences and markup in names are displayed, but have no effect."""
    instance = {
        "service": "a",
        "id": "[red]x[/red]\x1b[2J",
        "address": "h\x9b1m",
        "port": 1,
        "status": "UP",
        "owner": "\u202egnal",
    }
    answer = {"service": "a", "degraded": False, "instances": [instance]}
    with stranger(200, json.dumps(answer).encode()) as where:
        table = gossamer("lookup", "a", http=where)
        document = gossamer("lookup", "a", "--json", http=where)
    with stranger(400, json.dumps({"error": "\x1b[31mbad"}).encode()) as where:
        refused = gossamer("lookup", "a", http=where)
    for text in (table.out, document.out, refused.err):
        assert all(c.isprintable() or c == "\n" for c in text), text
    assert "[red]x[/red]\\x1b[2J" in table.out
    assert document.json() == answer


def test_harmless_spells_out_only_what_a_terminal_might_obey() -> None:
    """Letters of all scripts stay; control characters and lone surrogates are escaped."""
    assert harmless("Ærøskøbing 東京 [bold]") == "Ærøskøbing 東京 [bold]"
    spaced = "Prêt\N{NO-BREAK SPACE}! 準備\N{IDEOGRAPHIC SPACE}完了"
    assert harmless(spaced) == spaced
    assert harmless("a\nb\tc\x00\u202e\udcff") == "a\\nb\\tc\\x00\\u202e\\udcff"


@pytest.mark.sockets
def test_arguments_that_are_not_utf8_reach_the_peer_as_they_were_typed() -> None:
    """The peer refuses bytes that are not text; the command itself does not fail on them."""
    with stranger(400, b'{"error": "no UTF-8"}') as where:
        assert gossamer("lookup", "\udcff", http=where).err == "Error: No UTF-8.\n"


def test_our_own_fault_shows_no_traceback(monkeypatch: pytest.MonkeyPatch) -> None:
    """A bug ends the command with one sentence; GOSSAMER_DEBUG=1 adds the traceback."""

    def broken(*_: object) -> None:
        raise RuntimeError("first line\nsecond line")

    monkeypatch.setattr(mesh, "PeerClient", broken)
    ended = gossamer("members")
    assert (ended.code, ended.out) == (1, "")
    assert ended.err.count("\n") == 1
    assert "RuntimeError: first line second line" in ended.err
    assert "GOSSAMER_DEBUG=1" in ended.err
    assert "Traceback" in gossamer("members", GOSSAMER_DEBUG="1").err


def test_a_lack_of_memory_is_no_fault_of_ours(monkeypatch: pytest.MonkeyPatch) -> None:
    """The error says so in plain words, even if the memory ran out inside a task."""
    for error in (MemoryError(), BaseExceptionGroup("tasks", [MemoryError("3 GiB")])):
        monkeypatch.setattr(mesh, "PeerClient", Mock(side_effect=error))
        ended = gossamer("members")
        assert ended.code == 1
        assert ended.err.startswith("Error: This command ran out of memory")


def test_an_interrupt_inside_a_task_is_an_interrupt(monkeypatch: pytest.MonkeyPatch) -> None:
    """trio wraps exceptions of its tasks in groups; the exit code is still 130."""

    def interrupted(*_: object) -> None:
        raise BaseExceptionGroup("tasks", [BaseExceptionGroup("inner", [KeyboardInterrupt()])])

    monkeypatch.setattr(mesh, "PeerClient", interrupted)
    assert (gossamer("members").code, gossamer("members").err) == (130, "")


@pytest.mark.processes
def test_asking_a_peer_imports_neither_trio_nor_rich() -> None:
    """A lookup in a script must not wait for the import of libraries that it never uses."""
    script = (
        "import sys\n"
        "from gossamer.cli import main\n"
        "try:\n"
        "    main(['lookup', 'orders', '--http', sys.argv[1]])\n"
        "except SystemExit as end:\n"
        "    assert not end.code, end.code\n"
        "heavy = {'trio', 'rich', 'cbor2', 'h11', 'asyncio'} & sys.modules.keys()\n"
        "assert not heavy, heavy\n"
    )
    answer = {"service": "orders", "instances": [{"id": "o-1", "address": "h", "port": 1}]}
    with stranger(200, json.dumps(answer).encode()) as where:
        subprocess.run([sys.executable, "-c", script, where], check=True, capture_output=True)


def test_shell_completion_knows_commands_and_is_silent_without_a_peer() -> None:
    """Tab never prints an error, and does not wait for a peer that is down."""

    def complete(*words: str) -> list[str]:
        ended = gossamer(
            _GOSSAMER_COMPLETE="bash_complete",
            COMP_WORDS=" ".join(words),
            COMP_CWORD=str(len(words) - 1),
            GOSSAMER_HTTP="127.0.0.1:1",
        )
        assert ended.err == ""
        return ended.out.split()

    assert complete("gossamer", "look") == ["plain,lookup"]
    assert complete("gossamer", "register", "o", "--por") == ["plain,--port"]
    for command in ("status", "report"):
        assert complete("gossamer", command, "a", "a-1", "OUT") == ["plain,OUT_OF_SERVICE"]
    began = time.monotonic()
    assert complete("gossamer", "lookup", "o") == []
    assert time.monotonic() - began < 5


@pytest.mark.processes
@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_scripts_are_printed_for_each_shell(shell: str) -> None:
    """The script sets the variable that makes the command line complete words."""
    shown = gossamer("completion", shell)
    assert shown.code == 0
    assert f"_GOSSAMER_COMPLETE={shell}_complete" in shown.out


@pytest.mark.sockets
def test_suggested_names_are_plain_words() -> None:
    """The shell scripts would expand a pattern and split at a colon, so such names are left out."""
    services = [{"name": name} for name in ("orders", "or*", "o:r", "$(o)", "o r", "other", "x")]
    with stranger(200, json.dumps({"services": services}).encode()) as where:
        ended = gossamer(
            _GOSSAMER_COMPLETE="bash_complete",
            COMP_WORDS="gossamer lookup o",
            COMP_CWORD="2",
            GOSSAMER_HTTP=where,
        )
    assert ended.out.split() == ["plain,orders", "plain,other"]


@pytest.mark.processes
def test_a_closed_pipe_is_no_failure() -> None:
    """`gossamer … | head` ends silently, wherever the reader stops."""
    reader, writer = os.pipe()
    os.close(reader)
    script = "from gossamer.cli import main; main(['--help'])"
    with os.fdopen(writer, "wb") as out:
        ended = subprocess.run(
            [sys.executable, "-c", script], stdout=out, stderr=subprocess.PIPE, check=False
        )
    assert (ended.returncode, ended.stderr) == (0, b"")


@pytest.mark.processes
def test_a_full_disk_is_one_sentence() -> None:
    """If the output cannot be written, the command exits with 1 and one sentence."""
    script = "from gossamer.cli import main; main(['--help'])"
    with open("/dev/full", "wb") as full:  # noqa: PTH123 - a device, not a path of ours
        ended = subprocess.run(
            [sys.executable, "-c", script], stdout=full, stderr=subprocess.PIPE, check=False
        )
    assert ended.returncode == 1
    assert ended.stderr.startswith(b"Error: The operating system reports")
    assert ended.stderr.count(b"\n") == 1


def test_the_group_can_be_used_by_other_programs() -> None:
    """`main` is a click group, so other programs and documentation tools can include it."""
    assert isinstance(main, click.Group)
    with pytest.raises(click.UsageError):
        main(["nonsense"], standalone_mode=False)


def test_a_group_without_a_command_shows_its_help() -> None:
    """The help keeps its line breaks, and the exit code 2 says that a command is missing."""
    ended = gossamer("keys")
    assert (ended.code, ended.out) == (2, "")
    assert ended.err.startswith("Usage: gossamer keys")
    assert "\\n" not in ended.err
    assert any(line.strip().startswith("rem") for line in ended.err.splitlines())


def test_a_remark_says_which_text_is_whose_and_is_whole() -> None:
    """The output of a report and the reason of an override are labelled, and on one line."""
    row = {
        "status": "OUT_OF_SERVICE",
        "own_status": "DOWN",
        "output": "first\nsecond " + "x" * 200,
        "override": {"status": "OUT_OF_SERVICE", "by": "b", "reason": "disk swap"},
    }
    reported, overridden = lookup.remark(row).split("; ")
    assert reported == f"reports DOWN (first second {'x' * 200})"
    assert overridden == "OUT_OF_SERVICE by b (disk swap)"
    assert lookup.remark({"status": "UP", "own_status": "UP"}) == ""


@pytest.mark.parametrize(
    "seed",
    ["7940", ":7940", "10.0.0.256:7940", "seed:", "seed:99999", "a seed:7940", "srv:", "file:"],
)
def test_a_seed_that_can_never_be_one_is_refused(seed):
    """A name that does not resolve yet is accepted, but not an address that is invalid forever."""
    result = gossamer("run", "--join", seed)
    assert (result.code, result.out) == (2, "")
    assert result.err.startswith(f"Error: --join '{seed}'")
    assert result.err.count("\n") == 1
