"""Many small parts that change together are handled over several turns."""

from itertools import pairwise

from virtual.cores import EPOCH, NOW, Bench, about

from gossamer.gossip import Status
from gossamer.peers.state.records import Record, encode_instance, instance_record_key
from gossamer.peers.state.registry import Registry
from gossamer.peers.state.registry.view._record_reader import SHOWN_SLICE, SLICE, TURN

OWNERS, EACH = [f"m{number}" for number in range(20)], 40


def records(owner: str, count: int) -> dict[str, bytes]:
    record = Record(
        stamp=EPOCH << 16, status="UP", address="10.0.0.1", port=80, tags=(), metadata=(),
        weight=1, zone="a", ttl_ms=None, registered_ms=EPOCH, updated_ms=EPOCH, override=None,
        override_stamp=0,
    )  # fmt: skip
    values = {
        subject: encode_instance(subject, record)
        for subject in (("orders", f"{owner}-{number}") for number in range(count))
    }
    return {instance_record_key(subject, value): value for subject, value in values.items()}


class Reader:
    """A core with a registry, whose turns the test takes."""

    def __init__(self) -> None:
        self.bench = Bench()
        self.registry = Registry(self.bench.core, wall=lambda: EPOCH / 1000)

    def receive(self, owner: str, count: int) -> None:
        self.say(owner, Status.ALIVE)
        self.bench.inside.replicas.merge_snapshot(owner, EPOCH, 1, records(owner, count), NOW)

    def say(self, owner: str, status: Status) -> None:
        update = about(owner, status)
        self.bench.inside.membership.merge(update, update.encode(), owner, "met", NOW)

    def turns(self) -> list[int]:
        """Return by how many the instances in lookups change in each turn, until none is due."""
        counts = [len(self.registry.lookup("orders"))]
        self.registry.handle_all(self.bench.core.take_output(NOW).events, NOW)
        counts.append(len(self.registry.lookup("orders")))
        while self.registry.deadline <= NOW:
            self.registry.tick(NOW)
            counts.append(len(self.registry.lookup("orders")))
        return [after - before for before, after in pairwise(counts)]


def test_many_small_parts_come_and_go_over_several_turns() -> None:
    reader = Reader()
    for owner in OWNERS:
        reader.receive(owner, EACH)
    came = reader.turns()
    for owner in OWNERS:
        reader.say(owner, Status.LEFT)
    went = reader.turns()

    assert sum(came) == -sum(went) == len(OWNERS) * EACH
    assert max(map(abs, came + went)) < TURN + SLICE
    # Not one turn for each part, since a turn has costs of its own.
    assert len(came) < len(OWNERS) / 2


def test_a_peer_that_is_not_ready_shows_a_large_part_in_steps() -> None:
    reader = Reader()
    reader.bench.core.join([("10.9.9.9", 7940)], NOW)
    reader.receive("large", 3 * SHOWN_SLICE)

    assert [each for each in reader.turns() if each] == 3 * [SHOWN_SLICE]
    assert not reader.registry.readiness.is_ready
