"""In a peer's part, present records have priority over history and tombstones.

Parts have 400 records here, so that a test reaches their limits soon.
"""

from contextlib import suppress
from random import Random

import pytest
from real.needed import outside_ci
from virtual.instant_mesh import UNIX, InstantMesh, InstantPeer
from virtual.seeds import trial_seeds

from gossamer.peers.model import TEXT_TYPE, Unavailable
from gossamer.peers.state.kv._record_format import make_write, record_key
from gossamer.peers.state.records import reserved_quota, used_quota

LIMIT = 400


def make_mesh(*names: str) -> InstantMesh:
    return InstantMesh(*names, protocol={"part_records": LIMIT})


def write_and_delete(mesh: InstantMesh, peer: InstantPeer, count: int, *, together: int) -> None:
    """Write and delete keys, as programs do for sessions."""
    for first in range(0, count, together):
        keys = [f"sessions/{number}" for number in range(first, first + together)]
        peer.kv.put_all(dict.fromkeys(keys, "open"), now=mesh.now)
        mesh.run(0.2)
        peer.kv.put_all(dict.fromkeys(keys), now=mesh.now)
        mesh.run(0.2)


def values(peer: InstantPeer) -> dict[str, str]:
    return {each.key: each.text for each in peer.kv.items()}


def equal(mesh: InstantMesh) -> bool:
    living = [peer for peer in mesh.peers.values() if peer.alive]
    histories = [
        {key: peer.kv.history(key) for key in [*peer.kv.keys(), "sessions/0", "sessions/9"]}
        for peer in living
    ]
    return len({peer.gossip.root for peer in living}) == 1 and all(
        each == histories[0] for each in histories
    )


@pytest.mark.long
@pytest.mark.parametrize("together", [pytest.param(1, marks=outside_ci), 7])
def test_keys_that_come_and_go_refuse_no_service(together: int) -> None:
    """Services can register at either peer, also at one that takes over tombstones.

    No deleted key returns.
    """
    mesh = make_mesh("a", "b")
    one, other = mesh["a"], mesh["b"]
    one.kv.put("config", "kept", now=mesh.now)
    write_and_delete(mesh, one, 3 * LIMIT, together=together)

    one.register("1")
    assert other.ids() == ["1"]
    assert values(one) == values(other) == {"config": "kept"}
    assert equal(mesh)

    one.gossip.leave(mesh.now)
    mesh.run(0.3)
    mesh.kill("a")
    mesh.run(30.0)
    other.register("2")
    newcomer = mesh.start("c")
    mesh.run(10.0)
    assert newcomer.ids() == ["2"]
    assert values(newcomer) == values(other) == {"config": "kept"}
    assert newcomer.kv.history("sessions/0")[0].is_deleted


