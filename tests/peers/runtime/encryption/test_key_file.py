"""The key file: its format, its permissions, and how a peer changes it."""

import os
import stat
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import given, settings, strategies as st
from samples.keys import key, ring

from gossamer.gossip import PLAIN, KeyRing
from gossamer.peers import BadInput, ConfigError, make_key, read_key_file, write_key_file
from gossamer.peers.runtime.encryption import KeyFile
from gossamer.peers.runtime.encryption._signed_key_orders import (
    PLAIN_NAMED,
    KeyDecision,
    KeyDecisions,
    KeyVerb,
)

ONE, TWO = key(1), key(2)
NOTHING = KeyDecisions()
GOOD = 'use = 1\nplain = false\n[keys]\n1 = "' + "A" * 43 + '="\n'


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """The path of the test's key file."""
    return tmp_path / "mesh.key"


def write(path: Path, text: str | bytes, mode: int = 0o600) -> Path:
    """Write a file as an operator would, and return its path."""
    path.write_bytes(text.encode() if isinstance(text, str) else text)
    path.chmod(mode)
    return path


@pytest.mark.parametrize(
    "held", [ring(ONE), ring(ONE, TWO, use=2, plain=True), ring(TWO, use=PLAIN, plain=True)]
)
def test_what_is_written_is_read(path: Path, held: KeyRing) -> None:
    """A key ring survives writing and reading.

    Only the owner may open the file, whatever the umask.
    """
    before = os.umask(0)
    try:
        write_key_file(path, held)
    finally:
        os.umask(before)

    assert read_key_file(path) == held
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert list(path.parent.iterdir()) == [path]


def test_a_key_that_is_made_is_of_random_bytes() -> None:
    """Two new keys with one id differ. An id outside 1 to 255 is refused."""
    assert make_key(3).id == 3
    assert make_key(3) != make_key(3)
    with pytest.raises(BadInput, match="from 1 to 255, not 0") as caught:
        make_key(0)
    assert caught.value.field == "id"


def test_a_new_file_replaces_none(path: Path) -> None:
    """An existing file may be the only copy of a key."""
    write_key_file(path, ring(ONE), replace=False)
    with pytest.raises(ConfigError, match="already exists: choose another"):
        write_key_file(path, ring(TWO), replace=False)

    assert read_key_file(path) == ring(ONE)
    assert list(path.parent.iterdir()) == [path]


def test_a_linked_file_is_replaced_where_it_stands(path: Path, tmp_path: Path) -> None:
    """Writing through a symbolic link replaces its target and keeps the link."""
    write_key_file(path, ring(ONE))
    link = tmp_path / "link.key"
    link.symlink_to(path)
    write_key_file(link, ring(TWO))

    assert link.is_symlink()
    assert read_key_file(path) == ring(TWO)


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o644, 0o620, 0o666, 0o601])
def test_a_file_that_others_may_open_is_refused(path: Path, mode: int) -> None:
    """If other users may open the key file, the error names its mode and the remedy."""
    write(path, GOOD, mode)
    with pytest.raises(
        ConfigError, match=rf"accessible to other users \(mode {mode:04o}\): chmod 600"
    ):
        read_key_file(path)


@pytest.mark.parametrize("mode", [0o600, 0o400])
def test_a_file_for_its_owner_alone_is_read(path: Path, mode: int) -> None:
    """A file that the owner may only read is accepted too."""
    assert read_key_file(write(path, GOOD, mode)).use == 1


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_file_of_another_user_is_refused(path: Path) -> None:
    """The owner of the file could choose the mesh's keys."""
    os.chown(write(path, GOOD), 12345, -1)
    with pytest.raises(ConfigError, match=r"belongs to another user \(uid 12345\)"):
        read_key_file(path)


@contextmanager
def another_user(group: int) -> Iterator[None]:
    """Run a block as another user than root, with this id and group."""
    os.setegid(group)
    os.seteuid(group)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")
