"""`gossamer snapshot`, with the data directory of a running peer."""

import errno
import json
import os
import sqlite3
import subprocess
import sys
import tarfile
import time
from base64 import b64decode
from contextlib import closing
from pathlib import Path
from random import Random

import pytest
from real.command_line import gossamer
from real.needed import outside_ci
from real.processes import eventually, peers_in

from gossamer.cli.commands.snapshot_merge import read_backup
from gossamer.peers.runtime.storage import DataDirectory
from gossamer.peers.system.files import scratch_directory

pytestmark = pytest.mark.processes

LARGE = Random(1).randbytes(512 * 1024)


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
        (root / "large").write_bytes(LARGE)
        for key in ("large/1", "large/2"):
            gossamer("kv", "put", key, "--file", str(root / "large"), http=a.http)
        gossamer("register", "pg", "--id", "pg-1", "--port", "1", "--permanent", http=a.http)
        gossamer("maintenance", "on", "--zone", "q", "--force", http=a.http)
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


def test_a_snapshot_is_read_without_a_peer(saved):
    summary = json.loads(gossamer("snapshot", "inspect", str(saved), "--json").out)
    counts = [
        summary[name] for name in ("keys", "permanent_instances", "other_instances", "drains")
    ]
    assert (summary["peer"], len(summary["mesh"]), counts) == ("a", 16, [3, 1, 1, 1])
    assert summary["data_at"] in gossamer("snapshot", "inspect", str(saved)).out
    export = json.loads(gossamer("kv", "export", "--snapshot", str(saved)).out)
    values = {item["key"]: item["value"] for item in export["items"]}
    assert [*values] == ["color", "large/1", "large/2"]
    assert (values["color"], b64decode(values["large/1"])) == ("written-at-b", LARGE)


def test_a_snapshot_is_merged_into_a_running_mesh(saved, tmp_path):
    old = tmp_path / "old"
    snapshot("restore", saved, old)
    (old / "lock").write_text(f"{time.time() - 49 * 3600:020.3f}")
    with peers_in(tmp_path) as peers:
        peer = peers.start("c", "--audit-log", str(tmp_path / "audit"))

        def merge(source, *flags):
            return gossamer("snapshot", "restore", str(source), "--merge", *flags, http=peer.http)

        gossamer("kv", "put", "color", "newer", http=peer.http)
        refused = merge(old)
        assert (refused.code, "--force" in refused.err) == (2, True)
        assert "add (may have been deleted)  key large/1" in refused.out
        plan = json.loads(merge(saved, "--dry-run", "--json").out)
        assert plan["added"] == {"keys": ["large/1", "large/2"], "instances": ["pg/pg-1"]}
        assert (plan["superseded"]["keys"], plan["applied"]) == (["color"], False)
        assert not peer.lookup("pg")
        assert peer.ask("POST", "/v1/restore", {"entries": [{"kind": "key"}]})[0] == 400

        merged = merge(old, "--force")
        assert "Restored 2 keys and 1 permanent instance; 0 deleted, 1 newer" in merged.out
        assert (peer.lookup("pg"), peer.info()["drains"]) == ({"pg-1"}, [])
        assert merge(saved, "--drains").code == 0
        assert [drain["name"] for drain in peer.info()["drains"]] == ["q"]
        eventually(lambda: (tmp_path / "audit").read_text().count('"restore"') == 4, 30)


