"""A program's start waits for the registry, and its close hands its writes over."""

import asyncio
import subprocess
import sys
from base64 import b64encode
from contextlib import asynccontextmanager, contextmanager

import pytest
import trio
from real.ports import free_address
from virtual.whole_peers import alive, open_town, until

import gossamer.asyncio
from gossamer import PeerConfig, Unavailable, open_peer, run_in_thread, start_peer
from gossamer.peers.runtime.health import CheckFailed, TcpCheck
from gossamer.simulations.network import PacketKind

SEED = "10.0.0.1:7940"
KEYS = {f"k{number}": "x" * 500 for number in range(300)}


def job(town, **settings):
    config = PeerConfig(**{"name": "job", "join": [SEED], **settings})
    return open_peer(config, network=town._mesh.host("10.0.0.9"))


def losses(caplog):
    return [each.getMessage() for each in caplog.records if "may be lost" in each.getMessage()]


@asynccontextmanager
async def seed_down():
    async with open_town() as town:
        town._mesh.host("10.0.0.1")
        yield town


@contextmanager
def raises(kind, **options):
    """As `pytest.raises`, but no error of the close may hide behind this one."""
    with pytest.raises(kind, **options) as raised:
        yield
    assert not isinstance(raised.value.__context__, Unavailable)


async def test_a_job_reads_and_writes_beside_hundreds_of_keys(autojump_clock):
    async with open_town() as town:
        seed = await town.start(1)
        for key, value in {**KEYS, "limit": "500"}.items():
            seed.kv.put(key, value)
        async with job(town) as peer:
            if peer.kv.get("limit") is None:
                peer.kv.put("limit", "10")
            peer.kv.put("a", "1")
        assert (seed.kv.get("limit").text, seed.kv.get("a").text) == ("500", "1")


async def test_the_start_waits_while_a_job_switches_to_the_key_of_the_mesh(
    autojump_clock, tmp_path
):
    def key_file(name, use, *ids):
        keys = "".join(f'{n} = "{b64encode(bytes([n]) * 32).decode()}"\n' for n in ids)
        (path := tmp_path / name).write_text(f"use = {use}\n[keys]\n{keys}")
        path.chmod(0o600)
        return path

    async with open_town() as town:
        seed = await town.start(1, key_file=key_file("rotated.key", 2, 2))
        seed.kv.put("a", "1")
        async with job(town, key_file=key_file("appended.key", 1, 1, 2)) as peer:
            assert peer.kv.get("a")


async def test_a_silent_seed_delays_the_start_by_a_second(autojump_clock):
    async with seed_down() as town:
        town.network.fabric.power_off("10.0.0.1")
        began = trio.current_time()
        async with job(town) as peer:
            assert 1 <= trio.current_time() - began < 1.1
            assert peer.kv.get("a") is None


@pytest.mark.parametrize("ending", [None, SystemExit(0), SystemExit()])
async def test_a_job_that_never_joined_does_not_succeed(ending, autojump_clock, caplog):
    async with seed_down() as town:
        with raises(Unavailable, match="has reached no seed"):
            async with job(town) as peer:
                peer.kv.put("a", "1")
                if ending:
                    raise ending
    assert len(losses(caplog)) == 1


@pytest.mark.parametrize("ending", [KeyError(), SystemExit(3), KeyboardInterrupt()])
async def test_a_close_does_not_replace_the_programs_own_ending(ending, autojump_clock, caplog):
    async with seed_down() as town:
        with raises(type(ending)):
            async with job(town) as peer:
                peer.kv.put("a", "1")
                raise ending
    assert len(losses(caplog)) == 1


async def test_a_close_does_not_replace_a_timeout(autojump_clock, caplog):
    async with seed_down() as town:
        with raises(trio.TooSlowError), trio.fail_after(3):
            async with job(town) as peer:
                peer.kv.put("a", "1")
                await trio.sleep_forever()
    assert len(losses(caplog)) == 1