@pytest.mark.long
def test_keys_that_change_often_refuse_no_service() -> None:
    """Earlier values give way. The latest ones stay, also after their peer has left."""
    mesh = make_mesh("a", "b")
    one, other = mesh["a"], mesh["b"]
    for turn in range(9):
        for number in range(LIMIT // 4):
            one.kv.put(f"flags/{number}", f"{turn}", now=mesh.now)
        mesh.run(1.0)

    for number in range(reserved_quota(one.gossip.parts["a"])["instances"].records):
        one.register(f"{number}")
    assert len(other.ids()) == LIMIT // 10
    mesh.run(60.0)
    assert equal(mesh)

    one.gossip.leave(mesh.now)
    mesh.run(0.3)
    mesh.kill("a")
    mesh.run(60.0)
    assert values(mesh.start("c")) == {f"flags/{number}": "8" for number in range(LIMIT // 4)}


@pytest.mark.long
def test_values_leave_room_for_all_else() -> None:
    """At the limit, new values are refused with its name.

    Deletions, changes and services are accepted.
    """
    mesh = make_mesh("a", "b", "c")
    one, other = mesh["a"], mesh["b"]
    other.kv.put("elsewhere", "1", now=mesh.now)
    mesh.spread()
    written = LIMIT - 60
    for number in range(written):
        one.kv.put(f"k{number}", "1", now=mesh.now)
    with pytest.raises(Unavailable) as refused:
        one.kv.put("further", "1", now=mesh.now)
    assert refused.value.field == "records"

    one.register("1")
    mesh.run(1.0)
    assert one.kv.delete("elsewhere", now=mesh.now)
    one.kv.put("k0", "2", now=mesh.now)
    mesh["b"].registry.set_status("orders", "1", "DOWN", now=mesh.now)
    assert one.kv.delete("k1", now=mesh.now)
    one.kv.put("new", "1", now=mesh.now)
    mesh.run(10.0)
    assert other.status("1") == "DOWN"
    assert values(one) == values(other) == values(mesh["c"])
    assert len(values(other)) == written
    assert equal(mesh)


@pytest.mark.long
def test_what_was_answered_is_there_after_its_peer_has_left() -> None:
    """Two peers together accept no more than one can store, so each can take over all values."""
    mesh = make_mesh("a", "b")
    written: dict[str, str] = {}
    for number in range(LIMIT):
        peer = mesh["ab"[number % 2]]
        batch = {f"{number}/{each}": str(number) for each in range(5)}
        try:
            peer.kv.put_all(batch, now=mesh.now)
        except Unavailable:
            break
        written |= batch
        mesh.spread()
    assert LIMIT // 2 < len(written) < LIMIT
    assert values(mesh["a"]) == values(mesh["b"]) == written

    mesh["a"].gossip.leave(mesh.now)
    mesh.run(0.3)
    mesh.kill("a")
    mesh.run(60.0)
    assert mesh["b"].gossip.reasons == ()
    assert values(mesh.start("c")) == written


@pytest.mark.long
def test_a_part_that_was_full_of_values_gives_some_to_others() -> None:
    """A peer of an earlier version may leave a part full of values.

    It still accepts a service and a deletion.
    """
    mesh = make_mesh("a", "b")
    one, other = mesh["a"], mesh["b"]
    other.kv.put("elsewhere", "1", now=mesh.now)
    mesh.spread()
    part = one.gossip.parts["a"]
    for number in range(LIMIT):
        write = make_write(
            (round(UNIX * 1000) << 16) + number, base="", by="a", content_type=TEXT_TYPE, value=b"1"
        )
        one.gossip.publish(record_key(f"k{number}", write.id), write.data, mesh.now)
    mesh.spread()
    assert len(part.records) == LIMIT

    one.register("1")
    assert one.kv.delete("elsewhere", now=mesh.now)
    mesh.run(60.0)
    assert other.ids() == ["1"]
    assert values(one) == values(other) == {f"k{number}": "1" for number in range(LIMIT)}
    newcomer = mesh.start("c")
    assert values(newcomer) == values(one)


def test_each_record_counts_as_one_kind() -> None:
    """The kinds: instances, overrides of others' instances, values, earlier values, deletions."""
    mesh = make_mesh("a", "b")
    one = mesh["a"]
    mesh["b"].register("2")
    one.register("1")
    one.registry.set_status("orders", "2", "DOWN", now=mesh.now)
    for key, value in (("k", "1"), ("k", "2"), ("gone", "1")):
        one.kv.put(key, value, now=mesh.now)
    one.kv.delete("gone", now=mesh.now)
    found = used_quota(one.gossip.parts["a"])
    assert {kind: room.records for kind, room in found.items()} == {
        "instances": 1, "interventions": 1, "values": 1, "earlier values": 2, "deletions": 1,
    }  # fmt: skip
    assert sum(room.size for room in found.values()) == one.gossip.parts["a"].size


def test_a_kind_that_takes_most_of_its_room_is_named_with_a_remedy() -> None:
    """The warning comes at 80 %, long before a write is refused, and is logged once."""
    mesh = make_mesh("a", "b")
    kv = mesh["a"].kv
    for number in range(260):
        kv.put(f"k{number}", "1", now=mesh.now)
    mesh.run(2.0)
    assert (kv.nearly_full, mesh["a"].warned) == ((), [])

    for number in range(260, 280):
        kv.put(f"k{number}", "1", now=mesh.now)
    mesh.run(2.0)
    [said] = kv.nearly_full
    assert said.startswith("values use 82% of their quota: delete keys")
    kv.put("further", "1", now=mesh.now)
    mesh.run(2.0)
    assert mesh["a"].warned == [said]


@pytest.mark.long
@pytest.mark.parametrize("seed", trial_seeds(4))
@outside_ci
def test_peers_are_equal_near_their_limits_whoever_comes_and_leaves(seed: int) -> None:
    """No confirmed write is lost, no deleted key returns, and every service can register."""
    rng = Random(seed)
    mesh = InstantMesh("a", "b", "c", protocol={"part_records": 120})
    expected: dict[str, str] = {}
    for step in range(400):
        living = [peer for peer in mesh.peers.values() if peer.alive]
        peer = rng.choice(living)
        keys = [f"{rng.choice('kl')}/{rng.randrange(150)}" for _ in range(rng.choice((1, 1, 9)))]
        batch = {key: rng.choice((str(step), None)) for key in keys}
        try:
            peer.kv.put_all(batch, now=mesh.now)
        except Unavailable:
            for key in keys:
                peer.kv.delete(key, now=mesh.now)
            batch = dict.fromkeys(keys)
        for key, text in batch.items():
            expected.pop(key, None)
            if text is not None:
                expected[key] = text
        mesh.run(0.2)
        if step % 40 == 39:
            peer.register(f"{step}")
            peer.gossip.leave(mesh.now)
            mesh.run(0.3)
            mesh.kill(peer.name)
            mesh.run(40.0)
            mesh.start(peer.name)
            mesh.run(10.0)
        assert values(rng.choice([each for each in mesh.peers.values() if each.alive])) == expected
    mesh.run(120.0)
    assert [values(peer) for peer in mesh.peers.values()] == [expected] * 3
    assert len({peer.gossip.root for peer in mesh.peers.values()}) == 1
    assert [peer.gossip.reasons for peer in mesh.peers.values()] == [()] * 3


@pytest.mark.parametrize("records", [5, 40, 79])
def test_a_part_that_is_too_small_for_all_reserves_says_when_it_is_full(records):
    mesh = InstantMesh("a", protocol={"part_records": records})
    peer = mesh.peers["a"]
    with suppress(Unavailable):
        for number in range(records):
            peer.kv.put_all({f"key/{number}": "value"}, now=mesh.now)
    mesh.run(60)
    assert any("values" in sentence for sentence in peer.kv.nearly_full)