def test_another_meshs_snapshot_overwrites_nothing_without_force(tmp_path):
    with peers_in(tmp_path) as peers:
        live, staging, successor = (
            peers.start(name, "--data-dir", str(tmp_path / name)) for name in ("a", "b", "c")
        )

        def run(peer, command):
            return gossamer(*command.split(), http=peer.http)

        def save(peer, file):
            assert snapshot("save", tmp_path / file, tmp_path / peer.name).code == 0

        def merge(peer, file, flags=""):
            return run(peer, f"snapshot restore {tmp_path / file} --merge {flags}")

        def write(peer, number):
            run(peer, f"kv put app/db {number}")
            run(peer, f"kv put app/long {number}")
            run(peer, f"register db --id main --port {number} --permanent")

        write(live, 1)
        save(live, "early")
        write(live, 2)
        save(live, "late")
        write(staging, 3)
        run(staging, "kv delete app/long")
        save(staging, "staging")

        assert [merge(successor, file).code for file in ("early", "late")] == [0, 0]
        for peer in (live, successor):
            refused = merge(peer, "staging")
            assert (refused.code, "3 of its entries would replace" in refused.err) == (2, True)
            assert f"Snapshot of peer b, mesh {staging.info()['mesh']}, data of 2" in refused.out
            assert [item["value"] for item in run(peer, "kv export").json()["items"]] == ["2", "2"]
        plan = json.loads(merge(live, "staging", "--dry-run --json").out)
        assert plan["foreign"] == {"keys": ["app/db", "app/long"], "instances": ["db/main"]}
        assert plan["snapshot"]["peer"] == "b"

        assert merge(live, "staging", "--force").code == 0
        assert [item["value"] for item in run(live, "kv export").json()["items"]] == ["3"]
        write(live, 4)
        write(staging, 5)
        save(staging, "staging")
        assert merge(live, "staging").code == 2, "one confirmation does not cover later merges"


def test_a_deregistered_permanent_instance_is_registered_from_a_snapshot(tmp_path):
    checks = [
        {"tcp": 9, "interval": 60, "fall": 3},
        {"name": "web", "http": "https://127.0.0.1:9/up?x=1", "verify": False, "interval": 60},
    ]
    values = {"tags": ["v2"], "metadata": {"a": "b"}, "weight": 0, "zone": "z", "scheme": "pg"}
    body = {"address": "127.0.0.1", "port": 9, "permanent": True, "checks": checks, **values}
    with peers_in(tmp_path) as peers:
        peer, file = peers.start("a", "--data-dir", str(tmp_path / "a")), tmp_path / "snap"

        def stored():
            snapshot("save", file, tmp_path / "a")
            return read_backup(file)[1].instances.records_of("shop/db")["main"]

        def run(*words):
            return gossamer(*words, "--namespace", "shop", http=peer.http)

        for name in ("main", "spare"):
            assert (
                peer.ask("PUT", f"/v1/services/db/instances/{name}?namespace=shop", body)[0] == 201
            )
        assert run("status", "db", "main", "OUT_OF_SERVICE", "--reason", "repair").code == 0
        before = stored()
        run("deregister", "db", "main")

        skipped = gossamer("snapshot", "restore", str(file), "--merge", http=peer.http)
        assert f": gossamer register db --namespace shop --id main --snapshot {file}" in skipped.err
        result = run("register", "db", "--snapshot", str(file))

        assert (result.code, result.out, "Skipped spare" in result.err) == (0, "main\n", True)
        after = stored()
        assert (after.has_same_values(before), after.override.reason) == (True, "repair")
        assert run("register", "db", "--id", "spare", "--snapshot", str(file)).out == "spare\n"
        assert run("register", "web", "--snapshot", str(file)).code == 1


def test_flags_of_a_merge_never_restore_a_directory(saved, tmp_path):
    for flag in ("--dry-run", "--merge"):
        result = gossamer("snapshot", "restore", str(saved), "--data-dir", str(tmp_path), flag)
        assert (result.code, [*tmp_path.iterdir()]) == (2, [])


# Ends the process without cleanup at the given call that creates or renames a file.
KILLED = """
import os, sys
from pathlib import Path
from gossamer.peers.runtime.storage import snapshots
action, first, second = getattr(snapshots, sys.argv[1]), Path(sys.argv[2]), Path(sys.argv[3])
def kill(event, arguments):
    if event == sys.argv[4] and str(arguments[0]).endswith(sys.argv[5]):
        os._exit(9)
sys.addaudithook(kill)
action(first, second)
"""


