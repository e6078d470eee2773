"""A confirmation takes the batching window and a round trip, however writes follow each other."""

from random import Random

import pytest

from gossamer.simulations import ConstantLatency, Mesh

# In seconds.
LATENCY = 0.0005
STEP = 0.0005


def _time_to_confirm(mesh, writer):
    write_ack = writer.gossip.confirm(2, mesh.now)
    writer.drain()
    return mesh.run_until(lambda: write_ack.complete, 1, STEP)


@pytest.mark.parametrize("seed", range(3))
def test_no_write_among_three_peers_waits_for_a_repeated_request(seed):
    mesh, rng = Mesh(seed, latency=ConstantLatency(LATENCY)), Random(seed)
    writer, *_ = mesh.settle(3)
    for _ in range(40):
        for key in range(rng.randint(1, 3)):
            writer.publish(f"k{key}", rng.randbytes(70))
        assert _time_to_confirm(mesh, writer) <= writer.config.gather + 2 * (LATENCY + STEP)
        mesh.run_for(rng.choice([0, 0, 0.002, 0.02]))
