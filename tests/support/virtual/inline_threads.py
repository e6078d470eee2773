"""Runs the work of trio's threads in the calling task: a virtual clock would not wait for them."""

import pytest
import trio


@pytest.fixture
def inline_threads(monkeypatch, autojump_clock):
    async def run_sync(function, *arguments, **_options):
        await trio.lowlevel.checkpoint()
        return function(*arguments)

    monkeypatch.setattr(trio.to_thread, "run_sync", run_sync)
    monkeypatch.setattr(trio.from_thread, "run_sync", lambda function, *values: function(*values))
