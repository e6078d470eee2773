"""`gossamer snapshot`, with the data directory of a running peer."""

import os
import sqlite3
import tarfile
from contextlib import closing

import pytest
from real.command_line import gossamer
from real.processes import eventually, peers_in

pytestmark = pytest.mark.processes


def snapshot(action, file, directory):
    return gossamer("snapshot", action, str(file), "--data-dir", str(directory))


@pytest.fixture(scope="module")
def saved(tmp_path_factory):
    """A snapshot of `a`, taken right after writes at `a` and `b`."""
    root = tmp_path_factory.mktemp("snapshot")
    data, file = root / "data", root / "a.snap"
    (data / "keys").mkdir(parents=True)
    for name in ("mesh.key", "keys/bridges"):
        gossamer("keygen", str(data / name))
    key = ("--key-file", str(data / "mesh.key"))
    with peers_in(root) as peers:
        a = peers.start("a", "--data-dir", str(data), *key)
        b = peers.start("b", "--join", a.gossip, *key)
        eventually(lambda: b.info()["joined"], 30)
        a.register("db", "db-1")
        gossamer("kv", "put", "color", "written-at-b", "--replicas", "1", http=b.http)
        result = snapshot("save", file, data)
        assert (result.code, result.err) == (0, "")
        assert "keys/bridges, mesh.key" in result.out
        assert "is in use" in snapshot("restore", file, data).err
    return file


def test_a_restored_peer_starts_with_the_latest_writes_of_all_members(saved, tmp_path):
    assert saved.stat().st_mode & 0o777 == 0o600
    data = tmp_path / "data"
    assert snapshot("restore", saved, data).code == 0
    assert b"written-at-b" in (data / "registry.db").read_bytes()
    with peers_in(tmp_path) as peers:
        peer = peers.start("", "--data-dir", str(data), "--key-file", str(data / "mesh.key"))
        assert peer.name == "a"
        eventually(lambda: peer.lookup("db") == {"db-1"}, 30)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change owners")
def test_restored_files_belong_to_the_owner_of_the_directory(saved, tmp_path):
    os.chown(tmp_path, 1234, 5678)
    assert snapshot("restore", saved, tmp_path).code == 0
    stats = [path.stat() for path in tmp_path.rglob("*")]
    assert {(stat.st_uid, stat.st_gid, stat.st_mode & 0o77) for stat in stats} == {(1234, 5678, 0)}


@pytest.mark.parametrize("name", ["registry.db", "registry.db-wal", "peer.json", "mesh.key"])
def test_restore_overwrites_nothing(saved, tmp_path, name):
    (tmp_path / name).write_text("precious")
    result = snapshot("restore", saved, tmp_path)
    assert (result.code, name in result.err) == (2, True)
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {name: "precious"}


def test_a_damaged_snapshot_restores_nothing(saved, tmp_path):
    whole, file = saved.read_bytes(), tmp_path / "damaged"
    for damaged in (b"", b"{}", whole[: len(whole) // 2], whole[:700] + b"xx" + whole[702:]):
        file.write_bytes(damaged)
        assert "failed verification" in snapshot("restore", file, tmp_path / "data").err
    with tarfile.open(file, "w:gz") as archive:
        for name in ("snapshot.json", "peer.json", "registry.db", "../../outside"):
            archive.add(saved, name)
    assert "unsafe member" in snapshot("restore", file, tmp_path / "data").err
    assert list(tmp_path.iterdir()) == [file]


def test_damaged_data_does_not_replace_a_good_snapshot(saved, tmp_path):
    data, file = tmp_path / "data", tmp_path / "a.snap"
    snapshot("restore", saved, data)
    for name in ("mesh.key", "keys/bridges"):
        (data / name).unlink()
    assert "no key file" in snapshot("save", file, data).out
    good = file.read_bytes()
    with closing(sqlite3.connect(data / "registry.db")) as database, database:
        database.execute("UPDATE records SET sum = sum + 1")
    assert "registry.db is damaged" in snapshot("save", file, data).err
    assert file.read_bytes() == good
    assert "inside the data directory" in snapshot("save", data / "peer.json", data).err
