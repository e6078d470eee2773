"""A confirmation takes round trips and no timer, however writes follow each other."""

from random import Random

import pytest

from gossamer.simulations import ConstantLatency, Loss, Mesh

# In seconds.
LATENCY = 0.0005
STEP = 0.0005


def _time_to_confirm(mesh, writer, callers=1):
    write_acks = [writer.gossip.confirm(2, mesh.now) for _ in range(callers)]
    writer.drain()
    return mesh.run_until(lambda: all(each.complete for each in write_acks), 1, STEP)


@pytest.mark.parametrize("peers", [3, pytest.param(12, marks=pytest.mark.long)])
@pytest.mark.parametrize("seed", range(3))
def test_a_lone_caller_waits_for_one_round_trip(seed, peers):
    mesh, rng = Mesh(seed, latency=ConstantLatency(LATENCY)), Random(seed)
    writer, *_ = mesh.settle(peers)
    for _ in range(40):
        for key in range(rng.randint(1, 3)):
            writer.publish(f"k{key}", rng.randbytes(70))
        assert _time_to_confirm(mesh, writer) <= 2 * (LATENCY + STEP)
        mesh.run_for(rng.choice([0, 0, 0.002, 0.02]))


@pytest.mark.parametrize(("count", "size"), [(1, 2000), (100, 10)])
def test_a_change_that_must_be_fetched_waits_for_no_repeated_request(count, size):
    mesh, rng = Mesh(1, latency=ConstantLatency(LATENCY)), Random(1)
    writer, *_ = mesh.settle(5)
    for _ in range(5):
        records = {f"k{key}": rng.randbytes(size) for key in range(count)}
        writer.gossip.publish_all(records, mesh.now)
        assert _time_to_confirm(mesh, writer) <= 10 * LATENCY


def test_a_caller_that_gave_up_does_not_delay_the_next():
    mesh = Mesh(1, latency=ConstantLatency(LATENCY))
    writer, *_ = mesh.settle(3)
    writer.publish("k", b"first")
    writer.gossip.confirm(5, mesh.now).cancelled = True
    writer.publish("k", b"second")
    assert _time_to_confirm(mesh, writer) <= 2 * (LATENCY + STEP)


@pytest.mark.long
@pytest.mark.parametrize("writers", [4, 16])
@pytest.mark.parametrize("disk_time", [0, 0.006], ids=["in memory", "durable"])
def test_concurrent_writers_stay_within_the_rate_limit_of_members(writers, disk_time):
    mesh = Mesh(1, latency=ConstantLatency(LATENCY))
    writer, *_ = mesh.settle(3)
    until = mesh.now + 1.5
    while mesh.now < until:
        for key in range(writers):
            writer.publish(f"k{key}", str(mesh.now).encode())
        mesh.run_for(disk_time)
        assert _time_to_confirm(mesh, writer, writers) < 0.01
    assert not any(peer.gossip.statistics().get("refused_rate") for peer in mesh)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(5))
def test_each_holder_has_the_version_whichever_callers_give_up(seed):
    mesh, rng = Mesh(seed), Random(seed)
    writer, *_ = mesh.settle(8)
    mesh.fabric.add(Loss(0.2))
    write_acks = []
    for _ in range(100):
        if not write_acks or rng.random() < 0.7:
            writer.publish("k", rng.randbytes(rng.choice([8, 500])))
        write_acks.append(writer.gossip.confirm(rng.randint(1, 2), mesh.now))
        writer.drain()
        if rng.random() < 0.3:
            rng.choice(write_acks[-3:]).cancelled = True
        mesh.run_for(rng.choice([0, 0, 0.001, 0.02]))
        for write_ack in (each for each in write_acks if not each.cancelled):
            versions = [mesh[name].gossip.parts[writer.name].version for name in write_ack.holders]
            assert len(versions) <= write_ack.wanted
            assert all(version >= write_ack.version for version in versions)
    mesh.run_until(lambda: all(each.complete or each.cancelled for each in write_acks), 10)


@pytest.mark.long
def test_writers_at_all_peers_stay_within_the_rate_limit_of_members():
    mesh = Mesh(1, latency=ConstantLatency(LATENCY))
    peers, until = mesh.settle(3), mesh.now + 2
    write_acks = {(peer.name, wanted): None for peer in peers for wanted in (1, 2)}
    while mesh.now < until:
        for (name, wanted), write_ack in write_acks.items():
            if write_ack is None or write_ack.complete:
                mesh[name].publish(f"k{wanted}", str(mesh.now).encode())
                write_acks[name, wanted] = mesh[name].gossip.confirm(wanted, mesh.now)
                mesh[name].drain()
        mesh.run_for(STEP)
    assert not any(peer.gossip.statistics().get("refused_rate") for peer in mesh)
