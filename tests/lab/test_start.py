"""Starts: late names, the first peer of a set, seeds without an answer."""

import json
import re
import sys
import time
from pathlib import Path

import pytest
from real.command_line import gossamer
from real.lab import PORT, Host, NetworkLab
from real.lab_peers import LabPeer
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import eventually, everywhere, throughout

pytestmark = [*needs_namespaces(), pytest.mark.long]


def ready(peer: LabPeer) -> bool:
    """Return whether an orchestrator would send requests to the peer, and start the next one."""
    return peer.ask("GET", "/health/ready")[0] == 200


# Names that do not resolve yet


@pytest.mark.parametrize("how", ["hosts", "dns-was-silent", "dns"])
@outside_ci
def test_a_seed_that_does_not_resolve_yet_is_tried_for_ever(lab: NetworkLab, how: str) -> None:
    """The peer serves, warns, and joins as soon as the name resolves."""
    seed, host = lab.hosts(2)
    first = seed.peer("first")
    if how != "hosts":
        host.use_dns()
        lab.dns.silent = how == "dns-was-silent"
    peer = host.peer("early", "--join", f"seed.example:{PORT}")
    eventually(lambda: peer.logged(r"seed\.example"), 15)
    assert not peer.members().get("first")
    if how == "hosts":
        host.set_names({"seed.example": seed.address})
    else:
        lab.dns.set("seed.example", seed.address)
        lab.dns.silent = False
    everywhere([first, peer], lambda each: each.is_calm(2), 60)


_EMBEDDED = """
import sys, trio
from gossamer import PeerConfig, open_peer

async def main():
    async with open_peer(PeerConfig(name="service", join=[sys.argv[1]])) as peer:
        print("serves", flush=True)
        await peer.joined()
        print(*sorted(member.name for member in peer.members()), flush=True)

trio.run(main)
"""


def test_a_service_that_embeds_a_peer_starts_without_dns(lab: NetworkLab) -> None:
    """The service runs, and `joined()` returns once there is another peer."""
    seed, host = lab.hosts(2)
    seed.peer("first")
    with host.start(sys.executable, "-c", _EMBEDDED, f"seed.example:{PORT}") as program:
        assert program.stdout is not None
        assert program.stdout.readline() == "serves\n"
        host.set_names({"seed.example": seed.address})
        assert program.stdout.readline() == "first service\n"


@outside_ci
def test_a_seed_that_moves_is_found_at_its_new_address(lab: NetworkLab) -> None:
    """A peer resolves its seeds' names repeatedly, also after it has joined."""
    seed, other, host = lab.hosts(3)
    host.set_names({"seed.example": seed.address})
    first = seed.peer("first")
    peer = host.peer("peer", "--join", f"seed.example:{PORT}")
    everywhere([first, peer], lambda each: each.is_calm(2), 30)
    first.kill()
    second = other.peer("second")
    host.set_names({"seed.example": other.address})
    everywhere([second, peer], lambda each: "second" in each.members("alive"), 60)
    eventually(lambda: "peer" in second.members("alive"), 30)


@outside_ci
def test_seeds_may_be_srv_names(lab: NetworkLab) -> None:
    """An SRV record also has the port, and the peer follows its changes."""
    seed, host = lab.hosts(2)
    first = seed.peer("first", "--bind", "0.0.0.0:7999")
    host.use_dns()
    peer = host.peer("peer", "--join", "srv:_gossamer._udp.example")
    lab.dns.set("one.example", seed.address)
    lab.dns.set("_gossamer._udp.example", "7999 one.example")
    everywhere([first, peer], lambda each: each.is_calm(2), 60)


