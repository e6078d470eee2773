"""Opens the files that a release has written; `tests/promises/stored` has an archive of each."""

import csv
import json
import tarfile
from contextlib import AsyncExitStack, asynccontextmanager
from functools import cache
from pathlib import Path

import pytest
import trio

from gossamer import PeerConfig
from gossamer.peers.runtime.peer import open_peer_in
from gossamer.peers.runtime.settings import NO_SERVER
from gossamer.simulations.sweep import make_plan, tabulate
from gossamer.testing import memory_mesh

_ARCHIVES = Path(__file__).parents[2] / "promises" / "stored"


def unpack(release, directory):
    """Unpack the files of a release, and return the responses that it gave."""
    with tarfile.open(_ARCHIVES / f"{release}.tar.xz") as archive:
        archive.extractall(directory)
    return json.loads((directory / "answers.json").read_text())


@asynccontextmanager
async def open_recorded_peers(directory, settings_by_name, *, at):
    """Start peers from their unpacked data directories, at a Unix time."""

    def wall():
        return at + trio.current_time()

    async with memory_mesh(0) as mesh, AsyncExitStack() as stack:
        host_at, peers = cache(mesh.host), []
        for name, settings in settings_by_name.items():
            config = PeerConfig(name=name, data_dir=directory / name, **settings)
            host = host_at(settings["bind"].rpartition(":")[0])
            peers.append(
                await stack.enter_async_context(
                    open_peer_in(NO_SERVER, config, network=host, wall=wall)
                )
            )
        yield peers


def assert_preserved(values, recorded, ignored=()):
    """Compare with the recorded JSON; new fields are allowed."""
    for value, before in zip(values, recorded, strict=True):
        expected = {name: before[name] for name in before if name not in ignored}
        actual = {name: value.get(name) for name in expected}
        assert actual == expected, f"{actual} is not {expected}"


def assert_same_keys(peer, recorded):
    items = recorded["answers"]["/v1/kv?recurse=true"]["items"]
    assert_preserved([item.to_json() for item in peer.kv.items()], items)


def assert_same_measures(sweep, scenario):
    """Compute the table of a stored sweep with one run, and compare it with the stored CSV."""
    stored = json.loads((sweep / "runs.jsonl").read_text().splitlines()[1])
    [columns] = csv.DictReader((sweep / "runs.csv").read_text().splitlines())
    plan = make_plan(str(scenario), {}, seeds=1)

    [row] = tabulate(plan, {plan.runs[0].fingerprint: stored["result"]}).rows

    assert 100 * row.measures["slow_calls"].mean == pytest.approx(float(columns["slow_calls_pct"]))
    assert row.measures["false_deaths"].mean == float(columns["false_deaths"])