@pytest.mark.parametrize(
    "moment",
    [pytest.param(("shutil.copyfile", "peer.json"), marks=outside_ci), ("os.rename", "partial")],
)
def test_a_save_removes_what_a_killed_one_left(saved, tmp_path, moment):
    data, backups = tmp_path / "data", tmp_path / "backups"
    snapshot("restore", saved, data)
    backups.mkdir()
    killed = [sys.executable, "-c", KILLED, "save_snapshot", data, backups / "monday", *moment]
    assert subprocess.run(killed, check=False).returncode == 9
    assert [*backups.iterdir()]
    with scratch_directory(backups, ".snapshot-") as of_running_save:
        assert snapshot("save", backups / "tuesday", data).code == 0
        assert {*backups.iterdir()} == {backups / "tuesday", of_running_save}


def test_a_killed_restore_can_be_repeated(saved, tmp_path):
    data, expected = tmp_path / "data", tmp_path / "expected"
    killed = [sys.executable, "-c", KILLED, "restore_snapshot", saved, data, "os.link", "peer.json"]
    assert subprocess.run(killed, check=False).returncode == 9
    assert [snapshot("restore", saved, path).code for path in (data, expected)] == [0, 0]
    assert {path.name for path in data.iterdir()} == {path.name for path in expected.iterdir()}


@pytest.mark.parametrize("flags", [(), ("--json",)])
def test_a_snapshot_of_a_failing_disk_fails_with_the_date_of_its_data(
    saved, tmp_path, monkeypatch, flags
):
    data = tmp_path / "data"
    snapshot("restore", saved, data)
    monkeypatch.setattr("gossamer.peers.runtime.storage.snapshots._FLUSH_TIMEOUT", 0)
    with closing(DataDirectory.open(data, "a")) as storage:
        storage.sign(1_769_860_800)
        result = gossamer("snapshot", "save", str(tmp_path / "b"), "--data-dir", str(data), *flags)
    assert result.code == 1
    assert "2026-01-31T12:00:00" in result.err
    restored = snapshot("restore", tmp_path / "b", tmp_path / "rescued")
    assert (restored.code, "may lack recent changes" in restored.err) == (0, True)


@pytest.mark.parametrize(("age", "code"), [(1, 0), (60, 1)])
def test_through_a_read_only_mount_the_timestamp_shows_whether_the_disk_works(
    saved, tmp_path, monkeypatch, age, code
):
    def touch(path, *args, **options):
        if path.parent == data:
            raise OSError(errno.EROFS, "Read-only file system")
        real_touch(path, *args, **options)

    data, real_touch = tmp_path / "data", Path.touch
    snapshot("restore", saved, data)
    with closing(DataDirectory.open(data, "a")) as storage:
        storage.sign(time.time() - age)
        monkeypatch.setattr(Path, "touch", touch)
        assert snapshot("save", tmp_path / "b", data).code == code


def test_a_new_start_replaces_the_backup_of_the_earlier_mesh_only_by_force(saved, tmp_path):
    file, data = tmp_path / "backup", tmp_path / "data"
    file.write_bytes(saved.read_bytes())
    with peers_in(tmp_path) as peers:
        peer = peers.start("a", "--data-dir", str(data))
        eventually(lambda: peer.info()["joined"], 30)
        refused = snapshot("save", file, data)
        assert (refused.code, "--force" in refused.err) == (2, True)
        assert file.read_bytes() == saved.read_bytes()
        assert gossamer("snapshot", "save", str(file), f"--data-dir={data}", "--force").code == 0
    assert read_backup(file)[0].mesh != read_backup(saved)[0].mesh
    assert snapshot("save", file, data).code == 0
    for unusable in (b"", saved.read_bytes()[:1000]):
        file.write_bytes(unusable)
        assert snapshot("save", file, data).code == 0