@outside_ci
def test_seeds_may_stand_in_a_file_that_is_read_again(lab: NetworkLab, tmp_path: Path) -> None:
    """The file may appear after the peer has started, and may change."""
    seed, host = lab.hosts(2)
    first = seed.peer("first")
    seeds = tmp_path / "seeds"
    peer = host.peer("peer", "--join", f"file:{seeds}")
    seeds.write_text("gone.example:7940\n")
    eventually(lambda: peer.logged(r"gone\.example"), 60)
    seeds.write_text(f"# the first of the set\n{seed.seed}\n")
    everywhere([first, peer], lambda each: each.is_calm(2), 60)


# The first of its mesh


@pytest.mark.parametrize("seeds", ["itself", "nothing", "both"])
@outside_ci
def test_a_peer_that_finds_only_itself_begins_a_mesh_and_goes_on_looking(
    lab: NetworkLab, seeds: str
) -> None:
    """The peer is ready only after the wait, and later joins peers to which its name resolves."""
    host, other = lab.hosts(2)
    host.use_dns()
    lab.dns.set("unrelated.example" if seeds == "nothing" else "mesh.example", host.address)
    flags = ["--join", f"mesh.example:{PORT}"]
    if seeds == "both":
        flags += ["--join", f"gone.example:{PORT}"]
    began = time.monotonic()
    peer = host.peer("web-0", *flags, "--bootstrap-wait", "4")
    eventually(lambda: ready(peer), 30)
    assert time.monotonic() - began >= 4
    assert peer.info()["joined"]
    assert set(peer.reasons()) == ({"alone"} if seeds == "nothing" else set())
    # This one began alone as well, so only the first one's name leads to it.
    second = other.peer("web-1")
    lab.dns.set("mesh.example", host.address, other.address)
    everywhere([peer, second], lambda each: each.is_calm(2), 60)


def test_the_wait_is_ten_seconds_unless_it_is_set(lab: NetworkLab) -> None:
    """This is enough time to find other peers that start together."""
    host = lab.host()
    host.set_names({"mesh.example": host.address})
    began = time.monotonic()
    peer = host.peer("web-0", "--join", f"mesh.example:{PORT}")
    eventually(lambda: ready(peer), 30)
    assert time.monotonic() - began >= 10


@outside_ci
def test_an_ordered_set_starts(lab: NetworkLab) -> None:
    """Each peer starts when the previous one is ready, and DNS lists only ready ones."""
    hosts = [lab.host(hostname=f"web-{number}") for number in range(3)]
    peers: list[LabPeer] = []
    lab.dns.set("web.example")
    for number, host in enumerate(hosts):
        host.use_dns()
        # The orchestrator resolves each peer's own name; the set's name lists only ready ones.
        host.set_names({host.hostname: host.address})
        peer = host.peer("", "--join", f"web.example:{PORT}", "--bootstrap-wait", "4")
        assert peer.name == f"web-{number}"
        eventually(lambda peer=peer: ready(peer), 40)  # type: ignore[misc]
        peers.append(peer)
        lab.dns.set("web.example", *(each.address for each in hosts[: number + 1]))
    everywhere(peers, lambda each: each.is_calm(3), 60)


def test_two_that_each_see_only_themselves_end_as_one_mesh(lab: NetworkLab) -> None:
    """Both started together while the name led each to itself; later it lists both."""
    hosts = lab.hosts(2)
    for host in hosts:
        host.set_names({"set.example": host.address})
    flags = ("--join", f"set.example:{PORT}", "--bootstrap-wait", "1")
    peers = [host.peer(host.name, *flags) for host in hosts]
    everywhere(peers, ready, 10)
    peers[0].register("orders", "one")
    hosts[1].set_names({"set.example": hosts[0].address})
    everywhere(peers, lambda peer: peer.is_calm(2) and peer.lookup("orders") == {"one"}, 30)
    eventually(lambda: len({peer.info()["mesh"] for peer in peers}) == 1, 30)


