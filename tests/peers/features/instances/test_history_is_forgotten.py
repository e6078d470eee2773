"""A peer's memory and records follow the size of its fleet, not the fleet's history."""

import pytest
import trio
from campaigns.unattended import DAY, deep_size, slow_down, slow_protocol
from virtual.whole_peers import alive, ids, open_town, schedule_by_seed, status, until, vanish

pytestmark = pytest.mark.long

HOUR = 3600.0


@pytest.fixture(autouse=True)
def _slow_polling(monkeypatch):
    schedule_by_seed(monkeypatch, 1)
    slow_down(monkeypatch)
    for name in ("_loss_reports._HANDOVER", "_loss_mark._POLL"):
        monkeypatch.setattr(f"gossamer.peers.state.registry.losses.{name}", HOUR)


async def start(town, *numbers):
    peers = [await town.start(number, protocol=slow_protocol()) for number in numbers]
    await until(lambda: all(alive(peer) >= len(peers) for peer in peers), 60)
    return peers


async def lose(town, host, witness):
    """Let a host vanish; it is then listed as dead for a day."""
    await trio.sleep(2 * HOUR)  # all have heard it
    vanish(town.network, host)
    await until(lambda: status(witness, host.name) == "dead", 10 * HOUR, interval=600)


def records(peer):
    return sum(len(part.records) for part in peer._gossip.parts.values())


def let_leases_expire(peer, prefix, count, size):
    for number in range(count):
        name = f"{prefix}-{number}"
        peer.register("pods", id=name, port=1, ttl=30, metadata={"spec": name.ljust(size)})


async def test_memory_and_records_level_off_over_weeks_with_dead_hosts(autojump_clock):
    async with open_town() as town:
        watcher, worker = await start(town, 1, 2)
        memory, counts = [], []
        for day in range(14):
            (host,) = await start(town, 10 + day)
            await lose(town, host, worker)
            for number in range(20):
                name = f"job-{day}-{number}"
                worker.register("jobs", id=name, port=1)
                worker.report("jobs", name, "UP")
                worker.deregister("jobs", name)
                worker.kv.delete(f"locks/{name}")
            let_leases_expire(worker, f"pod-{day}", 20, 2000)
            await trio.sleep_until((day + 1) * DAY)
            memory.append(deep_size(watcher))
            counts.append(records(watcher))
    # Decisions count for two days. After that, only bounded logs still fill; one day's churn takes
    # about 100 kB.
    assert max(counts[7:]) <= max(counts[3:7])
    assert max(memory[7:]) < max(memory[3:7]) + 100_000


async def test_a_deregistration_beside_a_dead_host_is_published_for_a_while(autojump_clock):
    async with open_town() as town:
        watcher, worker, host = await start(town, 1, 2, 3)
        await lose(town, host, worker)
        await trio.sleep(2 * HOUR)
        before = records(watcher)
        for number in range(50):
            worker.register("jobs", id=f"job-{number}", port=1)
            worker.deregister("jobs", f"job-{number}")
        await trio.sleep(14 * 60)
        assert records(watcher) == before + 50
        await trio.sleep(3 * 60)
        assert records(watcher) == before


async def test_running_peers_remember_a_deregistration_whose_record_is_gone(autojump_clock):
    async with open_town() as town:
        watcher, worker, far = await start(town, 1, 2, 3)
        with town.network.cut(["10.0.0.1", "10.0.0.2"], ["10.0.0.3"]):
            far.register("jobs", id="job", address="10.0.9.1", port=1)
            await until(lambda: alive(worker) == 2, 10 * HOUR, interval=600)
            await trio.sleep(2 * HOUR)
            worker.register("jobs", id="job", address="10.0.9.1", port=1)
            worker.deregister("jobs", "job")
            await trio.sleep(HOUR)
            await worker.leave()
        await until(lambda: alive(watcher) == 2 and not ids(far, "jobs"), 10 * HOUR, interval=600)
        assert not ids(watcher, "jobs")


async def test_the_memory_of_a_single_burst_of_expired_leases_returns(autojump_clock):
    async with open_town() as town:
        watcher, worker = await start(town, 1, 2)
        let_leases_expire(worker, "pod", 100, 16_000)
        await trio.sleep(HOUR - 60)
        assert not ids(watcher, "pods")
        held = deep_size(watcher)
        await trio.sleep(300)
        assert held - deep_size(watcher) > 100 * 16_000
