"""A correction of the mesh's time changes no remaining lifetime of a key or a drain."""

import random
from contextlib import AsyncExitStack, asynccontextmanager
from math import inf

import pytest
import trio
from virtual.instant_mesh import InstantMesh
from virtual.whole_peers import PORT, alive, schedule_by_seed, until, wall

from gossamer import PeerConfig, PeerInfo
from gossamer.peers.model import Drain, Selector
from gossamer.peers.runtime.peer import open_peer_in
from gossamer.peers.runtime.settings import NO_SERVER
from gossamer.simulations import open_memory_network

pytestmark = pytest.mark.long

HOUR = 3600


class SkewedHosts:
    """Peers on hosts whose wall clocks are off by `offsets`, which a test may change."""

    def __init__(self, network, stack, seed):
        self.peers, self.offsets = [], []
        self._network, self._stack, self._rng = network, stack, random.Random(seed)

    async def start(self, offset, through=0):
        number = len(self.peers)
        self.offsets.append(offset)
        ip = f"10.0.0.{number + 1}"
        seeds = [f"10.0.0.{through + 1}:{PORT}"] if number else []
        peer = await self._stack.enter_async_context(
            open_peer_in(
                NO_SERVER,
                PeerConfig(name=f"p{number}", bind=f"{ip}:{PORT}", join=seeds),
                network=self._network.host(ip),
                wall=lambda: wall() + self.offsets[number],
                rng=random.Random(self._rng.getrandbits(64)),
            )
        )
        await until(lambda: alive(peer) == number + 1 and not peer.lookup("s").reasons, 10)
        self.peers.append(peer)
        return peer

    def listing(self, key):
        return [peer.kv.get(key) is not None for peer in self.peers]

    async def expect_lifetime(self, key, ends_at):
        """Check that all peers have a key until one second before its end, and none after it."""
        await until(lambda: all(self.listing(key)), 1)
        while trio.current_time() < ends_at - 1:
            assert all(self.listing(key)), f"{ends_at - trio.current_time():.1f} s early"
            await trio.sleep(0.1)
        await trio.sleep_until(ends_at + 1)
        assert not any(self.listing(key))


@asynccontextmanager
async def skewed_hosts(seed, monkeypatch):
    schedule_by_seed(monkeypatch, seed)
    async with open_memory_network(random.Random(seed)) as network, AsyncExitStack() as stack:
        yield SkewedHosts(network, stack, seed)


@pytest.mark.parametrize("seed", range(8))
async def test_a_key_lives_as_long_as_its_ttl_when_the_founder_is_outvoted(
    seed, monkeypatch, autojump_clock
):
    rng = random.Random(seed)
    error = rng.choice([4, 600, HOUR]) * (1 if seed % 2 else -1)
    ttl = rng.choice([8, 25, 40])
    async with skewed_hosts(seed, monkeypatch) as hosts:
        await hosts.start(error)
        await hosts.start(0)
        value = b"x" * rng.choice([1, 20_000])
        rng.choice(hosts.peers).kv.put("key", value, ttl=ttl)
        ends_at = trio.current_time() + ttl
        await trio.sleep(2)
        third = await hosts.start(0, through=rng.randrange(2))
        await until(lambda: third.kv.get("key"), 1)
        assert third.kv.get("key").value == value
        await hosts.expect_lifetime("key", ends_at)
        assert abs(third.kv.put("now", "").written_at - wall()) < 1
        assert not third.kv.conflicts()


@pytest.mark.parametrize("error", [-600, 600])
async def test_a_drain_and_a_renewed_key_outlive_a_correction(error, monkeypatch, autojump_clock):
    async with skewed_hosts(1, monkeypatch) as hosts:
        founder = await hosts.start(error)
        second = await hosts.start(0)
        founder.register("s", address="192.0.2.1", port=80)
        second.kv.put(Selector.read("host", "192.0.2.1").key, Drain.encode(None), ttl=40)
        drained_until = trio.current_time() + 40
        second.kv.put("key", "1", ttl=600)
        await trio.sleep(5)
        await hosts.start(0)
        await trio.sleep(12)
        founder.kv.put("key", "2", ttl=10)
        await trio.sleep(0.5)
        await hosts.expect_lifetime("key", trio.current_time() + 9.5)
        await trio.sleep_until(drained_until - 1)
        assert not any(peer.lookup("s") for peer in hosts.peers)
        await trio.sleep(2)
        assert all(peer.lookup("s") for peer in hosts.peers)


@pytest.mark.parametrize("step", [-HOUR, HOUR])
@pytest.mark.parametrize(("count", "pause"), [(1, 4), (3, 4), (3, 0)])
async def test_setting_all_clocks_changes_no_lifetime(
    count, pause, step, monkeypatch, autojump_clock
):
    async with skewed_hosts(1, monkeypatch) as hosts:
        for _ in range(count):
            await hosts.start(0)
        hosts.peers[0].kv.put("key", "1", ttl=30)
        ends_at = trio.current_time() + 30
        for number in range(count):
            await trio.sleep(pause)
            hosts.offsets[number] = step
        await hosts.expect_lifetime("key", ends_at)


