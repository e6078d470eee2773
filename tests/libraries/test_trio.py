"""Code that runs on any event loop detects trio without importing it."""

import sys
from types import ModuleType

from gossamer.peers.inputs.trio_tasks import in_trio_task


def test_no_task_runs_while_another_thread_imports_trio(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "trio", ModuleType("trio"))
        assert not in_trio_task()
