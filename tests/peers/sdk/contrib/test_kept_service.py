"""The keeper's verdicts on a service, in any order of its workers' events."""

import socket
from dataclasses import replace
from itertools import permutations
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from gossamer.peers.model.failing import NO_WORKER
from gossamer.peers.sdk.contrib import kept_service
from gossamer.peers.sdk.contrib.desired_state import Decisions, Phase, Removal, Spec
from gossamer.peers.sdk.contrib.keeper_protocol import send
from gossamer.peers.sdk.contrib.kept_service import KeptService, Worker
from gossamer.peers.sdk.contrib.rolling_reload import RollingReload


@pytest.mark.parametrize("loads", ["before its hello", "later", "never"])
@pytest.mark.parametrize("judgements_while_alive", [0, 1, 3])
def test_a_loaded_server_without_a_worker_is_marked(loads, judgements_while_alive, monkeypatch):
    """However briefly the worker lived. A server that is still loading is not `UP` anyway."""
    reconciler = Mock(instance=None, decisions=Decisions(), peer=None)
    monkeypatch.setattr(kept_service, "Reconciler", Mock(return_value=reconciler))
    hello = Mock(is_loaded=loads == "before its hello", has_check=False, mark_failing=True)
    link, workers_link = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with link, workers_link:
        worker = Worker(link, hello)
        service = KeptService(worker)
        for number in range(judgements_while_alive):
            service.judge(0.1 * number)
        if loads == "later":
            send(workers_link, "loaded")
        send(workers_link, "end")
        service.serve(worker)

    for now in (1.0, 2.0):
        service.judge(now)
    reconciler.set_mark.assert_called_with(None if loads == "never" else NO_WORKER)


def test_a_keeper_that_may_not_mark_sets_no_mark(monkeypatch):
    monkeypatch.setattr(kept_service, "Reconciler", Mock())
    service = KeptService(Worker(Mock(), Mock(is_loaded=True, has_check=False)))
    service.workers = ()
    for now, may_mark, mark in ((0, True, None), (2, True, NO_WORKER), (3, False, None)):
        service.judge(now, may_mark=may_mark)
        service.reconciler.set_mark.assert_called_with(mark)


def attaching_server(monkeypatch, count):
    """Return a service whose workers have neither loaded nor attached, and its phase function."""
    monkeypatch.setattr(kept_service, "Reconciler", Mock())
    hello = Mock(is_loaded=False, awaits_peer=True, has_check=False)
    hello.spec, hello.process.started = Spec("shop", {}), 0
    first, *others = (Worker(Mock(), hello) for _ in range(count))
    service = KeptService(first)
    for worker in others:
        service.add(worker)
    return service, service._phase


def test_a_server_is_ready_when_one_worker_has_loaded_and_all_have_attached(monkeypatch):
    events = [(number, kind) for number in (0, 1) for kind in ("loaded", "attached")]
    for order in permutations(events):
        service, phase = attaching_server(monkeypatch, 2)
        kinds = []
        for number, kind in order:
            service._handle(service.workers[number], kind, None)
            kinds.append(kind)
            is_ready = "loaded" in kinds and kinds.count("attached") == 2
            assert (phase() is Phase.LOADED) == is_ready, order
        service.add(Worker(Mock(), service.hello))
        assert phase() is Phase.LOADED, "a replaced worker does not start the server again"


def test_a_server_offers_no_records_to_its_predecessor_before_it_has_loaded(monkeypatch):
    service, _ = attaching_server(monkeypatch, 1)
    service.reconciler.decisions = Decisions()
    assert service.records() is None
    service._handle(service.workers[0], "loaded", None)
    assert len(service.records()) == 1


def test_a_further_worker_of_uvicorn_is_no_reload(monkeypatch):
    service, _ = attaching_server(monkeypatch, 2)
    master = service.hello.master
    master.generation, master.workers, master.reloads = None, 2, False
    service.add(Worker(Mock(), service.hello))
    assert service.reconciler.update.call_args.kwargs["is_reload"] is False


def test_a_worker_that_never_attaches_delays_its_server_for_a_limited_time(monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr(kept_service, "time", clock)
    service, phase = attaching_server(monkeypatch, 1)
    service._handle(service.workers[0], "loaded", None)
    # The keeper reaches its own peer after an hour.
    for now, expected in ((3600, Phase.LOADING), (3609, Phase.LOADING), (3611, Phase.LOADED)):
        clock.monotonic = lambda now=now: now
        assert phase() is expected


@pytest.mark.parametrize(
    ("events", "is_reload"),
    [
        pytest.param("+b +c stop-a", True, id="SIGHUP"),
        pytest.param("+b +c 60 +d stop-a", True, id="SIGTTIN, SIGHUP"),
        pytest.param("+b stop-b 60 +c stop-a", True, id="SIGTTOU, SIGHUP"),
        pytest.param("+b kill-a +c +d stop-b", True, id="recycled, SIGHUP"),
        pytest.param("+b stop-a", False, id="SIGTERM after the start"),
        pytest.param("+b +c stop-c", False, id="SIGTTIN, SIGTTOU"),
        pytest.param("+b +c kill-a +d stop-c", False, id="SIGTTIN, recycled, SIGTTOU"),
        pytest.param("+b +c 60 stop-a +d", False, id="SIGTTIN, SIGTERM"),
        pytest.param("+b +c signal-c stop-a", False, id="SIGTTIN, the server stops"),
    ],
)
def test_only_an_exit_just_after_a_further_worker_shows_a_reload_of_uvicorn(events, is_reload):
    """The server has two workers, of which `a` has come."""
    rolling, now, reloads = RollingReload(missing=1), 0, []
    workers = {"a": SimpleNamespace(loaded_at=0, signalled_at=None)}
    for event in events.split():
        if event.isdecimal():
            now += int(event)
        elif event.startswith("+"):
            workers[event[1]] = SimpleNamespace(loaded_at=now, signalled_at=None)
            rolling.note_arrival(workers[event[1]], Decisions())
        else:
            kind, name = event.split("-")
            workers[name].signalled_at = None if kind == "kill" else now
            if kind != "signal":
                reloads.append(rolling.note_exit(workers[name]))
    assert any(reloads) == is_reload


def test_a_reload_that_shows_late_keeps_what_the_new_worker_has_decided():
    before = Decisions(("DOWN", None), {"weight": 5}, Removal.DEREGISTERED, ("disk", None))
    assert before.after_reload_since(before) == before.after_reload()
    repeated = replace(before, changes={"weight": 5})
    assert repeated.after_reload_since(before) == Decisions(
        changes={"weight": 5}, maintenance=("disk", None)
    )
