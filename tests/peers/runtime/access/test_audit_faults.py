"""Invariant: each line of the audit log parses, and each accepted change has a line or a gap."""

import errno
import json
import os
import shutil
import threading
from pathlib import Path
from random import Random

import pytest
import trio
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town

from gossamer.peers.runtime.peer import http_front
from gossamer.peers.system.log import audit

FAULTS = ("fill", "free", "rotate", "stop", "kill", "delete", "truncate")


class Disk:
    """Handles the writes to the log's files: it fills up in the middle of a line, or hangs."""

    def __init__(self, monkeypatch):
        self.free = None
        self.responds = threading.Event()
        self.responds.set()
        self._write = os.write
        self._open = os.open
        self._logs = set()
        monkeypatch.setattr(os, "write", self.write)
        monkeypatch.setattr(os, "open", self.open)

    def open(self, path, *arguments, **options):
        descriptor = self._open(path, *arguments, **options)
        self._logs.discard(descriptor)
        if ".jsonl" in Path(path).name:
            self._logs.add(descriptor)
        return descriptor

    def write(self, descriptor, data):
        if descriptor not in self._logs:
            return self._write(descriptor, data)
        assert self.responds.wait(10), "the caller waits for a hanging disk"
        if self.free is None:
            return self._write(descriptor, data)
        if not self.free:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        written = self._write(descriptor, data[: self.free])
        self.free -= written
        return written


def read_lines(directory):
    texts = [path.read_text() for path in sorted(directory.glob("*.jsonl"))]
    assert all(text.endswith("\n") for text in texts if text)
    return [json.loads(line) for text in texts for line in text.splitlines()]


def start(directory):
    log = audit.AuditLog(directory / "audit.jsonl", "a")
    log.reopen()
    return log


def assert_accounted(lines, accepted):
    """Each run of missing changes has gaps in its place, which count it or have no count."""
    expected, gaps = 0, []
    for line in [*lines, {"id": accepted}]:
        if line.get("operation") == "gap":
            gaps.append(line["dropped"])
            continue
        missing, counted = line["id"] - expected, sum(filter(None, gaps))
        assert missing >= counted if None in gaps else missing == counted, (line, gaps)
        expected, gaps = line["id"] + 1, []


@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 16))]
)
def test_lines_and_gaps_account_for_all_changes(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(audit, "MAX_BUFFERED_BYTES", 1000)
    monkeypatch.setattr(audit, "_WAIT", 10)  # each step ends before the next
    monkeypatch.setattr(audit, "_QUICK", 10)
    monkeypatch.setattr(os, "fsync", lambda _: None)
    random, disk, accepted, has_kills = Random(seed), Disk(monkeypatch), 0, seed % 2
    (directory := tmp_path / "log").mkdir()
    log = start(directory)
    for step in range(60):
        match random.choice([*["write"] * 3, *FAULTS]):
            case "write":
                for _ in range(random.choice([1, 3, 20])):
                    log.write({"id": accepted, "key": "é" * random.randrange(30)})
                    accepted += 1
            case "fill":
                disk.free = random.randrange(200)
            case "free":
                disk.free = None
            case "rotate":
                (directory / "audit.jsonl").rename(directory / f"{step:02}.jsonl")
                log.reopen()
            case "delete" if has_kills:
                (directory / "audit.jsonl").unlink()
                log.write({"id": accepted})
                accepted += 1
            case "truncate" if has_kills:
                (directory / "audit.jsonl").write_text("")
                log.write({"id": accepted})
                accepted += 1
            case "kill" if has_kills:
                # The next start sees the files as they are now, perhaps in the middle of a write.
                directory = shutil.copytree(directory, tmp_path / str(step))
                with (directory / "audit.jsonl").open("a") as file:
                    file.write('{"time": "20'[: random.randrange(13)])
                log.close()
                log = start(directory)
            case _:
                log.close()
                log = start(directory)
    log.close()
    disk.free = None
    start(directory).close()
    lines = read_lines(directory)
    assert_accounted(lines, accepted)
    assert has_kills or all(line.get("dropped", 1) for line in lines)


def test_lines_wait_while_the_directory_of_the_log_is_gone(tmp_path, monkeypatch):
    monkeypatch.setattr(audit, "_WAIT", 10)
    monkeypatch.setattr(audit, "_QUICK", 10)
    (directory := tmp_path / "log").mkdir()
    log = start(directory)
    log.write({"id": 0})
    shutil.rmtree(directory)
    log.write({"id": 1})
    assert "No such file" in log.trouble.reason
    directory.mkdir()
    log.write({"id": 2})
    assert log.trouble is None
    assert (directory / ".audit.jsonl.state").exists(), "the next start would miss a kill"
    log.close()
    assert [line.get("id", "gap") for line in read_lines(directory)] == ["gap", 1, 2]


def test_a_hanging_disk_delays_no_change_and_is_reported(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(audit, "_HANGING", 0.01)
    disk, log = Disk(monkeypatch), start(tmp_path)
    disk.responds.clear()
    for number in range(1000):
        log.write({"id": number})
    log.reopen()
    assert "does not respond" in log.trouble.reason
    log.close()
    assert "1000 changes" in caplog.text
    disk.responds.set()
    log._thread.join()
    monkeypatch.setattr(audit, "_HANGING", 10)
    start(tmp_path).close()
    assert_accounted(read_lines(tmp_path), 1000)


def test_text_of_another_program_at_the_end_of_the_file_stays(tmp_path):
    (path := tmp_path / "audit.jsonl").write_text("notes")
    log = start(tmp_path)
    log.write({"id": 0})
    log.close()
    first, second = path.read_text().splitlines()
    assert (first, json.loads(second)["id"]) == ("notes", 0)


@pytest.mark.long
async def test_changes_with_a_later_or_unknown_effect_have_lines(tmp_path, autojump_clock):
    async with open_town() as town:
        a = await town.start(1)
        # With the disk it wins the tie, so it asks the decider, which does not respond.
        b = await town.start(2, audit_log=tmp_path / "audit.jsonl", data_dir=tmp_path / "data")
        await b.joined()
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        a.kv.put("k1", "1")
        a.kv.put("gossamer/drains/zone/a", '{"drain": null}')
        await trio.sleep(0.5)
        async with serve_lab(http_front(b).server(b)) as lab:
            ask = lab.connect().ask
            assert (await ask("PUT", "/v1/kv/k2?cas=0", b"1")).status == 503
            for target in ("/v1/kv/k1", "/v1/drains?zone=a"):
                response = await ask("DELETE", target)
                assert (response.status, "is noted" in response.json["error"]) == (404, True)
            await ask("PUT", "/v1/drains?zone=b&force=true", {"reason": "power", "expires": 60})
        town.network.heal()
        await trio.sleep(30)
        assert (a.kv.get("k1"), [drain.name for drain in a.info().drains]) == (None, ["b"])
    undecided, deletion, undrain, drain = read_lines(tmp_path)
    assert (deletion["key"], undrain["zone"]) == ("k1", "a")
    assert (drain["reason"], drain["expires"], drain["force"]) == ("power", 60, True)
    assert (undecided["key"], undecided["uncertain"]) == ("k2", True)
