"""Instances of services that nobody has looked up stay bytes, and no answer shows that."""

import random
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Barrier
from typing import Any
from unittest.mock import patch

import pytest
from virtual.instant_mesh import InstantMesh, InstantPeer
from virtual.planted import PlantedError, collecting

from gossamer.peers.model import GossamerError, Instance, Lookup, NotFound, Registration
from gossamer.peers.state.registry import Contested, InstanceChange, unpacked
from gossamer.peers.state.registry.entries._overrides import show
from gossamer.peers.state.registry.lookups._packed import PackedRecords
from gossamer.peers.state.registry.view._record_reader import SLICE

_REGISTRY = "gossamer.peers.state.registry"


def _register(peer: InstantPeer, service: str, count: int, **values: Any) -> None:
    for number in range(count):
        wanted = Registration(service=service, id=f"{peer.name}{number}", port=80, **values)
        peer.registry.register(wanted, peer.mesh.now)
    peer.mesh.spread()


def _packed(peer: InstantPeer) -> int:
    return len(peer.registry._view._packed)


@pytest.fixture
def pair() -> InstantMesh:
    """Return two peers; `a` has three instances of `orders`."""
    mesh = InstantMesh("a", "b")
    _register(mesh["a"], "orders", 3)
    return mesh


def test_lists_and_counts_make_no_objects(pair: InstantMesh) -> None:
    with patch(f"{_REGISTRY}.lookups._packed.show", side_effect=AssertionError) as shown:
        _register(pair["a"], "billing", 2, status="DOWN")
        registry = pair["b"].registry
        found = [
            (each.name, each.instances, each.up, each.statuses) for each in registry.services()
        ]
        assert found == [("billing", 2, 0, {"DOWN": 2}), ("orders", 3, 3, {"UP": 3})]
        assert registry.instances_of("a") == registry.statistics()["instances"] == 5
        assert registry.subscribe("orders").index > 0
    assert not shown.called


def test_the_error_for_a_new_id_makes_no_objects(pair: InstantMesh) -> None:
    """Each new registration over HTTP raises and drops that error."""
    with patch(f"{_REGISTRY}.lookups._packed.show") as shown, pytest.raises(NotFound, match="a0"):
        pair["b"].registry.get("orders", "new")
    assert not shown.called


def test_a_lookup_unpacks_only_its_service(pair: InstantMesh) -> None:
    _register(pair["a"], "billing", 2)
    assert pair["b"].ids() == ["a0", "a1", "a2"]
    assert [each.is_packed for each in pair["b"].registry.snapshots.values()] == [False, True]


def test_later_instances_of_a_used_service_are_not_packed(pair: InstantMesh) -> None:
    first = pair["b"].registry.lookup("orders")
    pair["a"].register("later")
    assert _packed(pair["b"]) == 3
    assert not pair["b"].registry.snapshots["orders"].is_packed
    assert pair["b"].registry.lookup("orders")[0] is first[0]


def test_a_peek_leaves_a_service_packed(pair: InstantMesh) -> None:
    registry = pair["b"].registry
    assert [each.id for each in registry.peek("orders", lambda each: each.id > "a0")] == [
        "a1",
        "a2",
    ]
    assert registry.snapshots["orders"].is_packed
    assert tuple(registry.peek("orders")) == registry.lookup("orders")[:]


def test_a_snapshot_that_is_read_late_shows_its_own_moment(pair: InstantMesh) -> None:
    snapshot, expected = pair["b"].registry.snapshots["orders"], pair["a"].registry.lookup("orders")
    pair["a"].registry.deregister("orders", "a1", pair.now)
    pair["a"].register("a2", port=81)
    assert snapshot.up[:] == expected[:]
    assert snapshot.up.index == snapshot.index < pair["b"].registry.lookup("orders").index


def test_threads_that_look_up_first_together_get_the_same_answer(pair: InstantMesh) -> None:
    registry, both = pair["b"].registry, Barrier(2, timeout=30)

    def meet(*values: Any) -> Instance:
        if values[0][1] == "a0" and len(met) < 2:
            met.append(None)
            both.wait()
        return show(*values)

    met: list[None] = []
    with patch(f"{_REGISTRY}.lookups._packed.show", meet), ThreadPoolExecutor(2) as threads:
        one, other = threads.map(registry.lookup, ["orders"] * 2)
    assert one is other is registry.lookup("orders")
    assert len(one) == 3


