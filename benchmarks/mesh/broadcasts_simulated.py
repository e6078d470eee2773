"""Broadcasts in a simulated mesh with loss: is any missed or repeated, and how long do they take?

    python -m benchmarks broadcasts_simulated [--peers 1000] [--broadcasts 1000] [--loss 0.05]

Each peer runs the real protocol and the real sender and receiver; times are virtual.
To take minutes, it leaves out the registry, the list for readers and the cost of CPU time,
and a sender sends `--together` broadcasts at once, which share datagrams. `--together 1` does not.
It exits with 1 if a peer did not get each broadcast exactly once, in its sender's order.
"""

import sys
from array import array
from collections import Counter
from collections.abc import Sequence
from random import Random

from benchmarks.support.options import argument_parser
from gossamer.gossip import Event, Observer, PartChanged
from gossamer.peers import Broadcast
from gossamer.peers.state.broadcasts import Broadcasts
from gossamer.simulations import Loss, Mesh, SimulatedPeer, UniformLatency

_SENDERS = 20
# In seconds: between two senders' turns, and how long the last peer may take.
_APART, _PATIENCE = 0.05, 60.0


def run(peers: int, broadcasts: int, loss: float, together: int, seed: int) -> dict[str, float]:
    """Return the counts, and the times in milliseconds."""
    mesh = Mesh(seed, latency=UniformLatency(0.0002, 0.001), trace=False, keep_history=False)
    sent_at: list[float] = []
    last_at = [0.0] * broadcasts
    delays = array("d")
    faults = Counter[str]()

    def attend(peer: SimulatedPeer) -> Broadcasts:
        family = Broadcasts(peer.gossip, began=peer.now, joined=lambda: peer.gossip.joined)
        seen, latest = bytearray(broadcasts), dict[str, int]()

        def pass_on(events: Sequence[Event], now: float) -> None:
            for event in events:
                if type(event) is PartChanged:
                    for key, value in event.changes:
                        if key:
                            family.apply(event.owner, key, value, now)

        def count(broadcast: Broadcast, now: float) -> None:
            if broadcast.missed:
                faults["notices"] += 1
                return
            number = int(broadcast.payload)
            faults["twice"] += seen[number]
            faults["out of order"] += number < latest.get(broadcast.sender, 0)
            seen[number], latest[broadcast.sender] = 1, number
            delays.append(now - sent_at[number])
            last_at[number] = delays[-1]

        family.inbox.add = count  # type: ignore[method-assign]
        peer.followers += [Observer(pass_on), family]
        return family

    families = {peer: attend(peer) for peer in mesh.settle(peers)}
    mesh.fabric.add(Loss(loss))
    mesh.run_for(1)
    rng = Random(seed)
    senders = rng.sample(list(families), min(_SENDERS, peers))
    while len(sent_at) < broadcasts:
        sender = rng.choice(senders)
        for number in range(len(sent_at), min(len(sent_at) + together, broadcasts)):
            sent_at.append(sender.now)
            families[sender].send("flush", f"{number:020}", sender.now)
        sender.drain()
        mesh.run_for(_APART)
    end = mesh.now + _PATIENCE
    while len(delays) < peers * broadcasts and mesh.now < end:
        mesh.run_for(0.1)
    mesh.run_for(2)  # for repeats
    each, to_all = sorted(delays), sorted(last_at)
    return {
        "delivered": len(each),
        "missed": peers * broadcasts - len(each) + faults["twice"],
        **{name: faults[name] for name in ("twice", "out of order", "notices")},
        "ms until a peer has one, median": 1000 * each[len(each) // 2],
        "ms until a peer has one, 99 %": 1000 * each[len(each) * 99 // 100],
        "ms until all have one, median": 1000 * to_all[len(to_all) // 2],
        "ms until all have one, longest": 1000 * to_all[-1],
    }


def main() -> int:
    """Print the figures."""
    parser = argument_parser(__doc__)
    parser.add_argument("--peers", type=int, default=1000)
    parser.add_argument("--broadcasts", type=int, default=1000)
    parser.add_argument("--loss", type=float, default=0.05)
    parser.add_argument("--together", type=int, default=10)
    parser.add_argument("--seed", type=int, default=1)
    found = run(**vars(parser.parse_args()))
    for name, value in found.items():
        sys.stdout.write(f"{name:34}{value:12,.0f}\n")
    return int(any(found[name] for name in ("missed", "twice", "out of order", "notices")))


if __name__ == "__main__":
    sys.exit(main())
