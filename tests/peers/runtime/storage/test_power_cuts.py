"""A loss of power at any moment: changes that were confirmed as durable are on the disk.

One run of a real peer is recorded: its writes, its syncs, and the times of its answers.
After a power cut, the disk has everything that was synced, and some sectors of the rest.
The storage alone then opens many such disks.
"""

import os
import random
import shutil
import struct
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from real.needed import missing

from gossamer.peers.runtime.storage import open_file
from gossamer.peers.state.records import INSTANCES, family_of

_CUTS = 1000
_SECTOR = 512
_SOURCE = Path(__file__).with_name("disk_log.c")

# Registers instances, and ends each one 20 steps later. SQLite's log is so short that it is copied
# into the file every few changes, which is the moment with the highest risk.
_RUN = """
import os, sys, trio
from gossamer import PeerConfig, open_peer
from gossamer.peers.model import Registration
from gossamer.peers.runtime.storage import _database

_database._LOG_PAGES = 40

async def main(directory):
    answers = os.open(f"{directory}/answers", os.O_WRONLY | os.O_CREAT)
    config = PeerConfig(name="a", bind="127.0.0.1:0", http="off", data_dir=directory)
    async with open_peer(config) as peer:
        for number in range(250):
            texts = {str(each): "x" * (number * 37 % 1000) for each in range(number % 4)}
            wanted = Registration(
                service="s", id=str(number), port=1, source="http", metadata=texts
            )
            peer.register_or_replace(wanted)
            if number % 3:
                await peer.secure(durable=True)
                os.write(answers, f"+{number} ".encode())
            if number >= 20:
                os.write(answers, f"?{number - 20} ".encode())
                peer.deregister("s", str(number - 20))
            if number % 5 == 0:
                await peer.secure(durable=True)
                os.write(answers, f"={number} ".encode())

trio.run(main, sys.argv[1])
"""


class Step(NamedTuple):
    """An operation on a file."""

    operation: str
    name: str
    offset: int
    data: bytes


@pytest.fixture(scope="module")
def steps(tmp_path_factory: pytest.TempPathFactory) -> list[Step]:
    """The operations of a peer on its data directory, in order."""
    if sys.platform != "linux":
        pytest.skip("recording a disk needs Linux")
    if reason := missing("cc"):
        pytest.skip(reason)
    place = tmp_path_factory.mktemp("recorded").resolve()
    library, log, data = place / "disk_log.so", place / "log", place / "data"
    data.mkdir()
    options = ["-shared", "-fPIC", "-O1", "-o", str(library), str(_SOURCE), "-ldl", "-lpthread"]
    subprocess.run(["cc", *options], check=True, timeout=60)
    settings = {"LD_PRELOAD": str(library), "DISK_LOG": str(log), "DISK_LOG_OF": str(data)}
    subprocess.run(
        [sys.executable, "-c", _RUN, data], env=os.environ | settings, check=True, timeout=120
    )
    return list(_read(log.read_bytes()))


def _read(log: bytes) -> Iterator[Step]:
    position = 0
    while position < len(log):
        operation, name_length, offset, length = struct.unpack_from("=4Q", log, position)
        start = position + 32 + name_length
        position = start + length
        yield Step(
            chr(operation), log[start - name_length : start].decode(), offset, log[start:position]
        )


def _apply(data: bytearray, step: Step, kept: random.Random | None = None) -> None:
    """Apply a step to the bytes of a file; with `kept`, only to some of its sectors."""
    if step.operation == "t":
        if kept is None or kept.random() < 0.5:
            del data[step.offset :]
            data.extend(bytes(step.offset - len(data)))
        return
    for start in range(0, len(step.data), _SECTOR):
        if kept is not None and kept.random() < 0.5:
            continue
        piece, at = step.data[start : start + _SECTOR], step.offset + start
        data.extend(bytes(max(0, at - len(data))))
        data[at : at + len(piece)] = piece


class Disk:
    """The files of a directory: their synced content, and the writes since then."""

    def __init__(self) -> None:
        self._synced: dict[str, bytearray] = {}
        self._since: defaultdict[str, list[Step]] = defaultdict(list)
        self._removed = set[str]()
        self.answers = ""

    def do(self, step: Step) -> None:
        """Apply a step of the recorded run."""
        if step.name == "answers":
            self.answers += step.data.decode()
        elif not step.name:  # the directory is synced, so removed files do not return
            for name in self._removed:
                self._synced.pop(name, None)
                self._since.pop(name, None)
            self._removed.clear()
        elif step.operation == "s":
            data = self._synced.setdefault(step.name, bytearray())
            for each in self._since.pop(step.name, ()):
                _apply(data, each)
        elif step.operation == "u":
            self._removed.add(step.name)
        else:
            if step.name in self._removed:  # it is created again
                self._removed.discard(step.name)
                self._synced.pop(step.name, None)
                self._since.pop(step.name, None)
            self._since[step.name].append(step)

    def cut(self, place: Path, rng: random.Random) -> None:
        """Write to `place` what may be on the disk after a power cut at this moment."""
        for name in self._synced.keys() | self._since.keys():
            if name.endswith("-shm") or (name in self._removed and rng.random() < 0.5):
                continue
            data = bytearray(self._synced.get(name, b""))
            # Sometimes everything was written to the disk, and sometimes nothing.
            kept = rng.choice((rng, rng, None))
            if rng.random() < 0.8:
                for each in self._since.get(name, ()):
                    _apply(data, each, kept)
            if data or name in self._synced:
                (place / name).write_bytes(data)


@pytest.fixture
def memory() -> Iterator[Path]:
    """A directory in memory, where a sync takes no time."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as place:
        yield Path(place)


@pytest.mark.processes
def test_what_was_answered_as_durable_outlives_a_cut(steps: list[Step], memory: Path) -> None:
    """None of 1,000 power cuts loses a change, and none leaves a damaged file."""
    rng = random.Random(1)
    first = next(number for number, step in enumerate(steps) if step.name == "answers")
    moments = sorted(rng.choices(range(first, len(steps)), k=_CUTS))
    disk, done = Disk(), 0
    for number, moment in enumerate(moments):
        for step in steps[done:moment]:
            disk.do(step)
        done = moment
        place = memory / str(number)
        place.mkdir()
        disk.cut(place, rng)

        file, kept = open_file(place)
        file.close()

        assert not list(place.glob("*.damaged")), f"damaged by the cut after step {moment}"
        keys = [key for part in kept.parts.values() for key in part.records]
        found = {key.rpartition("\n")[2] for key in keys if family_of(key) == INSTANCES}
        wanted, ended = _read_answers(disk.answers)
        assert wanted <= found, f"lost by the cut after step {moment}"
        assert not ended & found, f"came back by the cut after step {moment}"
        shutil.rmtree(place)


def _read_answers(answers: str) -> tuple[set[str], set[str]]:
    """Return the ids that must be there, and those that must not."""
    wanted, ending, ended = set[str](), set[str](), set[str]()
    for word in answers.split():
        match word[0], word[1:]:
            case "+", number:
                wanted.add(number)
            case "?", number:
                wanted.discard(number)
                ending.add(number)
            case _:  # all earlier changes are durable
                ended |= ending
    return wanted, ended
