"""A queue that makes no progress ends liveness, and an instance that keeps failing does not."""

import pytest
import trio
from virtual.http_wire import serve_lab
from virtual.planted import PlantedError
from virtual.whole_peers import open_town, until

from gossamer.peers.runtime.peer import http_front
from gossamer.peers.state.registry.upkeep._reconcile import OwnRecordReconciler
from gossamer.peers.state.registry.view._part_reader import PartReader
from gossamer.peers.state.registry.view._record_reader import SLICE


def fail(*_):
    raise PlantedError


async def liveness(peer):
    async with serve_lab(http_front(peer).server(peer)) as lab:
        paths = "/health/live", "/actuator/health/liveness"
        return {(await lab.connect().get(path)).status for path in paths}


@pytest.mark.long
async def test_a_backlog_that_cannot_be_read_ends_liveness(autojump_clock, monkeypatch):
    async with open_town() as town:
        owner = await town.start(1)
        for number in range(SLICE + 1):
            owner.register("orders", id=str(number), port=80)
        with monkeypatch.context() as patch:
            patch.setattr(PartReader, "read_on", fail)
            peer = await town.start(2)
            await trio.sleep(50)
            assert await liveness(peer) == {200}
            await trio.sleep(15)
            assert await liveness(peer) == {503}
        await until(lambda: peer.condition().joined, 10)
        assert await liveness(peer) == {200}


async def test_an_instance_that_is_changed_again_by_its_failing_step_is_set_aside(
    autojump_clock, monkeypatch
):
    def touch(reconciler, subject, _now):
        reconciler._view.touched[subject] = None
        if subject[0] == "fails":
            raise PlantedError

    async with open_town() as town:
        peer = await town.start(1)
        monkeypatch.setattr(OwnRecordReconciler, "_reconcile_instance", touch)
        for service in ("fails", "never-settles"):
            peer.register(service, port=80)
        reasons = [item.reason.partition(":")[0] for item in peer.info().set_aside]
        assert reasons == ["PlantedError", "RuntimeError"]
        assert await liveness(peer) == {200}