async def test_a_step_is_logged_and_info_shows_until_when_the_order_is_uncertain(
    monkeypatch, autojump_clock, caplog
):
    async with skewed_hosts(1, monkeypatch) as hosts:
        for offset in (0, 0, 0, HOUR):
            await hosts.start(offset)
        assert "this peer set its time back by 60 minutes to join the mesh" in caplog.text
        assert not any("order_uncertain_until" in peer.info() for peer in hosts.peers)
        hosts.offsets[:], set_at = [-40] * 4, wall()
        await trio.sleep(15)
        assert caplog.text.count("the mesh's time stepped back by 40 seconds") == 4
        for peer in hosts.peers:
            info = PeerInfo.from_json(peer.info().to_json())
            assert set_at <= info.order_uncertain_until < set_at + 15
        await trio.sleep(40)
        assert [peer.info().order_uncertain_until for peer in hosts.peers] == [None] * 4


@pytest.mark.parametrize("seed", range(3))
async def test_a_joining_peer_does_not_follow_two_wrong_clocks(seed, monkeypatch, autojump_clock):
    async with skewed_hosts(seed, monkeypatch) as hosts:
        for offset in (0, 0, 0, -HOUR, -HOUR):
            await hosts.start(offset)
        await trio.sleep(10)
        for through in (4, 3, 2, 1, 0):
            joiner = await hosts.start(0, through)
            for _ in range(20):
                assert abs(joiner.kv.put("key", "1", ttl=600).written_at - wall()) < 1
                await trio.sleep(0.2)
                assert all(hosts.listing("key"))


@pytest.mark.parametrize(("step", "ttl"), [(-HOUR, 30), (HOUR, 90)])
def test_a_lifetime_is_corrected_although_the_writer_crashes(step, ttl):
    mesh = InstantMesh("a", "b", "c", "d")
    mesh["a"].kv.put("key", "1", ttl=ttl, now=mesh.now)
    ends_at = mesh.now + ttl
    mesh.run(1)
    mesh.kill("a")
    for peer in mesh.peers.values():
        peer.skew = step
    mesh.run(ends_at - 1 - mesh.now)
    assert all(mesh[name].kv.get("key") for name in "bcd")
    mesh.run(2)
    assert not any(mesh[name].kv.get("key") for name in "bcd")


def test_the_first_stamp_after_a_step_back_has_the_new_time():
    """A peer that makes the step later would take the write for an earlier one, and correct it."""
    mesh = InstantMesh("a", "b", "c")
    mesh["a"].kv.put("earlier", "1", now=mesh.now)
    for peer in mesh.peers.values():
        peer.skew = -HOUR
    mesh.run(20)
    written = mesh["a"].kv.put("key", "1", ttl=60, now=mesh.now)
    assert written.written_at == pytest.approx(mesh["a"].wall(), abs=1)


def is_settled(now, written_at, ends_at, stepped_at):
    """Whether all peers must agree on a key; concurrent changes have no order in a correction."""
    # If a key expires at its writer before that peer's step, the last of six stands in after 3 s.
    delay = 3.5 if ends_at < stepped_at else 0.7
    return now > written_at + 0.7 and not ends_at - 0.7 < now < ends_at + delay


@pytest.mark.parametrize("seed", range(40))
def test_keys_that_are_written_or_expire_during_a_correction_keep_their_ttl(seed):
    """The peers, and one that joins, are judged once all of them have made the step."""
    rng = random.Random(seed)
    mesh = InstantMesh(*"abcde")
    step = rng.choice([30, 600, HOUR]) * rng.choice([1, -1])
    set_at = {peer: mesh.now + 5 + rng.uniform(0, 3) for peer in mesh.peers.values()}
    stepped_before = {peer: peer.gossip.clock.stepped for peer in set_at}
    joins_at, writes_until, end = mesh.now + rng.uniform(9, 12), mesh.now + 18, mesh.now + 45
    lifetimes, stepped_at = {}, inf
    while mesh.now < end:
        for peer, time in set_at.items():
            peer.skew = step if time <= mesh.now else 0
        if "f" not in mesh.peers and mesh.now >= joins_at:
            mesh.start("f", skew=step)
        key, ttl = f"key-{rng.randrange(60)}", rng.uniform(1, 10)
        is_free = key not in lifetimes or is_settled(mesh.now, *lifetimes[key], stepped_at)
        if is_free and mesh.now < writes_until:
            rng.choice(list(mesh.peers.values())).kv.put(key, "1", ttl=ttl, now=mesh.now)
            lifetimes[key] = mesh.now, mesh.now + ttl
        if all(peer.gossip.clock.stepped != stepped_before[peer] for peer in set_at):
            stepped_at = min(stepped_at, mesh.now)
        mesh.run(0.1)
        for key, (written_at, ends_at) in lifetimes.items():
            if stepped_at < mesh.now and is_settled(mesh.now, written_at, ends_at, stepped_at):
                showing = {name for name, peer in mesh.peers.items() if peer.kv.get(key)}
                assert showing == set(mesh.peers if mesh.now < ends_at else ()), key
    assert stepped_at < end