def test_a_seed_that_is_down_makes_nobody_the_first(lab: NetworkLab) -> None:
    """A peer may still live at that seed, so this one does not begin a mesh."""
    gone, host = lab.hosts(2)
    peer = host.peer("a", "--join", gone.seed, "--bootstrap-wait", "2")
    throughout(lambda: not ready(peer) and not peer.info()["joined"], 10)
    assert "not-joined" in peer.reasons()


def test_a_peer_without_seeds_begins_its_mesh_at_once(lab: NetworkLab) -> None:
    """Without seeds there is no other peer to wait for."""
    peer = lab.host().peer("a")
    eventually(lambda: ready(peer), 2)
    assert peer.is_calm(1)


def test_a_restart_without_seeds_waits_for_those_who_may_know_it(
    lab: NetworkLab, tmp_path: Path
) -> None:
    """Its data directory shows an earlier life, so it waits for state from other members."""
    hosts = lab.hosts(2)
    flags = ("--bootstrap-wait", "6")
    first = hosts[0].peer("first", *flags, data=tmp_path / "first")
    second = hosts[1].peer("second", "--join", hosts[0].seed)
    everywhere([first, second], lambda peer: peer.is_calm(2), 30)
    second.register("orders", "orders-1")
    first.kill()
    again = hosts[0].peer("first", *flags, data=tmp_path / "first")
    _, found = again.ask("GET", "/v1/services/orders")
    assert found["instances"] or found["reasons"]
    eventually(lambda: again.info()["joined"], 15)
    assert again.lookup("orders") == {"orders-1"}
    # If no other peer is left, it continues alone after the wait.
    second.stop()
    again.kill()
    alone = hosts[0].peer("first", *flags, data=tmp_path / "first")
    assert not alone.info()["joined"]
    eventually(lambda: alone.info()["joined"], 20)


# Why a peer has not joined


def cause(lab: NetworkLab, why: str, seed: Host, host: Host, tmp_path: Path) -> list[str]:
    """Prevent joins through `seed` for the reason `why`, and return flags for the joining peer."""
    flags = {"cluster": ["--cluster", "other"]}.get(why, [])
    if why == "tcp":
        lab.drop(host, seed, transport="tcp")
    elif why == "nothing":
        lab.drop(host, seed)
    elif why == "key":
        for name in ("one", "other"):
            assert gossamer("keygen", str(tmp_path / name)).code == 0
        flags = ["--key-file", str(tmp_path / "other")]
    if why != "refused":
        seed.peer("first", *(["--key-file", str(tmp_path / "one")] if why == "key" else []))
    return flags


@pytest.mark.parametrize(
    ("why", "sentence"),
    [
        ("refused", "refused"),
        ("nothing", "does not respond"),
        ("tcp", "TCP"),
        ("cluster", "cluster"),
        ("key", "key"),
    ],
)
@outside_ci
def test_a_peer_that_cannot_join_names_each_seed_and_why(
    lab: NetworkLab, tmp_path: Path, why: str, sentence: str
) -> None:
    """The first line appears after two seconds, then ever fewer; `info` has the reason too."""
    seed, host = lab.hosts(2)
    flags = cause(lab, why, seed, host, tmp_path)
    peer = host.peer("late", "--join", seed.seed, *flags)
    eventually(lambda: peer.logged(rf"{re.escape(seed.seed)}.*{sentence}"), 12)
    assert "not-joined" in peer.reasons()
    assert not ready(peer)
    throughout(lambda: not peer.info()["joined"], 12)
    assert len(peer.logged(re.escape(seed.seed))) <= 6


def test_several_seeds_are_named_each_with_its_own_reason(lab: NetworkLab) -> None:
    """One seed refuses, one is silent, one does not resolve, and one is the peer itself."""
    closed, silent, host = lab.hosts(3)
    lab.drop(host, silent)
    seeds = [closed.seed, silent.seed, f"gone.example:{PORT}", host.seed]
    peer = host.peer("late", *(word for seed in seeds for word in ("--join", seed)))

    def all_are_named() -> bool:
        told = " ".join(peer.logged("seed|join"))
        return all(seed in told for seed in seeds)

    eventually(all_are_named, 20)


