"""A disk has the lasting changes of other peers within seconds, and writes the rest rarely."""

import pytest
import trio
from virtual.whole_peers import alive, all_see, ids, open_town, schedule_by_seed, until

from gossamer.peers.model import DRAIN_KEYS, Drain
from gossamer.peers.runtime.storage._database import RegistryFile

pytestmark = pytest.mark.long

# In seconds: the interval of the writes, and a moment for the change to arrive.
WITHIN = 2.1


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch):
    schedule_by_seed(monkeypatch, 1)


@pytest.fixture
def batches(monkeypatch):
    """The batches that any peer writes to its file."""
    written, write = [], RegistryFile.write

    def record(file, batch):
        written.append(batch)
        write(file, batch)

    monkeypatch.setattr(RegistryFile, "write", record)
    return written


async def _seed_and_others(town, data_dir, count=1):
    peers = [await town.start(1, data_dir=data_dir)]
    peers += [await town.start(2 + number) for number in range(count)]
    await until(lambda: all(alive(peer) == len(peers) for peer in peers), 10)
    return peers


async def _outage(town, peers, data_dir):
    """Kill all peers soon after their changes; return the restarted seed."""
    await trio.sleep(WITHIN)
    # Even an aborted peer writes the rest, which a killed one cannot.
    files = {path: path.read_bytes() for path in data_dir.glob("registry.db*")}
    for peer in peers:
        peer.abort()
    await peers[0].left()
    for path, content in files.items():
        path.write_bytes(content)
    return await town.start(1, data_dir=data_dir)


@pytest.mark.parametrize("per_member", [0.01, 25], ids=["small mesh", "as among 5,000"])
async def test_an_outage_undoes_no_lasting_change(
    autojump_clock, tmp_path, monkeypatch, per_member
):
    monkeypatch.setattr("gossamer.peers.state.disk._schedule._INTERVAL_PER_MEMBER", per_member)
    async with open_town() as town:
        _, writer = peers = await _seed_and_others(town, tmp_path)
        for number in range(300):
            writer.kv.put(f"old/{number}", "1")
        writer.register("db", id="retired", address="10.0.9.1", port=1, permanent=True)
        await trio.sleep(105)

        writer.kv.put("new", "1")
        writer.kv.delete("old/7")
        writer.register("db", id="new", address="10.0.9.2", port=1, permanent=True)
        writer.register("db", id="drained", address="10.0.9.3", port=1, permanent=True)
        writer.deregister("db", "retired")
        writer.kv.put(f"{DRAIN_KEYS}host/10.0.9.3", Drain.encode("reboot"))
        seed = await _outage(town, peers, tmp_path)

        await trio.sleep(70)
        assert seed.kv.get("new").text == "1"
        assert (seed.kv.get("old/7"), len(seed.kv.keys("old/"))) == (None, 299)
        assert ids(seed, "db") == ["new"]
        assert seed.find("db", "drained").status == "OUT_OF_SERVICE"


@pytest.mark.parametrize("delay", [0, 20])
@pytest.mark.parametrize("decision", ["override", "deregistration"])
async def test_a_decision_stays_on_disk_when_its_owner_has_applied_it(
    autojump_clock, tmp_path, decision, delay
):
    async with open_town() as town:
        _, owner, operator = peers = await _seed_and_others(town, tmp_path, 2)
        for name in "ab":
            owner.register("orders", id=name, port=1)
        await trio.sleep(65)
        assert all_see(peers, "orders", "a", "b")
        if decision == "override":
            operator.set_status("orders", "a", "OUT_OF_SERVICE")
        else:
            operator.deregister("orders", "a")
        await trio.sleep(delay)
        seed = await _outage(town, peers, tmp_path)
        assert ids(seed, "orders") == ["b"]


async def test_a_lasting_change_is_synced_once(autojump_clock, tmp_path, batches):
    async with open_town() as town:
        for peer in await _seed_and_others(town, tmp_path):
            await trio.sleep(5)
            batches.clear()
            peer.kv.put(peer.name, "1")
            await trio.sleep(WITHIN)
            assert peer.name in {change.owner for batch in batches for change in batch.changes}
            assert batches[-1].synced
            await trio.sleep(20)
            assert sum(batch.synced for batch in batches) == 1


async def test_ordinary_instances_are_written_once_a_minute_and_never_synced(
    autojump_clock, tmp_path, batches
):
    async with open_town() as town:
        _, busy = await _seed_and_others(town, tmp_path)
        await trio.sleep(5)
        batches.clear()
        for number in range(300):
            busy.register("orders", id=f"i{number}", port=1)
            await trio.sleep(0.2)
            busy.deregister("orders", f"i{number}")
            await trio.sleep(0.2)
        assert not any(batch.synced for batch in batches)
        assert sum(change.owner == "p2" for batch in batches for change in batch.changes) == 2