def test_instances_are_packed_again_when_their_owner_is_back() -> None:
    mesh = InstantMesh("a", "b", "c")
    _register(mesh["a"], "orders", 3, ttl=600)
    mesh.cut("a", "bc")
    mesh.run(20)
    assert _packed(mesh["b"]) == 0
    mesh.cuts.clear()
    mesh.run(40)
    assert _packed(mesh["b"]) == 3
    assert mesh["b"].registry.snapshots["orders"].is_packed


def test_instances_of_a_killed_owner_are_hidden_without_unpacking() -> None:
    mesh, changes = InstantMesh("a", "b", "c"), list[Any]()
    _register(mesh["a"], "orders", 3)
    _register(mesh["a"], "leased", 1, ttl=600)
    _register(mesh["c"], "orders", 20)  # so that it is no mass loss
    mesh["b"].registry.follow(changes.extend)
    mesh.kill("a")
    mesh.run(20)
    services = mesh["b"].registry.services()
    assert [(summary.name, summary.instances) for summary in services] == [
        ("leased", 1),
        ("orders", 20),
    ]
    assert sorted(change.why for change in changes) == ["peer-died"] * 3 + ["unverified"]
    assert _packed(mesh["b"]) == 23


def test_packed_instances_are_verified_as_their_owner_is(pair: InstantMesh) -> None:
    registry, changes = pair["b"].registry, list[Any]()
    view, expected = registry._view, pair["a"].registry.lookup("orders")[:]
    registry.follow(changes.extend)
    owner = view.owner("a")
    assert owner is not None
    for is_from_disk in (True, False):
        owner.is_remembered = is_from_disk
        view.reader.refresh("a", pair.now)
        registry.handle_all((), pair.now)
        assert registry.services()[0].unverified == 3 * owner.is_remembered
    assert [each.why for each in changes] == ["unverified"] * 3 + ["verified"] * 3
    assert _packed(pair["b"]) == 3
    assert registry.lookup("orders")[:] == expected


def test_an_instance_that_cannot_be_unpacked_costs_only_itself() -> None:
    def fail(*values: Any) -> Instance:
        if values[0][1] == "a1":
            raise PlantedError
        return show(*values)

    quarantine, told = collecting()
    mesh = InstantMesh("a", "b", quarantine=quarantine)
    _register(mesh["a"], "orders", 3)
    registry = mesh["b"].registry
    with (
        patch(f"{_REGISTRY}.lookups._packed.show", fail),
        patch(f"{_REGISTRY}.view._instance_chooser.show", fail),
    ):
        first = registry.lookup("orders")
        registry.handle_all((), mesh.now)
        later = registry.lookup("orders")
    assert [each.id for each in first] == ["a0", "a2"]
    assert first.degraded
    assert later == first
    assert [(each.owner, each.key) for each in told] == [("a", "i\norders\na1")]


@pytest.mark.parametrize(
    "values",
    [
        {"status": "DOWN"}, {"address": "10.1.0.9"}, {"port": 81}, {"ports": {"admin": 90}},
        {"scheme": "https"}, {"tags": ["new"]}, {"metadata": {"version": "2"}}, {"weight": 2},
        {"zone": "far"}, {"ttl": 60},
    ],
    ids=lambda values: next(iter(values)),
)  # fmt: skip
def test_a_change_of_a_packed_instance_names_its_fields(
    pair: InstantMesh, values: dict[str, Any]
) -> None:
    packed: list[Any] = []
    own: list[Any] = []
    pair["b"].registry.follow(packed.extend)
    pair["a"].registry.follow(own.extend)
    wanted = Registration(service="orders", id="a0", **{"port": 80, **values})
    pair["a"].registry.register(wanted, pair.now)
    pair.spread()
    assert packed == own
    assert values.keys() <= {*packed[0].fields}
    assert _packed(pair["b"]) == 3


# The same random life, once with packed instances and once without.

SERVICES = ("orders", "billing", "staging/orders", "café", "many")
OWNERS = "abc"


