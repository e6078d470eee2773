"""A replica that has fallen behind catches up, while its owner goes on writing over a slow link."""

from itertools import count
from random import Random
from typing import NamedTuple

import pytest
from real.needed import outside_ci
from virtual.fair_link import FairLink

from gossamer.gossip import PartChanged
from gossamer.simulations import Mesh, host_address

TRIGGERS = ("cut", "join", "pause", "import")
# About the bytes that a write needs on the link besides its value, for each replica.
OVERHEAD = 1500


class Case(NamedTuple):
    trigger: str
    replicas: int
    state_bytes: int
    copy_seconds: float
    """How long the link needs to carry the state to all replicas behind it."""
    load: float
    """The share of the link that the writes need."""
    value_bytes: int
    busy_keys: int
    is_downlink: bool
    """Whether the slow link leads to one replica, and not from the owner."""


def draw_case(seed):
    rng = Random(seed)
    state_bytes = rng.choice([600_000, 2_000_000, 5_000_000])
    value_bytes = rng.choice([state_bytes // 1500, 20_000, 60_000])
    return Case(
        trigger=TRIGGERS[seed % len(TRIGGERS)],
        replicas=rng.randint(1, 4),
        state_bytes=state_bytes,
        copy_seconds=rng.uniform(5, 30),
        load=rng.choice([0.15, 1 / 3, 1 / 3]),
        value_bytes=value_bytes,
        busy_keys=rng.choice([1, state_bytes // value_bytes // 2]),
        is_downlink=rng.random() < 0.5,
    )


class Storm:
    """A mesh with one steady writer; it checks each replica against the owner at that version."""

    def __init__(self, case, seed):
        self.case, self.rng = case, Random(seed)
        self.mesh = Mesh(seed, trace=False, keep_history=False)
        self.owner, *_ = self.mesh.add_peers(1 + case.replicas, apart=0.05)
        self.mesh.run_until(self.mesh.complete, 10)
        self.mesh.watchers.append(self.check_replica)
        self.written_at, self.contents, self.numbers = [], {}, count()
        if case.trigger != "import":
            self.import_state()
        self.mesh.run_until(self.mesh.converged, 10)
        replicas = case.replicas + (case.trigger == "join")
        receivers = 1 if case.is_downlink else replicas
        rate = receivers * case.state_bytes / case.copy_seconds
        host, _ = host_address(replicas if case.is_downlink else 0)
        self.mesh.fabric.add(FairLink(host, rate, inbound=case.is_downlink))
        self.interval = receivers * (case.value_bytes + OVERHEAD) / (rate * case.load)

    def check_replica(self, _now, peer, event):
        if isinstance(event, PartChanged) and event.owner == self.owner.name:
            part = peer.gossip.parts[event.owner]
            content = hash(frozenset(part.records.items()))
            assert self.contents.setdefault(part.head, content) == content

    def write(self, key, size):
        self.owner.publish(key, self.rng.randbytes(size))
        self.written_at.append(self.mesh.now)

    def import_state(self):
        for number in range(self.case.state_bytes // 30_000):
            self.write(f"stored/{number}", 30_000)

    def delay(self, peer):
        part = peer.gossip.parts.get(self.owner.name)
        lacked = self.written_at[part.version if part else 0 :]
        return self.mesh.now - lacked[0] if lacked else 0

    def received(self):
        return sum(peer.gossip.statistics()["stream_bytes_received"] for peer in self.mesh)

    def run(self, seconds):
        """Go on writing; return the longest delay, and the bytes for each write and replica."""
        before, delay, writes = self.received(), 0, int(seconds / self.interval) + 1
        for _ in range(writes):
            self.write(f"busy/{next(self.numbers) % self.case.busy_keys}", self.case.value_bytes)
            self.mesh.run_for(self.interval)
            delay = max(delay, *map(self.delay, self.mesh))
        return delay, (self.received() - before) / writes / (len(self.mesh) - 1)

    def trigger(self, typical_seconds):
        owner, *others = self.mesh
        seconds = self.rng.uniform(0.5, 2) * typical_seconds
        match self.case.trigger:
            case "cut":
                self.mesh.cut([owner], others)
                self.run(seconds)
                self.mesh.heal()
            case "pause":
                others[-1].pause()
                self.run(seconds)
                others[-1].resume()
            case "join":
                self.mesh.add_peers(1)
            case "import":
                self.import_state()


@pytest.mark.long
@pytest.mark.parametrize(
    "seed", [*range(5), *(pytest.param(seed, marks=outside_ci) for seed in range(5, 120))]
)
def test_traffic_and_delay_return_to_what_they_were(seed):
    case = draw_case(seed)
    storm = Storm(case, seed)
    delay_before, bytes_before = storm.run(10)

    storm.trigger(case.copy_seconds)
    seconds = 10 + 3 * case.copy_seconds
    _, bytes_meanwhile = storm.run(seconds)
    repair_bytes = (bytes_meanwhile - bytes_before) * seconds / storm.interval
    assert repair_bytes <= 1.3 * storm.owner.gossip.parts[storm.owner.name].size, case

    delay, bytes_after = storm.run(15)
    assert delay <= delay_before + 1, case
    assert bytes_after <= 1.25 * bytes_before + OVERHEAD, case
    assert not [reason for peer in storm.mesh for reason in peer.gossip.reasons], case


@pytest.mark.long
def test_a_small_part_is_not_fetched_from_several_members_over_a_very_slow_link():
    case = Case(
        trigger="cut",
        replicas=4,
        state_bytes=30_000,
        copy_seconds=2,
        load=1 / 3,
        value_bytes=8000,
        busy_keys=2,
        is_downlink=True,
    )
    storm = Storm(case, seed=4)
    storm.run(10)
    storm.trigger(typical_seconds=10)
    storm.run(30)
    delay, bytes_after = storm.run(15)
    assert delay <= 1
    assert bytes_after <= case.value_bytes + OVERHEAD
