"""Whole peers follow their key files, and report the keys of the mesh."""

import errno
import logging
import os
import time
from itertools import permutations
from random import Random

import pytest
import trio
from samples.keys import key, ring
from virtual.whole_peers import alive, open_town, status, until, vanish

from gossamer.gossip import PLAIN
from gossamer.peers import ConfigError, Conflict, read_key_file, write_key_file
from gossamer.peers.system.files import write_whole

ONE, TWO, THREE = key(1), key(2), key(3)
SECONDS = 10


class Fleet:
    """Peers with a key file each; they cannot write those in `read_only`."""

    def __init__(self, town, folder):
        self.town, self.folder = town, folder
        self.peers, self.read_only = [], set()

    async def start(self, keys, names=("p1", "p2", "p3"), read_only=()):
        for number, name in enumerate(names, 1):
            write_key_file(self.folder / name, keys)
            self.peers.append(await self.town.start(number, name=name, key_file=self.folder / name))
        self.read_only = set(read_only)
        await until(lambda: all(alive(peer) == len(names) for peer in self.peers), 30)
        await trio.sleep(3)
        return self.peers

    async def edit(self, keys, *peers):
        for peer in peers or self.peers:
            write_key_file(self.folder / "draft", keys)
            (self.folder / "draft").replace(self.folder / peer.name)
        await trio.sleep(SECONDS)


@pytest.fixture
async def fleet(tmp_path, monkeypatch):
    def write(path, *arguments, **options):  # modes do not stop root
        if path.name in fleet.read_only:
            raise OSError(errno.EROFS, "Read-only file system")
        write_whole(path, *arguments, **options)

    monkeypatch.setattr("gossamer.peers.runtime.encryption._key_file.write_whole", write)
    async with open_town() as town:
        fleet = Fleet(town, tmp_path)
        yield fleet


def states(*peers):
    """Return the distinct pairs of the key in use and the accepted keys."""
    return {(peer.info().keys.use, peer.info().keys.accepts) for peer in peers}


def problems(peer):
    return " ".join(component.reason for component in peer.info().failing)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
async def test_no_edit_locks_out_a_member_or_brings_back_what_was_removed(
    fleet, autojump_clock, seed
):
    rng = Random(seed)
    peers = await fleet.start(ring(TWO, ONE, plain=True), read_only=["p3"])
    peers[0].keys.remove(1)
    peers[0].keys.remove("plain")
    await trio.sleep(3)
    for _ in range(15):
        keys = rng.sample([ONE, TWO, key(3, rng.choice("ab")), key(4)], rng.randint(1, 4))
        plain = rng.random() < 0.3
        use = rng.choice([keys[0].id, PLAIN]) if plain else keys[0].id
        await fleet.edit(ring(*keys, use=use, plain=plain), *rng.sample(peers, rng.randint(1, 3)))
        for sender, receiver in permutations([peer.keys.list()["keys"] for peer in peers], 2):
            (used,) = (row["fingerprint"] for row in sender if row["in_use"])
            assert used in [row["fingerprint"] for row in receiver]
            assert not {1, "plain"} & {row["id"] for row in receiver}
    await fleet.edit(ring(key(5)))
    assert states(*peers) == {(5, (5,))}
    assert [(alive(peer), problems(peer)) for peer in peers] == [(3, "")] * 3


async def test_an_edit_waits_for_a_member_behind_a_partition_and_is_shown(fleet, autojump_clock):
    *peers, silent = await fleet.start(ring(ONE))
    vanish(fleet.town.network, silent)
    await until(lambda: status(peers[0], "p3") == "dead", 60)
    await fleet.edit(ring(TWO))
    assert states(*peers) == {(1, (1, 2))}
    assert "key 2 is not accepted yet by p3 (dead)" in problems(peers[0])

    peers[0].forget("p3")
    await trio.sleep(SECONDS)
    assert (states(*peers), problems(peers[0])) == ({(2, (2,))}, "")