@outside_ci
def test_the_log_tells_serving_from_joined(lab: NetworkLab) -> None:
    """Standard output has only the ready line; the log has one line for each of the two."""
    seed, host = lab.hosts(2)
    peer = host.peer("late", "--join", seed.seed)
    assert peer.logged("serving")
    assert not peer.logged("joined the mesh")
    seed.peer("first")
    eventually(lambda: peer.logged(r"joined the mesh \(2 members\)"), 30)


# Lookups before the peer has joined


def test_a_peer_that_has_met_nobody_says_so_in_each_answer(lab: NetworkLab) -> None:
    """The 404 has the reason, the command line a sentence, and `--json` the document."""
    seed, host = lab.hosts(2)
    peer = host.peer("early", "--join", seed.seed)
    status, answer = peer.ask("GET", "/v1/services/orders")
    assert status == 404
    assert answer["degraded"]
    assert "not-joined" in {reason["code"] for reason in answer["reasons"]}
    assert "not joined" in answer["error"]
    said = peer.gossamer("lookup", "orders")
    assert said.code == 1
    assert "not joined" in said.err + said.out
    shown = peer.gossamer("lookup", "orders", "--json")
    assert shown.code == 1
    document = json.loads(shown.out)
    assert document["instances"] == []
    assert document["degraded"]
    assert "not-joined" in {reason["code"] for reason in document["reasons"]}
    seed.peer("first")
    eventually(lambda: peer.info()["joined"], 30)
    status, answer = peer.ask("GET", "/v1/services/orders")
    assert status == 404
    assert not answer.get("reasons")


# Meshes that meet


@outside_ci
def test_meshes_that_meet_by_a_reused_address_stay_apart(lab: NetworkLab) -> None:
    """One mesh still lists a dead member at an address that a peer of another mesh uses."""
    network = lab.network()
    hosts = lab.hosts(3, network)
    first = hosts[0].peer("first")
    lost = hosts[1].peer("lost", "--join", hosts[0].seed)
    third = hosts[2].peer("third", "--join", hosts[0].seed)
    everywhere([first, lost, third], lambda peer: peer.is_calm(3), 30)
    lost.kill()
    strangers = [hosts[1].peer("stranger")]
    strangers.append(lab.host().peer("friend", "--join", hosts[1].seed))
    everywhere(strangers, lambda peer: "friend" in peer.members("alive"), 30)
    throughout(
        lambda: (
            not {"stranger", "friend"} & first.members().keys()
            and set(strangers[1].members()) == {"stranger", "friend"}
        ),
        90,
        pause=0.5,
    )
    # An explicit seed merges them.
    status, answer = first.ask("POST", "/v1/join", {"addresses": [hosts[1].seed]})
    assert status in (200, 202), answer
    everywhere([first, third, *strangers], lambda peer: len(peer.members("alive")) == 4, 60)


@outside_ci
def test_a_host_that_was_moved_to_another_mesh_is_not_taken_for_a_restart(lab: NetworkLab) -> None:
    """The host has the name and address that the first mesh lists, but stays apart from it."""
    hosts = lab.hosts(3)
    one = hosts[0].peer("one")
    moved = hosts[1].peer("moved", "--join", hosts[0].seed)
    other = hosts[2].peer("other")
    everywhere([one, moved], lambda peer: peer.is_calm(2), 30)
    moved.kill()
    moved = hosts[1].peer("moved", "--join", hosts[2].seed)
    everywhere([moved, other], lambda peer: len(peer.members("alive")) == 2, 30)
    eventually(lambda: one.logged("belongs to another mesh"), 60)
    throughout(lambda: set(other.members()) == set(moved.members()) == {"moved", "other"}, 5)
    assert set(one.members("alive")) == {"one"}
    assert one.info()["mesh"] != other.info()["mesh"]