async def test_a_job_without_lasting_writes_or_with_a_disk_closes_at_once(autojump_clock, tmp_path):
    async with seed_down() as town:
        began = trio.current_time()
        async with job(town) as peer:
            peer.deregister("orders", peer.register("orders", port=80).id, drain=5)
            peer.begin_maintenance()
        async with job(town, data_dir=tmp_path) as peer:
            peer.kv.put("a", "1")
        assert trio.current_time() - began < 1


async def test_a_seed_that_returns_during_the_close_gets_the_writes(autojump_clock):
    async def start_seed():
        await trio.sleep(0.2)
        await town.start(1)

    async with seed_down() as town, trio.open_nursery() as nursery:
        async with job(town) as peer:
            peer.kv.put("a", "1")
            nursery.start_soon(start_seed)
        assert town.peers[0].kv.get("a")


@pytest.mark.parametrize("seconds", [0, 60])
@pytest.mark.parametrize("has_disk", [False, True])
async def test_without_its_mesh_only_unconfirmed_writes_fail_a_job(
    seconds, has_disk, autojump_clock, tmp_path, caplog
):
    async def run(directory, *, writes_late):
        async with open_town() as town:
            seed = await town.start(1, data_dir=directory if has_disk else None)
            seed.kv.put("taken over", "1")
            try:
                async with job(town) as peer:
                    peer.kv.put("early", "1")
                    await trio.sleep(0.1)
                    seed.abort()
                    if writes_late:
                        peer.kv.put("late", "1")
                    await trio.sleep(seconds)
            except Unavailable as error:
                return str(error)
        return None

    assert await run(tmp_path / "a", writes_late=False) is None
    assert not losses(caplog)
    assert "has lost its mesh" in await run(tmp_path / "b", writes_late=True)


async def test_the_result_of_a_check_is_no_write_of_the_program(
    autojump_clock, monkeypatch, caplog
):
    async def connect(*_):
        if not seed.is_running:
            raise CheckFailed("no route to host")

    monkeypatch.setattr(TcpCheck, "run", connect)
    async with open_town() as town:
        seed = await town.start(1)
        async with job(town) as peer:
            peer.register("db", address="10.9.9.9", port=1, permanent=True, checks=[{"tcp": True}])
            await until(lambda: seed.lookup("db"), 5)
            await peer.secure()
            seed.abort()
            await until(lambda: not peer.lookup("db"), 120)
    assert not losses(caplog)


async def test_a_decision_about_another_peers_instance_is_handed_over(autojump_clock):
    async with open_town() as town:
        seed = await town.start(1)
        seed.register("orders", id="one", port=80)
        with raises(Unavailable):
            async with job(town) as peer:
                town.network.cut(["10.0.0.1"], ["10.0.0.9"])
                peer.set_status("orders", "one", "OUT_OF_SERVICE")


async def test_a_founder_never_raises(autojump_clock, caplog):
    async with seed_down() as town:
        async with job(town, join=()) as peer:
            other = await town.start(2, join=["10.0.0.9:7940"])
            await until(lambda: alive(peer) == 2, 5)
            await other.leave()
            peer.kv.put("a", "1")
        assert not losses(caplog)
        async with job(town, join=["unknown.invalid:7940"]) as peer:
            await until(lambda: peer.condition().joined, 30)  # it takes itself for the first
            peer.kv.put("a", "1")
        assert len(losses(caplog)) == 1


@pytest.mark.parametrize("apart", [0, 0.05, 0.2, 0.6])
@pytest.mark.parametrize("last", range(3))
async def test_local_programs_that_start_together_are_all_founders(apart, last, autojump_clock):
    async with open_town() as town:
        host, failed = town._mesh.host("127.0.0.1"), []

        async def run(number):
            await trio.sleep(apart * number)
            try:
                async with open_peer(PeerConfig.local(name=f"p{number}"), network=host) as peer:
                    await until(lambda: alive(peer) == 3, 10)
                    await trio.sleep(5 if number == last else 1)
                    peer.kv.put(peer.name, "1")
            except Unavailable:
                failed.append(number)

        async with trio.open_nursery() as nursery:
            for number in range(3):
                nursery.start_soon(run, number)
    has_joined_later = apart * last > PeerConfig.local().bootstrap_wait
    assert failed == [last] * has_joined_later