def set_clocks(mesh, skew):
    for peer in mesh.peers.values():
        peer.skew = skew


def test_keys_of_a_crashed_writer_stay_expired_and_can_be_written_again():
    """Some keys expire between the steps of two peers, so that only one of them keeps the write."""
    mesh = InstantMesh(*"abcde")
    keys = {f"{name}-{tenths}": tenths / 10 for name in "bcde" for tenths in range(161, 201)}
    for key, ttl in keys.items():
        mesh["a"].kv.put(key, "1", ttl=ttl, now=mesh.now)
    mesh.run(1)
    mesh.kill("a")
    mesh.run(15)
    set_clocks(mesh, -HOUR)
    mesh.run(30)
    assert not any(mesh[name].kv.get(key) for name in "bcde" for key in keys)
    joiner = mesh.start("f", skew=-HOUR)
    mesh.run(5)
    assert not joiner.kv.get("b-200")
    for key in keys:
        mesh[key[0]].kv.put(key, "2", ttl=60, now=mesh.now)
    mesh.run(5)
    assert not [(name, key) for name in "bcde" for key in keys if not mesh[name].kv.get(key)]


def test_a_key_that_expires_before_its_writers_step_ends_at_the_other_peers(monkeypatch):
    mesh = InstantMesh(*"abcde")
    with monkeypatch.context() as patch:
        patch.setattr(mesh["e"].gossip.clock, "_correct", lambda *_: None)  # it steps last
        set_clocks(mesh, -HOUR)
        mesh.run(10)
        mesh["e"].kv.put("key", "1", ttl=2, now=mesh.now)
        mesh.run(1)
        assert all(peer.kv.get("key") for peer in mesh.peers.values())
        mesh.run(2)
    mesh.run(2)
    assert not any(peer.kv.get("key") for peer in mesh.peers.values())


@pytest.mark.parametrize(("step", "ttl"), [(-600, 300), (-600, 640), (-30, 60)])
def test_a_peer_that_makes_two_steps_at_once_ends_no_key_early(step, ttl):
    mesh = InstantMesh(*"abcd")
    mesh["d"].stopped = True
    set_clocks(mesh, step)
    mesh.run(10)
    mesh["a"].kv.put("key", "1", ttl=ttl, now=mesh.now)
    ends_at = mesh.now + ttl
    set_clocks(mesh, 2 * step)
    mesh.run(10)
    mesh["d"].stopped = False
    mesh.run(ends_at - 1 - mesh.now)
    assert all(peer.kv.get("key") for peer in mesh.peers.values())
    mesh.run(2)
    assert not any(peer.kv.get("key") for peer in mesh.peers.values())


@pytest.mark.parametrize("is_paused", [True, False])
def test_a_peer_that_missed_the_expiry_does_not_undo_the_next_write(is_paused):
    mesh = InstantMesh(*"abc")
    mesh["a"].kv.put("key", "1", ttl=30, now=mesh.now)
    mesh.run(1)
    set_clocks(mesh, -600)
    mesh.run(15)
    joiner = mesh.start("d", skew=-600)
    joiner.stopped = is_paused
    mesh.cut("d", "abc")
    mesh.run(40)
    mesh["b"].kv.put("key", "2", now=mesh.now)
    joiner.stopped = False
    mesh.cuts.clear()
    mesh.run(60)
    assert [peer.kv.get("key").value for peer in mesh.peers.values()] == [b"2"] * 4
    assert not mesh["b"].kv.conflicts("", mesh.now)


@pytest.mark.parametrize(
    ("first", "pause", "second"),
    [(0, 0, 600), (-50, 900, 10), (-600, 20, 600), (-600, 20, -600), (600, 10, -1200)],
)
def test_two_steps_change_no_lifetime(first, pause, second):
    """The copies of large values open streams, whose greetings must not pass for a suspend."""
    mesh = InstantMesh(*"abcde")
    ends_at = mesh.now + pause + 80
    for name, peer in mesh.peers.items():
        peer.kv.put(name, name * 20_000, ttl=pause + 80, now=mesh.now)
    mesh.run(1)
    set_clocks(mesh, first)
    mesh.run(pause)
    set_clocks(mesh, first + second)
    while mesh.now < ends_at - 1:
        assert all(peer.kv.get(key) for peer in mesh.peers.values() for key in "abcde")
        mesh.run(0.5)
    mesh.run(2)
    assert not any(peer.kv.get(key) for peer in mesh.peers.values() for key in "abcde")
