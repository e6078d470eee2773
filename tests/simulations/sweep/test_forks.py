"""Runs in forks after one warm-up: equal results, and no process is lost or left behind."""

import os
import signal
import subprocess
import sys
import threading
from contextlib import closing, suppress
from dataclasses import replace
from multiprocessing import active_children
from pathlib import Path

import pytest
from real.needed import outside_ci
from real.processes import eventually

from gossamer.simulations.faithful import WarmUp, warm_up_key
from gossamer.simulations.outages import OutageSearch
from gossamer.simulations.scenario import from_document
from gossamer.simulations.sweep import Failed, Finished, ForkServer, _forks, plan_of
from gossamer.simulations.sweep._run import attempt, outcome

pytestmark = pytest.mark.processes

SMALL = {"peers": 3, "duration": 2, "workload": {"instances": 0}, "service": [{"name": "db"}]}
ZONES = """
disks = "a"
workload = { instances = 2, stored_keys = 2 }
peers = 3
zone = [{ name = "a" }, { name = "b" }]
service = [{ name = "db", peers = "a" }, { name = "cart", lease = 3, external = true, zone = "c" }]
caller = [{ service = "db", fallback = "b" }, { service = "cart", host = "10.0.0.9", zone = "b" }]
"""
REGIONS = """
peers = 4
workload = { instances = 0 }
region = [{ name = "eu", bridges = 1 }, { name = "us", bridges = 1 }]
service = [{ name = "db", failover = ["eu", "us"] }]
caller = [{ service = "db" }]
"""
SERVE = _forks._serve


def runs_of(*changes):
    scenarios = [from_document(SMALL | change, "small") for change in changes]
    return plan_of("small", [({}, scenario) for scenario in scenarios]).runs


def in_this_process(runs):
    for run in runs:
        yield outcome(run, attempt(run.scenario, run.model))


def results(outcomes):
    """Return everything but real times and memory, by the run."""
    return {
        ended.run.fingerprint: simulated(ended.result) if isinstance(ended, Finished) else ended.why
        for ended in outcomes
    }


def simulated(result):
    traffic = result["traffic"] | {"cpu_ms_per_peer_per_second": None}
    return result | {"work": result["work"]["events"], "traffic": traffic}


def children(pid):
    return list(map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))


def has_ended(pid):
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].startswith("Z")
    return True


def serve_and_count(pipe):
    """Write a line for each warm-up, in the server or in a fork."""
    warm_up = WarmUp.__init__

    def counted(self, scenario):
        with Path("warm-ups").open("a") as file:
            file.write("warm-up\n")
        warm_up(self, scenario)

    WarmUp.__init__ = counted
    SERVE(pipe)


def serve_with_a_thread(pipe):
    threading.Thread(target=threading.Event().wait, daemon=True).start()
    serve_and_count(pipe)


def serve_without_sigterm(pipe):
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    SERVE(pipe)