def _act(mesh: InstantMesh, rng: random.Random) -> None:
    name, service, key = rng.choice(OWNERS), rng.choice(SERVICES), rng.choice("0123")
    peer, now = mesh[name], mesh.now
    registry, namespace = peer.registry, service.rpartition("/")[0] or None
    kinds: list[dict[str, Any]] = [
        *[{}, {"ttl": 15}, {"ttl": 600}, {"status": "DOWN"}, {"tags": ["new"]}] * 2,
        {"zone": "far", "weight": 2}, {"scheme": "https", "ports": {"admin": 90}},
        {"address": "db.example", "ip": "10.1.0.2"}, {"metadata": {"version": "2"}},
        {"permanent": True}, {"port": None}, {"metadata": {"large": "x" * 2000}},
    ]  # fmt: skip
    values = {"port": rng.choice((80, 80, 81)), "address": "10.1.0.1", **rng.choice(kinds)}
    wanted = Registration(service=service.rpartition("/")[2], namespace=namespace, id=key, **values)
    flag, seconds = rng.random() < 0.4, rng.choice((0.5, 3, 12))
    actions = [
        *[lambda: registry.register(wanted, now)] * 8,
        *[lambda: registry.deregister(service, key, now)] * 2,
        lambda: registry.set_status(service, key, "DOWN", expires=5 if flag else None, now=now),
        lambda: registry.clear_status(service, key, now=now),
        lambda: registry.report(service, key, "UP" if flag else "DOWN", now=now),
        lambda: registry.heartbeat(service, key, now),
        lambda: registry.maintain(flag, now=now),
        lambda: peer.gossip.publish(f"i\nbilling\n{key}", b"damaged", now),
        lambda: _register(peer, "many", SLICE + 6, weight=1 + flag),
        lambda: mesh.cut(name, set(mesh.peers) - {name}),
        *[mesh.cuts.clear] * 2,
        *[lambda: mesh.run(seconds)] * 3,
        lambda: mesh.start(name),
        lambda: mesh["d"].registry.lookup(service) if flag else None,
    ]
    with suppress(GossamerError):
        rng.choice(actions)()
    mesh.spread()


def _describe(change: InstanceChange | Contested) -> object:
    if isinstance(change, Contested):
        return change
    one, other = (None if each is None else unpacked(each) for each in change[:2])  # type: ignore[arg-type]
    # Any instance may stand for a group.
    return (one, other, *change[2:]) if change.number == 1 else change[2:]


def _live(seed: int, packed: list[int]) -> Iterator[object]:
    """Yield all that can be seen of the peers after each step; `d` owns nothing."""
    mesh, rng = InstantMesh(*OWNERS, "d"), random.Random(seed)
    changes: list[InstanceChange | Contested] = []
    mesh["d"].registry.follow(changes.extend)
    indexes: dict[str, int] = {}
    for _ in range(50):
        _act(mesh, rng)
        for peer in mesh.peers.values():
            registry = peer.registry
            yield [(*each[:], each.statuses, each.unverified) for each in registry.services("*")]
            yield [list(registry.peek(each)) for each in SERVICES]
            yield [sorted(registry.finding.names(each)) for each in OWNERS]
            yield [registry.instances_of(each) for each in OWNERS], registry.statistics()
        registry = mesh["d"].registry
        before, indexes = indexes, {name: each.index for name, each in registry.snapshots.items()}
        yield {name for name, index in indexes.items() if index != before.get(name)}
        yield sorted(repr(_describe(each)) for each in changes)
        changes.clear()
        packed.append(_packed(mesh["d"]))
    for peer in mesh.peers.values():
        yield [_lookups(peer, each) for each in SERVICES]


def _lookups(peer: InstantPeer, service: str) -> Sequence[Lookup]:
    both = False, True
    return [
        peer.registry.lookup(service, all=one, portless=other) for one in both for other in both
    ]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2))
def test_packing_changes_nothing_that_can_be_seen(seed: int) -> None:
    packed: list[int] = []
    with patch.object(PackedRecords, "pack", return_value=None):
        expected = list(_live(seed, packed))
    assert not any(packed)
    for one, other in zip(_live(seed, packed), expected, strict=True):
        assert one == other
    assert any(packed)