@pytest.mark.long
async def test_a_restart_during_the_wait_for_a_dead_member_gets_advice_that_works(
    fleet, autojump_clock
):
    first, second, dead = await fleet.start(ring(ONE))
    dead.abort()
    await until(lambda: status(first, "p3") == "dead", 60)
    await fleet.edit(ring(TWO), first, second)
    result = await first._fronts.settings.reload()
    assert result["restart_required"] == result["refused"] == []
    assert result["waiting"] == result["ignored"]
    for warning in (*result["ignored"], problems(first)):
        assert "p3 (dead); do not restart" in warning
        assert "'gossamer forget NAME'" in warning

    await second.leave()
    second = await fleet.town.start(2, key_file=fleet.folder / "p2")
    await trio.sleep(SECONDS)
    advice = " ".join(reason.text for reason in second.lookup("orders").reasons)
    assert "the mesh may still use a key that the file no longer has" in advice
    first.forget("p3")
    await until(lambda: alive(second) == 2 and not problems(first), 60)
    assert states(first, second) == {(2, (2,))}


async def test_a_command_does_not_overwrite_an_edit_that_waits(fleet, autojump_clock):
    peers = await fleet.start(ring(ONE, TWO))
    await fleet.edit(ring(TWO), peers[1])
    assert "key 1 is still needed by p1, p3" in problems(peers[1])
    peers[0].keys.use(2)
    await trio.sleep(SECONDS)
    assert states(peers[1]) == {(2, (2,))}


@pytest.mark.parametrize("text", [None, "", 'use = 1\n[keys]\n1 = "AAA'])
async def test_a_bad_file_changes_nothing_and_is_logged_once(fleet, autojump_clock, caplog, text):
    (peer,) = await fleet.start(ring(ONE), names=["p1"])
    write_key_file(fleet.folder / "next", ring(TWO))
    peer.keys.add(fleet.folder / "next")
    caplog.clear()
    if text is None:
        (fleet.folder / "p1").unlink()
    else:
        (fleet.folder / "p1").write_text(text)
    await trio.sleep(60)
    assert states(peer) == {(1, (1, 2))}
    (line,) = (record for record in caplog.records if record.levelno >= logging.WARNING)
    assert "stays in use" in line.getMessage()
    await fleet.edit(ring(TWO))
    assert states(peer) == {(2, (2,))}


@pytest.mark.parametrize("decider", [0, 2], ids=["at another peer", "at that peer"])
@pytest.mark.parametrize("removed", [1, "plain"])
async def test_an_unsaved_removal_applies_and_names_the_file(
    fleet, autojump_clock, decider, removed
):
    before = ring(TWO, ONE) if removed == 1 else ring(TWO, plain=True)
    peers = await fleet.start(before, read_only=["p3"])
    peers[decider].keys.remove(removed)
    await trio.sleep(SECONDS)
    assert states(*peers) == {(2, (2,))}
    assert str(fleet.folder / "p3") in problems(peers[2])
    assert all(peer.keys.list()["unsaved"] == {"p3": str(fleet.folder / "p3")} for peer in peers)

    await fleet.edit(ring(TWO), peers[2])
    assert (problems(peers[2]), "unsaved" in peers[0].keys.list()) == ("", False)


async def test_an_unsaved_use_applies_only_when_the_old_key_is_removed(fleet, autojump_clock):
    peers = await fleet.start(ring(ONE, TWO, THREE), read_only=["p3"])
    with pytest.raises(ConfigError, match="cannot be written"):
        peers[2].keys.use(3)
    peers[0].keys.use(3)
    await trio.sleep(SECONDS)
    assert states(peers[2]) == {(1, (1, 2, 3))}
    peers[0].keys.remove(1, force=True)
    await trio.sleep(SECONDS)
    assert states(*peers) == {(3, (2, 3))}


async def test_a_key_of_another_member_is_listed_and_can_be_removed(fleet, autojump_clock):
    peers = await fleet.start(ring(ONE))
    await fleet.edit(ring(ONE, TWO), peers[1])
    peers[2].keys.add_plain()
    await trio.sleep(3)
    rows = peers[0].keys.list()["elsewhere"]
    assert [(row["id"], row["lacking"]) for row in rows] == [("plain", ["p2"]), (2, ["p3"])]
    peers[0].keys.remove(2)
    peers[0].keys.remove("plain")
    await trio.sleep(SECONDS)
    assert states(*peers) == {(1, (1,))}
    assert read_key_file(fleet.folder / "p2") == ring(ONE)