@pytest.fixture(autouse=True)
def _scratch(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    # The server imports this file for a replacement of `_serve`.
    monkeypatch.syspath_prepend(Path(__file__).parents[3])
    yield
    assert active_children() == []


@pytest.fixture
def forks():
    with closing(ForkServer(2)) as server:
        yield server


@outside_ci
@pytest.mark.parametrize("mesh", [ZONES, REGIONS], ids=["zones", "regions"])
def test_a_search_has_the_digests_and_verdicts_of_separate_runs(mesh, forks):
    Path("mesh.toml").write_text(mesh)

    def search(backend, directory):
        outcomes = []

        def recorded(runs):
            for ended in backend(runs):
                outcomes.append(ended)
                yield ended

        report = OutageSearch("mesh.toml", 2, Path(directory), recorded).run()
        assert all(isinstance(ended, Finished) for ended in outcomes)
        return results(outcomes), report.verdicts, list(report.findings.values())

    assert search(forks, "forked") == search(in_this_process, "separate")


def test_batches_share_one_warm_up_unless_a_run_has_another_mesh(forks, monkeypatch):
    monkeypatch.setattr(_forks, "_serve", serve_and_count)
    shared = runs_of(
        {},
        {"duration": 3, "event": [{"at": 1, "crash": "p0"}]},
        {"caller": [{"service": "db"}]},
        {"event": [{"at": 1, "crash": "all"}, {"at": 1.5, "leave": "p0"}]},
    )
    others = runs_of(
        {"seed": 2},
        {"event": [{"at": 1, "join": 1}]},
        {"caller": [{"service": "db", "host": "10.0.0.9"}]},
    )
    assert len({warm_up_key(run.scenario) for run in shared}) == 1
    outcomes = [*forks([*others, *shared[:2]]), *forks(shared[2:])]
    assert results(outcomes) == results(in_this_process([*shared, *others]))
    assert [ended.run for ended in outcomes if isinstance(ended, Failed)] == [shared[-1]]
    assert len(Path("warm-ups").read_text().split()) == 1 + len(others)


def test_a_fork_that_dies_fails_its_own_run_and_the_others_end_with_the_caller(forks):
    running = forks(runs_of({}, *({"duration": 8e4 + n} for n in range(3))))
    assert isinstance(next(running), Finished)
    [server] = active_children()
    eventually(lambda: len(children(server.pid)) == 2, 30)
    os.kill(children(server.pid)[0], signal.SIGKILL)
    assert "SIGKILL" in next(running).why
    eventually(lambda: len(children(server.pid)) == 2, 30)
    pids = children(server.pid)
    running.close()
    assert not any(Path(f"/proc/{pid}").exists() for pid in pids)


def test_a_server_that_misses_its_signal_ends_with_the_caller(forks, monkeypatch):
    monkeypatch.setattr(_forks, "_serve", serve_without_sigterm)
    running = forks(runs_of({}, {"duration": 8e4}))
    assert isinstance(next(running), Finished)
    [server] = active_children()
    pids = [server.pid, *children(server.pid)]
    caller = threading.Thread(target=running.close)
    caller.start()
    try:
        eventually(lambda: all(map(has_ended, pids)), 10)
    finally:
        if not has_ended(pids[0]):
            server.kill()
        caller.join()


@outside_ci
def test_the_runs_of_a_killed_server_are_not_lost(forks):
    runs = runs_of({}, {"duration": 300})
    running = forks(runs)
    first = next(running)
    [server] = active_children()
    server.kill()
    assert results([first, *running]) == results(in_this_process(runs))


@outside_ci
@pytest.mark.parametrize("obstacle", ["no fork", "thread", "wrong setting"])
def test_runs_that_cannot_be_forked_get_their_own_processes(obstacle, forks, monkeypatch, capfd):
    runs = runs_of({})
    if obstacle == "wrong setting":
        runs = [replace(runs[0], scenario=replace(runs[0].scenario, settings={"packet_limit": 1}))]
    elif obstacle == "thread":
        monkeypatch.setattr(_forks, "_serve", serve_with_a_thread)
    else:
        monkeypatch.setattr(_forks, "_serve", serve_and_count)
        monkeypatch.delattr(os, "fork")
    assert results(forks(runs)) == results(in_this_process(runs))
    assert not Path("warm-ups").exists()
    assert capfd.readouterr().err == ""


@outside_ci
@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGKILL])
def test_no_process_outlives_the_command(ending):
    Path("mesh.toml").write_text(ZONES.replace("peers = 3", "peers = 20"))
    command = [Path(sys.executable).with_name("gossamer"), "simulate", "find-outages", "mesh.toml"]
    command += ["--max-outage", "3600", "--workers", "2"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, process_group=0) as search:

        def forks_of_search():
            return [pid for child in children(search.pid) for pid in children(child)]

        try:
            eventually(lambda: len(forks_of_search()) == 2, 60)
            pids = children(search.pid) + forks_of_search()
            # A terminal sends Ctrl-C to the whole group.
            (os.killpg if ending == signal.SIGINT else os.kill)(search.pid, ending)
            _, errors = search.communicate(timeout=30)
            eventually(lambda: all(map(has_ended, pids)), 10)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(search.pid, signal.SIGKILL)
    assert "Traceback" not in errors
    assert ("The finished runs are kept" in errors) == (ending == signal.SIGINT)
