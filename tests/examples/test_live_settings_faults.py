"""The classes of the guide to settings, in faults and races that need a test mesh."""

import sys
from io import StringIO
from types import ModuleType

import pytest
import trio
from manual import manual_page, named_files
from real.processes import eventually

from gossamer import Unavailable
from gossamer.testing import memory_mesh

pytestmark = [pytest.mark.extras, pytest.mark.long]

KEY = "store/settings"


@pytest.fixture
def guide(monkeypatch):
    """Return one module with all classes of the page."""
    module = ModuleType("schema")
    monkeypatch.setitem(sys.modules, "schema", module)
    files = named_files(manual_page("live-settings.md"))
    for name in "schema.py", "live_settings.py", "worker_cache.py":
        exec(files[name], vars(module))
    return module


async def test_a_stalled_or_cut_off_worker_keeps_its_settings(guide, autojump_clock):
    async with memory_mesh(3, seed=1) as mesh:
        writer, worker, _ = mesh.peers
        settings = guide.LiveSettings(worker, KEY)
        writer.kv.put(KEY, '{"page_size": 1}')
        await mesh.agreed()

        with mesh.pause(1):
            await trio.sleep(30)
            assert settings.get().page_size == 1
        await mesh.agreed()

        mesh.cut([1])
        writer.kv.put(KEY, '{"page_size": 2}')
        await trio.sleep(60)
        assert worker.kv.degraded
        assert settings.get().page_size == 1

        mesh.heal()
        await mesh.agreed()
        assert settings.get().page_size == 2


@pytest.mark.parametrize("bad_value", ['{"page_size": 0}', "", b"\xff"])
async def test_idle_and_new_workers_agree_on_the_latest_valid_value(
    bad_value, guide, autojump_clock, caplog
):
    async with memory_mesh(1) as mesh:
        [peer] = mesh.peers
        idle = guide.LiveSettings(peer, KEY)
        peer.kv.put(KEY, '{"page_size": 1}')
        assert idle.get().page_size == 1

        peer.kv.put(KEY, '{"page_size": 2}')
        peer.kv.delete(KEY)
        peer.kv.put(KEY, bad_value)
        new = guide.LiveSettings(await mesh.start(), KEY)
        await mesh.agreed()
        assert [worker.get().page_size for worker in (idle, new, idle, new)] == [2] * 4
        assert caplog.text.count("ignoring the new value") == 2


@pytest.mark.parametrize("writes", [[None], ["bad"] * 10], ids=["deleted", "history full"])
async def test_without_a_valid_value_only_running_workers_go_on(writes, guide, autojump_clock):
    async with memory_mesh(1) as mesh:
        [peer] = mesh.peers
        running = guide.LiveSettings(peer, KEY)
        peer.kv.put(KEY, '{"page_size": 1}')
        before = running.get()
        for value in writes:
            peer.kv.put_all({KEY: value})
        assert running.get() == before
        with pytest.raises(Unavailable):
            guide.LiveSettings(peer, KEY).get()


@pytest.mark.parametrize("publications", [1, 10])
async def test_a_rollback_of_the_code_reverts_no_setting(publications, guide, autojump_clock):
    async with memory_mesh(1) as mesh:
        [peer] = mesh.peers
        peer.kv.put(KEY, '{"new_checkout": true}')
        for _ in range(publications):
            peer.kv.put(KEY, '{"new_checkout": false, "banner": "of a newer release"}')
        assert guide.LiveSettings(peer, KEY).get().new_checkout is False


def test_the_check_before_publishing_refuses_a_misspelled_name(monkeypatch):
    monkeypatch.setattr(sys, "stdin", StringIO('{"new_chekout": true}'))
    schema = named_files(manual_page("live-settings.md"))["schema.py"]
    with pytest.raises(ValueError, match="new_chekout"):
        exec(schema, {"__name__": "__main__"})


def test_a_value_that_is_invalidated_while_it_loads_is_not_cached(guide):
    with memory_mesh(1) as mesh:
        [peer] = mesh.peers
        cache = guide.WorkerCache(peer, "changed")
        cache.get("milk", lambda: "before the start")
        cache.start()
        eventually(lambda: cache.get("milk", lambda: "cached") == "cached", 30)

        def load_slowly():
            peer.broadcast("changed", "tea")
            eventually(lambda: "tea" not in cache._slots, 30)
            return "stale"

        assert cache.get("tea", load_slowly) == "stale"
        assert cache.get("tea", lambda: "fresh") == "fresh"
        assert cache.get("milk", lambda: "loaded again") == "cached"
