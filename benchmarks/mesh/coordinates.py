"""The error of estimated round trips in a simulated mesh, and the bytes that coordinates add.

    python -m benchmarks coordinates [--peers 1000] [--loss 0.05] [--seconds 300] [--no-zones]

Three data centers are 20, 70 and 80 ms apart, there and back, and each packet between them varies
by 2 %. Each host adds 0.1 to 0.5 ms, and each packet up to 0.1 ms more.
All peers begin without coordinates at the same moment, which is the hardest case.
Random peers estimate random pairs of other peers; the truth is the mean round trip of a pair.
All figures are virtual, so the load of the machine does not change them.
"""

import argparse
import gc
from random import Random
from statistics import median

from benchmarks.support.options import argument_parser
from benchmarks.support.report import quantile, say
from gossamer.simulations import Carrier, Loss, Mesh, Packet, Rule, host_address

ROUND_TRIPS = ((0.0, 0.020, 0.070), (0.020, 0.0, 0.080), (0.070, 0.080, 0.0))
JITTER = 0.000_1
PAIRS = 6000
# The bytes hardly grow in a larger mesh.
LARGE = 48
# Seconds over which idle bytes are counted.
IDLE = 32


class DataCenters(Rule):
    """The delays of the network."""

    def __init__(self, peers: int, seed: int) -> None:
        self.rng = Random(seed)
        self.hosts = {
            host_address(number)[0]: (number % 3, self.rng.uniform(0.000_1, 0.000_5))
            for number in range(peers)
        }

    def round_trip(self, one: str, other: str) -> tuple[float, float]:
        """Return the mean times between the data centers of two hosts, and within them."""
        (here, up), (there, down) = self.hosts[one], self.hosts[other]
        return ROUND_TRIPS[here][there], up + down + JITTER

    def judge(self, packet: Packet, fabric: Carrier) -> float:
        """Return the delay of a packet."""
        far, near = self.round_trip(packet.source[0], packet.destination[0])
        return (far + near + (0.02 * far + JITTER) * self.rng.uniform(-1, 1)) / 2


def settled(given: argparse.Namespace) -> tuple[Mesh, DataCenters]:
    """Return a mesh whose peers know one another."""
    network = DataCenters(given.peers, given.seed)
    mesh = Mesh(given.seed, latency=network, trace=False, keep_history=False)
    mesh.settle(given.peers, zone_of=None if given.no_zones else lambda number: f"dc{number % 3}")
    mesh.fabric.add(Loss(given.loss))
    gc.freeze()  # the collector would visit a million rows again and again
    return mesh, network


def errors(mesh: Mesh, network: DataCenters, rng: Random) -> str:
    """Return a row of the table."""
    peers = list(mesh)
    found: tuple[list[tuple[float, float]], ...] = ([], [])
    for _ in range(PAIRS):
        asked, one, other = rng.sample(peers, 3)
        estimate = asked.gossip.estimate(one.name, other.name)
        if estimate is not None:
            far, near = network.round_trip(one.address[0], other.address[0])
            error = abs(estimate - far - near)
            found[far > 0].append((1000 * error, 100 * error / (far + near)))
    row = f"{sum(map(len, found)) / PAIRS:7.1%}"
    for kind in found:
        ms, share = zip(*kind or [(0.0, 0.0)], strict=True)
        row += f"{median(ms):9.2f} ms {median(share):6.1f} % {quantile(list(ms), 0.9):7.2f} ms"
    return row


def idle_bytes(given: argparse.Namespace, *, is_new: bool, asks: bool = True) -> float:
    """Return the bytes that a peer sends in a second, without losses and headers of IP and UDP."""
    mesh = Mesh(given.seed, trace=False, keep_history=False)
    mesh.settle(LARGE)
    for peer in mesh:
        peer.gossip.inside.coordinates.is_new = is_new
        if not asks:
            peer.gossip.inside.coordinates.ask = lambda row: b""  # type: ignore[method-assign]
    mesh.run_for(IDLE)
    before = sum(peer.gossip.statistics()["bytes_sent"] for peer in mesh)
    mesh.run_for(IDLE)
    sent = sum(peer.gossip.statistics()["bytes_sent"] for peer in mesh) - before
    return sent / IDLE / len(mesh)


def main() -> None:
    """Print the errors over time, then the bytes."""
    parser = argument_parser(__doc__)
    parser.add_argument("--peers", type=int, default=1000)
    parser.add_argument("--loss", type=float, default=0.05)
    parser.add_argument("--seconds", type=int, default=300)
    parser.add_argument("--no-zones", action="store_true", help="peers do not know their zones")
    parser.add_argument("--seed", type=int, default=1)
    given = parser.parse_args()
    mesh, network = settled(given)
    for peer in mesh:
        peer.gossip.inside.coordinates.is_new = True
    say(f"{'':15}{'within a data center':>32}{'between data centers':>32}")
    say(f"{'seconds':8}{'pairs':>7}" + f"{'median':>21}{'90 %':>11}" * 2)
    began = mesh.now
    for at in [
        *(each for each in (10, 30, 60, 120, 180, 240, 300) if each < given.seconds),
        given.seconds,
    ]:
        mesh.run_for(began + at - mesh.now)
        say(f"{at:7} {errors(mesh, network, Random(at))}")
    plain = idle_bytes(given, is_new=False, asks=False)
    new, later = (idle_bytes(given, is_new=each) - plain for each in (True, False))
    say(f"an idle peer sends {plain:.0f} bytes a second without coordinates;")
    say(f"they add {new:.0f} while the peer is new, and {later:.0f} later")


if __name__ == "__main__":
    main()
