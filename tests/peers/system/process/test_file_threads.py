"""Accesses to files in real threads; `test_outages.py` has whole peers."""

import threading

import pytest
import trio

from gossamer.peers.system.process import FileThreads, FileTimeout, _file_threads


async def test_after_a_probe_a_call_may_take_longer_than_that(tmp_path, monkeypatch):
    threads, never = FileThreads(), threading.Event()
    threads.probe([[tmp_path]])
    monkeypatch.setattr(_file_threads, "_PROBE_TIMEOUT", 0.0)
    assert threads.call(str(tmp_path), lambda: never.wait(0.15)) is False


async def test_a_file_has_one_access_at_a_time():
    threads, responds, calls = FileThreads(), threading.Event(), []
    for function in (responds.wait, lambda: calls.append("second")):
        with pytest.raises(FileTimeout):
            threads.call("file", function, timeout=0)
    responds.set()
    await threads.run("file", lambda: calls.append("third"))
    assert calls == ["third"]


async def test_on_a_virtual_clock_an_access_runs_in_place(autojump_clock):
    assert await FileThreads().run("file", threading.get_ident) == threading.get_ident()


def test_outside_the_loop_an_access_runs_in_place():
    assert FileThreads().call("file", threading.get_ident) == threading.get_ident()


async def test_a_process_that_may_start_no_thread_still_reads_its_files(monkeypatch):
    def refuse(*_):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(trio.lowlevel, "start_thread_soon", refuse)
    assert await FileThreads().run("file", lambda: "content") == "content"