async def test_an_old_decision_does_not_undo_an_edit(fleet, autojump_clock, caplog):
    peers = await fleet.start(ring(ONE, TWO, THREE))
    peers[0].keys.use(2)
    await trio.sleep(3)
    for path in (fleet.folder / peer.name for peer in peers):
        path.write_text(path.read_text().replace("use = 2", "use = 3"))
    await peers[2].leave()
    peers[2] = await fleet.town.start(3, key_file=fleet.folder / "p3")
    await trio.sleep(SECONDS)
    peers[0].keys.remove(1)
    await trio.sleep(SECONDS)
    assert states(*peers) == {(3, (2, 3))}

    await fleet.edit(ring(THREE))
    newcomer = await fleet.town.start(4, key_file=fleet.folder / "p3")
    await trio.sleep(SECONDS)
    assert states(*peers, newcomer) == {(3, (3,))}
    assert "which this peer does not have" not in caplog.text


@pytest.mark.long
@pytest.mark.parametrize("end", ["left", "killed", "silent"])
@pytest.mark.parametrize("name", ["web-3", "vm-0d48af66", "vm-keeper-orders-3fa9c2"])
async def test_only_members_that_may_return_block_a_rotation(fleet, autojump_clock, name, end):
    *peers, ended = await fleet.start(ring(ONE), names=["p1", "p2", name])
    if end == "left":
        await ended.leave()
    elif end == "killed":
        ended.abort()
    else:
        vanish(fleet.town.network, ended)
    await until(lambda: status(peers[0], name) in ("dead", "left"), 60)
    await fleet.edit(ring(ONE, TWO))
    if name == "web-3" or end == "silent":
        with pytest.raises(Conflict, match=name):
            peers[0].keys.use(2)
        peers[1].forget(name)
        await trio.sleep(2)
    peers[0].keys.use(2)
    await trio.sleep(2)
    peers[0].keys.remove(1)
    assert [member["name"] for member in peers[0].keys.list()["members"]] == ["p2"]


async def test_a_file_that_is_still_being_written_is_not_applied(fleet, autojump_clock):
    (peer,) = await fleet.start(ring(ONE, TWO), names=["p1"])
    path = fleet.folder / "p1"
    path.write_text(path.read_text().partition("\n2 = ")[0])
    for second in range(60, 80):
        os.utime(path, (0, time.time() + second))  # the virtual clock outruns the real one
        await trio.sleep(1)
        assert states(peer) == {(1, (1, 2))}
    await trio.sleep(SECONDS)
    assert states(peer) == {(1, (1,))}


@pytest.mark.parametrize("mesh_ring", [ring(ONE, TWO), ring(TWO)], ids=["behind", "rotated"])
async def test_an_edit_before_the_join_lets_the_peer_join(fleet, autojump_clock, mesh_ring):
    write_key_file(fleet.folder / "p2", ring(ONE))
    early = await fleet.town.start(2, key_file=fleet.folder / "p2")
    await fleet.edit(ring(TWO), early)
    write_key_file(fleet.folder / "p1", mesh_ring)
    seed = await fleet.town.start(1, key_file=fleet.folder / "p1")
    await until(lambda: alive(early) == alive(seed) == 2, 120)
    await fleet.edit(ring(TWO), seed)
    await trio.sleep(SECONDS)
    assert (states(early, seed), problems(early)) == ({(2, (2,))}, "")


async def test_workers_that_share_a_writable_file_rotate_together(fleet, autojump_clock, caplog):
    shared = fleet.folder / "p1"
    write_key_file(shared, ring(ONE))
    write_key_file(fleet.folder / "next", ring(TWO))
    peers = [await fleet.town.start(number, key_file=shared) for number in (1, 2, 3)]
    peers[0].keys.add(fleet.folder / "next")
    await trio.sleep(SECONDS)
    peers[1].keys.use(2)
    await trio.sleep(3)
    peers[2].keys.remove(1)
    await trio.sleep(SECONDS)
    assert (states(*peers), read_key_file(shared)) == ({(2, (2,))}, ring(TWO))
    assert not [record for record in caplog.records if record.levelno >= logging.ERROR]

    await fleet.edit(ring(ONE), peers[0])  # a rollback
    assert states(*peers) == {(2, (2,))}
    assert all("has removed key 1" in problems(peer) for peer in peers)