async def test_a_founder_that_joins_another_mesh_reports_a_loss(autojump_clock):
    async with open_town() as town:
        seed = await town.start(1)
        await trio.sleep(30)
        with raises(Unavailable, match="has lost its mesh"):
            async with job(town, join=()) as peer:
                companion = await town.start(2, join=["10.0.0.9:7940"])
                await companion.joined()
                await peer.join([SEED])
                for other in (seed, companion):
                    await other.leave()
                peer.kv.put("a", "1")


async def test_a_job_without_udp_learns_why_nobody_confirms(autojump_clock):
    async with open_town() as town:
        await town.start(1)
        town.network.fabric.cut_one_way(["10.0.0.9"], ["10.0.0.1"], kind=PacketKind.UDP)
        with raises(Unavailable, match="UDP"):
            async with job(town) as peer:
                peer.kv.put("a", "1")


async def test_a_silent_second_peer_delays_a_close_briefly(autojump_clock):
    async with open_town() as town:
        seed, _ = await town.start_many(2)
        async with job(town) as peer:
            town.network.fabric.power_off("10.0.0.2")
            peer.kv.put("a", "1")
            peer.request_leave()
            took = await until(lambda: "left" in {each.status for each in seed.members()}, 2)
        assert 0.5 <= took < 0.8


# Real sockets


def in_thread(config, work):
    with run_in_thread(config) as peer:
        work(peer)


def started(config, work):
    peer = start_peer(config)
    try:
        work(peer)
    finally:
        peer.close()
        peer.close()


def on_asyncio(config, work):
    async def main():
        async with gossamer.asyncio.open_peer(config) as peer:
            work(peer)

    asyncio.run(main())


def write(peer):
    peer.kv.put("a", "1")


def write_and_fail(peer):
    write(peer)
    raise KeyError


@pytest.mark.sockets
@pytest.mark.parametrize("form", [in_thread, started, on_asyncio])
def test_each_form_waits_hands_over_and_reports_a_loss(form, caplog):
    config = PeerConfig(bind="127.0.0.1:0", join=[free_address()])
    with run_in_thread(PeerConfig(bind=config.join[0])) as seed:
        for key, value in KEYS.items():
            seed.kv.put(key, value)
        form(config, lambda peer: peer.kv.put("copy", peer.kv.get("k299").text))
        assert seed.kv.get("copy")
    with pytest.raises(Unavailable, match="may be lost"):
        form(config, write)
    with raises(KeyError):
        form(config, write_and_fail)
    assert len(losses(caplog)) == 2


@pytest.mark.sockets
def test_the_start_waits_while_a_job_follows_its_seed_to_loopback():
    address = free_address()
    with run_in_thread(PeerConfig(bind=address)) as seed:
        seed.kv.put("a", "1")
        with run_in_thread(PeerConfig(bind="0.0.0.0:0", join=[address])) as peer:
            assert peer.kv.get("a")


@pytest.mark.sockets
def test_a_lone_local_peer_ends_quietly(caplog):
    address = free_address()
    in_thread(PeerConfig.local(bind=address, join=[address]), write)
    assert not losses(caplog)


@pytest.mark.processes
def test_at_exit_the_loss_is_logged_without_a_traceback():
    program = (
        "from gossamer import PeerConfig, start_peer\n"
        f"start_peer(PeerConfig(bind='127.0.0.1:0', join=['{free_address()}'])).kv.put('a', '1')"
    )
    ran = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert "may be lost" in ran.stderr
    assert "Traceback" not in ran.stderr