def test_digest_may_let_a_group_read_its_file() -> None:
    """Container platforms mount secrets with these modes.

    A group with write access could choose the keys.
    """
    with TemporaryDirectory() as place:  # the folders above `tmp_path` are root's alone
        Path(place).chmod(0o755)
        path = write(Path(place, "mesh.key"), GOOD)
        os.chown(path, 0, 12345)
        for mode in (0o440, 0o640):
            path.chmod(mode)
            with another_user(12345):
                assert read_key_file(path).use == 1
        for mode in (0o664, 0o444):
            path.chmod(mode)
            with another_user(12345), pytest.raises(ConfigError, match=f"mode {mode:04o}"):
                read_key_file(path)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")
@pytest.mark.parametrize(
    ("owner", "group", "is_accepted"),
    [(12345, 12345, True), (0, 12345, True), (12345, 12346, False)],
)
def test_the_peers_own_group_may_write_as_after_fs_group(owner, group, is_accepted):
    with TemporaryDirectory() as place:
        Path(place).chmod(0o755)
        path = write(Path(place, "mesh.key"), GOOD, 0o660)
        os.chown(path, owner, group)
        expectation = nullcontext() if is_accepted else pytest.raises(ConfigError, match="0660")
        with another_user(12345), expectation:
            assert read_key_file(path).use == 1


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("", "has no .keys."),
        ("keys = 1", "has no .keys."),
        ("\x00", "is not TOML"),
        (b"\xff", "is not UTF-8 at line 1"),
        ("use = 1\n[keys]\n", "at least one key"),
        (GOOD.replace("use = 1", "use = 2"), "use names key 2"),
        (GOOD.replace("use = 1", "use = 0"), "has no use"),
        (GOOD.replace("use = 1", "use = true"), "has no use"),
        (GOOD.replace("use = 1\n", ""), "has no use"),
        (GOOD.replace("use = 1", 'use = "plain"'), "plain text is not accepted"),
        (GOOD.replace("false", '"no"'), "must have true or false"),
        (GOOD.replace("plain", "plane"), "has entries other than use, plain, decided and keys"),
        (GOOD.replace("1 = ", "x = "), "must be a number"),
        (GOOD.replace("1 = ", "01 = "), "must be a number"),
        (GOOD.replace("1 = ", "300 = "), "from 1 to 255, not 300"),
        (GOOD.replace('="', '"'), "key 1 is not the base64 of 32 bytes"),
        (GOOD.replace("AA", "!!", 1), "key 1 is not the base64 of 32 bytes"),
        (GOOD.replace('"' + "A" * 43 + '="', "7"), "key 1 is not the base64 of 32 bytes"),
        (GOOD.replace("1 = ", "A" * 43 + " = "), "must be a number"),
        ("A" * 43 + " = 1\n" + GOOD, "has entries other than"),
        ("keys = " + "[" * 5000, "is not TOML"),
        ("use = " + "1" * 5000, "is not TOML"),
        ("#" * 70_000, "more than 65536 bytes"),
    ],
)
def test_a_file_that_holds_something_else_is_refused(
    path: Path, text: str | bytes, names: str
) -> None:
    """The error for a wrong key file names the file, the entry and the remedy, but shows no key."""
    write(path, text)
    with pytest.raises(ConfigError, match=names) as caught:
        read_key_file(path)

    assert caught.value.field == "key_file"
    assert str(path) in str(caught.value)
    assert "AAAA" not in str(caught.value)
    advice = str(caught.value).replace(str(path), "")
    assert (advice.count("copy it from another host"), advice.count("keygen")) == (1, 1)


@settings(max_examples=60)
@given(st.binary(max_size=80))
def test_arbitrary_bytes_are_refused_in_one_sentence(
    tmp_path_factory: pytest.TempPathFactory, data: bytes
) -> None:
    """Reading arbitrary bytes raises `ConfigError` and nothing else."""
    path = write(tmp_path_factory.getbasetemp() / "any.key", data)
    with pytest.raises(ConfigError):
        read_key_file(path)


