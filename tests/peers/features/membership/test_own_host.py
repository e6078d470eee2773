"""A peer without a key gossips only with its own host."""

import pytest
import trio
from virtual.whole_peers import PORT, alive, all_see, ids, open_town, until

from gossamer.gossip import KeyRing
from gossamer.peers import ConfigError, make_key, write_key_file
from gossamer.peers.model import HostAddress
from gossamer.peers.runtime.network._own_host import REFUSED_AT_ONCE, OwnHost
from gossamer.peers.runtime.peer import _other_hosts
from gossamer.simulations.network import MemoryHost

OPEN = {"trust_network": "gossip"}
SEED = f"10.0.0.1:{PORT}"


@pytest.fixture(autouse=True)
def _network_counts_as_real(monkeypatch):
    monkeypatch.setattr(_other_hosts, "SocketNetwork", MemoryHost)


def reasons(peer):
    return {reason.code: reason.text for reason in peer.condition().reasons}


async def test_another_host_stays_out_and_both_sides_name_the_fix(caplog, autojump_clock):
    async with open_town() as town:
        lone = await town.start(1)
        lone.kv.put("db/password", "x")
        await trio.sleep(11)
        stranger = await town.start(2, **OPEN)
        stranger.register("orders", port=80)
        await trio.sleep(60)
        assert (alive(lone), ids(lone, "orders"), reasons(lone)) == (1, [], {})
        assert stranger.kv.get("db/password") is None
        assert "admits only its own host" in reasons(stranger)["not-joined"]
        assert "GOSSAMER_TRUST_NETWORK=gossip" in reasons(stranger)["not-joined"]
        [refusal] = lone.info().refused
        assert "last from 10.0.0.2" in refusal
        assert "stays on this host" in lone.info().security
        with pytest.raises(ConfigError, match="needs a key"):
            await lone.join(["10.0.0.2:7940"])
    for name, count in ("p1", 1), ("p2", None):
        lines = [each for each in caplog.records if each.peer == name and each.levelno >= 30]
        assert len(lines) == (count or len(lines)) > 0
        assert all("GOSSAMER_TRUST_NETWORK=gossip" in each.getMessage() for each in lines)


async def test_it_sends_nothing_to_another_host(autojump_clock):
    async with open_town() as town:
        other = await town.start(1, **OPEN)
        lone = await town.start(2)  # the settings of a test mesh are not checked
        await trio.sleep(30)
        assert (alive(other), other.statistics()["streams_accepted"]) == (1, 0)
        assert "is on another host" in reasons(lone)["not-joined"]


async def test_peers_of_one_host_meet_at_its_address(autojump_clock):
    async with open_town() as town:
        first = await town.start(1)
        second = await town.start(2, ip="10.0.0.1", bind="10.0.0.1:7941")
        second.register("orders", id="o", port=80)
        await until(lambda: all_see([first], "orders", "o"), 5)
        await town.start(3, **OPEN)
        await trio.sleep(30)
        assert (alive(first), reasons(first)) == (2, {})


async def test_a_program_that_joins_the_open_peer_of_its_host_is_a_whole_member(autojump_clock):
    async with open_town() as town:
        peers = [await town.start(number, **OPEN) for number in (1, 2, 3)]
        await until(lambda: alive(peers[0]) == 3, 5)
        peers.append(program := await town.start(4, ip="10.0.0.1", bind="10.0.0.1:7941"))
        program.register("orders", id="o", port=80)
        await trio.sleep(60)
        assert all_see(peers, "orders", "o")
        for peer in peers[1:]:
            assert (alive(peer), reasons(peer), peer.info().paths) == (4, {}, {})
        assert "has opened it to other hosts" in program.info().security
        assert not program.info().refused

        for peer in peers[:3]:
            await peer.leave()
        await town.start(5, join=["10.0.0.1:7941"], **OPEN)
        await trio.sleep(30)
        assert alive(program) == 1


@pytest.mark.parametrize(
    ("before", "now", "is_open"),
    [
        ("10.0.0.2", "10.0.0.1", False),
        ("10.0.0.1", "10.0.0.2", False),
        ("10.0.0.1", "10.0.0.3", True),
    ],
)
async def test_a_member_at_a_former_or_new_address_is_local(before, now, is_open, autojump_clock):
    async with open_town() as town:
        peer, _ = [await town.start(number, **OPEN) for number in (1, 2)]
        await until(lambda: alive(peer) == 2, 5)
        addresses = [HostAddress("eth0", before)]
        own_host = OwnHost(peer._life._endpoint, peer._gossip, lambda: addresses, print)
        addresses[0] = HostAddress("eth0", now)
        assert own_host.is_open is is_open


@pytest.mark.parametrize("has_disk", [False, True])
@pytest.mark.parametrize("has_key", [False, True])
async def test_a_seed_that_shuts_out_its_mesh_serves_no_empty_registry(
    has_key, has_disk, tmp_path, autojump_clock
):
    secret, fix = OPEN, "GOSSAMER_TRUST_NETWORK=gossip"
    if has_key:
        write_key_file(tmp_path / "mesh.key", KeyRing((make_key(1),), 1))
        secret, fix = {"key_file": tmp_path / "mesh.key"}, "give it the mesh's key"
    disk = {"data_dir": tmp_path / "data"} if has_disk else {}
    async with open_town() as town:
        seed = await town.start(1, **secret, **disk)
        others = [await town.start(number, **secret) for number in (2, 3)]
        others[0].register("orders", id="o", port=80)
        await trio.sleep(30)
        await seed.leave()

        seed = await town.start(1, **disk)
        await until(lambda: fix in reasons(seed).get("not-joined", ""), 1.5)
        await trio.sleep(60)
        assert fix in reasons(seed)["not-joined"]
        assert not seed.condition().joined
        await seed.leave()

        seed = await town.start(1, **secret, **disk)
        await until(lambda: all_see([seed], "orders", "o") and not reasons(seed), 30)


async def test_a_stranger_cannot_block_a_peer_that_has_a_key(tmp_path, autojump_clock):
    write_key_file(tmp_path / "mesh.key", KeyRing((make_key(1),), 1))
    async with open_town() as town:
        seed = await town.start(1, key_file=tmp_path / "mesh.key")
        await town.start(2, **OPEN)
        await trio.sleep(20)
        assert (alive(seed), reasons(seed)) == (1, {})


async def test_other_clusters_and_port_scans_leave_no_mark(autojump_clock):
    async with open_town() as town:
        lone = await town.start(1)
        await town.start(2, cluster="other", **OPEN)
        scanner = await town.network.host("10.0.0.9").bind("10.0.0.9", 0)
        scanner.send(b"hello", lone.address)
        streams = [await scanner.connect(lone.address) for _ in range(3 * REFUSED_AT_ONCE)]
        await streams[0].send_all(b"GET / HTTP/1.1\r\n\r\n")
        with trio.fail_after(0.5):  # beyond the limit, a stream does not wait for its frame
            assert await streams[-1].receive_some() == b""
        with trio.fail_after(2):
            assert [await stream.receive_some() for stream in streams] == [b""] * len(streams)
        await trio.sleep(20)
        assert (reasons(lone), lone.info().refused) == ({}, ())