async def test_an_edit_during_a_partition_completes_when_it_heals(fleet, autojump_clock):
    peers = await fleet.start(ring(ONE))
    fleet.town.network.cut(["10.0.0.1", "10.0.0.2"], ["10.0.0.3"])
    await fleet.edit(ring(TWO))
    await trio.sleep(120)
    assert (states(*peers), alive(peers[2])) == ({(1, (1, 2))}, 1)
    fleet.town.network.heal()
    await until(lambda: states(*peers) == {(2, (2,))}, 120, interval=1)
    assert [alive(peer) for peer in peers] == [3] * 3


@pytest.mark.parametrize("agreed", [ONE, TWO], ids=["old", "new"])
async def test_opposite_edits_across_a_partition_lock_out_nobody(fleet, autojump_clock, agreed):
    peers = await fleet.start(ring(ONE, TWO))
    fleet.town.network.cut(["10.0.0.1", "10.0.0.2"], ["10.0.0.3"])
    await trio.sleep(60)
    await fleet.edit(ring(TWO), *peers[:2])
    await fleet.edit(ring(ONE), peers[2])
    assert "key 2 may be in use at p1 (dead), p2 (dead)" in problems(peers[2])
    fleet.town.network.heal()
    await until(lambda: all(alive(peer) == 3 for peer in peers), 120, interval=1)
    assert "key 1 is still needed by p3" in problems(peers[0])
    await fleet.edit(ring(agreed))
    await until(lambda: states(*peers) == {(agreed.id, (agreed.id,))}, 30, interval=1)


@pytest.mark.long
@pytest.mark.parametrize("by", ["commands", "edits"])
@pytest.mark.parametrize(("old", "new"), [(1, 2), (3, 1), (PLAIN, 2)])
async def test_a_job_that_missed_a_rotation_joins_with_the_key_of_the_mesh(
    fleet, autojump_clock, by, old, new
):
    stale = ring(ONE, TWO, THREE, use=old, plain=old == PLAIN)
    peers = await fleet.start(stale)
    if by == "edits":
        await fleet.edit(ring(key(new)))
    else:
        peers[0].keys.use(new)
        await trio.sleep(3)
        for key_id in sorted(stale.accepted.keys() - {new}):
            peers[0].keys.remove(key_id or "plain")
    await until(lambda: states(*peers) == {(new, (new,))}, 30, 1)
    write_key_file(fleet.folder / "job", stale)
    seeds = [f"10.0.0.{number}:7940" for number in (1, 2, 3, 9)]
    job = await fleet.town.start(4, key_file=fleet.folder / "job", join=seeds)
    await until(lambda: alive(job) == 4, 2)
    await trio.sleep(SECONDS)
    assert (job.info().keys.use, alive(job), problems(job)) == (new, 4, "")


async def test_a_refused_newcomer_does_not_fall_back_to_plain_text(fleet, autojump_clock):
    await fleet.start(ring(TWO, use=PLAIN, plain=True), names=["p1"])
    write_key_file(fleet.folder / "job", ring(ONE, plain=True))
    job = await fleet.town.start(2, key_file=fleet.folder / "job")
    await trio.sleep(SECONDS)
    assert (job.info().keys.use, alive(job)) == (1, 1)


async def test_a_seed_that_is_being_shut_out_does_not_bring_its_key_back(fleet, autojump_clock):
    _, second = await fleet.start(ring(ONE), names=["p1", "p2"])
    await fleet.edit(ring(ONE, TWO, use=2), second)
    write_key_file(fleet.folder / "p3", ring(ONE, TWO, use=2))
    seeds = ["10.0.0.1:7940", "10.0.0.2:7940"]
    third = await fleet.town.start(3, key_file=fleet.folder / "p3", join=seeds)
    await trio.sleep(SECONDS)
    assert (third.info().keys.use, status(third, "p2")) == (2, "alive")