def test_what_is_no_file_is_refused(tmp_path: Path) -> None:
    """A missing file, a directory and a pipe are refused without blocking."""
    with pytest.raises(ConfigError, match="does not exist: copy it from another host, or make"):
        read_key_file(tmp_path / "none")
    directory = tmp_path / "directory"
    directory.mkdir(0o700)
    with pytest.raises(ConfigError, match="is not a file"):
        read_key_file(directory)
    os.mkfifo(tmp_path / "pipe", 0o600)
    with pytest.raises(ConfigError, match="is not a file"):
        read_key_file(tmp_path / "pipe")


def test_a_file_that_cannot_be_written_stays_as_it_was(path: Path) -> None:
    """`save` then raises an error, and the key ring in memory is unchanged."""
    write_key_file(path, ring(ONE))
    held = KeyFile(path)
    path.rename(path.with_name("moved.key"))
    with pytest.raises(ConfigError, match="does not exist"):
        held.save(ring(ONE, TWO), NOTHING)

    assert held.ring == ring(ONE)
    with pytest.raises(ConfigError, match="cannot be written"):
        write_key_file(path.parent / "no" / "mesh.key", ring(ONE))


def test_peers_that_share_a_file_do_not_undo_each_other(path: Path) -> None:
    """A peer does not overwrite a key that another peer wrote.

    After it has added that key itself, it can save again.
    """
    write_key_file(path, ring(ONE))
    first, second = KeyFile(path), KeyFile(path)
    first.save(ring(ONE, TWO), NOTHING)
    with pytest.raises(ConfigError, match="has key 2, which another peer wrote there"):
        second.save(ring(ONE, key(3)), NOTHING)

    second.save(ring(ONE, TWO), NOTHING)
    second.save(ring(TWO), NOTHING)
    first.save(ring(TWO), NOTHING)
    assert read_key_file(path) == ring(TWO)


def test_what_was_decided_is_kept(path: Path) -> None:
    """Decisions are in the file at the next start, and saving them changes no other line."""
    write_key_file(path, ring(ONE, TWO))
    before = path.read_text()
    held = KeyFile(path)
    assert held.decisions == NOTHING
    removal = KeyDecision(7, KeyVerb.REMOVE, (3, b"abcd")).signed("default", ONE)
    decisions = NOTHING.taking(KeyDecision(5, KeyVerb.USE, PLAIN_NAMED)).taking(removal)
    held.save(ring(ONE, TWO), decisions)
    again = KeyFile(path)
    assert (again.ring, again.decisions) == (ring(ONE, TWO), decisions)
    lines = path.read_text().splitlines(keepends=True)
    assert "".join(line for line in lines if not line.startswith("decided")) == before


@pytest.mark.parametrize("value", ["7", "true", '""', '"!"', '"gA=="', '"gvb2"', '"AAAA"'])
def test_what_no_peer_decided_is_refused(path: Path, value: str) -> None:
    """For a damaged `decided`, the error tells you to remove the entry."""
    write_key_file(path, ring(ONE))
    text = path.read_text().replace("[keys]", f"decided = {value}\n[keys]")
    path.write_text(text)
    with pytest.raises(ConfigError, match="has a value for decided that no peer wrote: remove it"):
        read_key_file(path)


def test_entries_of_a_later_version_are_kept(path: Path) -> None:
    """A peer ignores unknown entries, and a change of keys leaves them in the file."""
    further = """\
rotate-every = "30d \\u007f \\"ß\\""
hosts = ["a", 1, 2.5, true]
since = 2027-01-31T12:00:00Z
limits = {bytes = 1, "a b" = {}}
"""
    write(path, further + GOOD)
    file = KeyFile(path)

    file.save(KeyRing((key(1), key(2)), 2), KeyDecisions())

    written = tomllib.loads(path.read_text())
    assert tomllib.loads(further).items() <= written.items()
    assert read_key_file(path).use == 2
