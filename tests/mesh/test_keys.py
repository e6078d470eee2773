"""Encryption keys in a whole mesh: rotation, migration from plain text, strangers and replays."""

from typing import Any

import pytest
from samples.keys import KeyHolders, key, ring

from gossamer.gossip import (
    PLAIN,
    Key,
    KeyRefused,
    KeyRing,
    MemberFailed,
    MemberSuspected,
    OwnKeyRefused,
)
from gossamer.gossip.envelope import ChecksumSeal
from gossamer.gossip.messages import Ping, encode_body, encode_delta
from gossamer.peers import BadInput, Conflict
from gossamer.peers.runtime.encryption._key_records import KeyRecord
from gossamer.peers.runtime.encryption._signed_key_orders import (
    PLAIN_NAMED,
    KeyDecision,
    KeyDecisions,
    KeyVerb,
)
from gossamer.peers.state.records import KEYS_RECORD
from gossamer.simulations import Mesh, Packet, PacketKind, SimulatedPeer

ONE, TWO = key(1), key(2)
PEERS = 8
# A stamp some minutes after the start of the mesh.
SOON = 1_767_226_000_000 << 16


def keyed_mesh(
    keys: KeyRing, *, seed: int = 1, peers: int = PEERS, **config: Any
) -> tuple[Mesh, KeyHolders, list[SimulatedPeer]]:
    """Return a converged mesh whose peers all start with the same key file."""
    mesh = Mesh(seed, **config)
    holders = KeyHolders(mesh, keys)
    first = mesh.add()
    added = [first, *(mesh.add(seeds=[first.address]) for _ in range(peers - 1))]
    mesh.run_until(lambda: mesh.converged(added), 10.0)
    mesh.run_for(1.0)
    return mesh, holders, added


def total(peers: list[SimulatedPeer], counter: str) -> int:
    """Return the sum of a counter over these peers."""
    return sum(peer.gossip.statistics()[counter] for peer in peers)


def refused_keys(mesh: Mesh, peers: list[SimulatedPeer]) -> list[tuple[int, bool]]:
    """Return the foreign keys that these peers reported.

    Each has an id, and whether the reporting peer has another key with this id.
    """
    return [
        (event.key_id, event.held)
        for _, peer, event in mesh.events(KeyRefused)
        if peer in peers and isinstance(event, KeyRefused)
    ]


@pytest.mark.long
def test_a_mesh_with_a_key_is_a_mesh_like_any_other() -> None:
    """Peers with one key converge and detect a crash; datagrams fit and hide their content."""
    mesh, _, peers = keyed_mesh(ring(ONE))
    seen: list[Packet] = []
    mesh.fabric.observer = seen.append
    for peer in peers:
        for number in range(20):
            peer.publish(f"secret-{number}", bytes(200))
    mesh.run_until(lambda: mesh.converged(peers), 5.0)
    peers[-1].crash(host=True)
    mesh.run_until(lambda: all(not p.gossip.members["p7"].status.living for p in peers[:-1]), 20.0)

    assert 1200 < max(len(packet.data) for packet in seen if packet.kind is PacketKind.UDP) <= 1400
    assert not any(b"secret" in packet.data for packet in seen)
    assert total(peers, "refused_key") == total(peers, "refused_replay") == 0


@pytest.mark.long
def test_keys_are_rotated_without_losing_a_datagram() -> None:
    """While keys are added, used and removed, no record is lost and no member suspected."""
    mesh, holders, peers = keyed_mesh(ring(ONE))
    events = len(mesh.events(MemberSuspected, MemberFailed))

    def work(round: int) -> None:
        for peer in peers:
            peer.publish(f"record-{round}", peer.name.encode())
        mesh.run_for(0.5)

    work(0)
    for peer in peers:
        holders.add([peer], TWO)
        work(1)
    holders.use(peers[3], 2)
    work(2)
    mesh.run_until(lambda: holders.uses(peers) == {2}, 3.0)
    work(3)
    holders.remove(peers[5], 1)
    work(4)
    mesh.run_until(lambda: holders.accepted(peers) == {(2,)}, 3.0)
    mesh.run_until(lambda: mesh.converged(peers), 3.0)

    assert holders.files == dict.fromkeys(mesh.peers, ring(TWO))
    assert len(mesh.events(MemberSuspected, MemberFailed)) == events
    assert all(
        peer.gossip.parts[owner.name].records["record-4"] == owner.name.encode()
        for peer in peers
        for owner in peers
    )
    # Datagrams sent before a key was removed may be refused after it, and are repaired like losses.
    assert total(peers, "refused_key") <= PEERS


def test_a_key_is_not_used_before_all_known_members_accept_it() -> None:
    """The error names the members without the key, and nothing changes; `force` ignores them."""
    mesh, holders, peers = keyed_mesh(ring(ONE))
    peers[7].crash()
    mesh.run_until(lambda: not peers[0].gossip.members["p7"].status.living, 20.0)
    holders.add(peers[:6], TWO)
    mesh.run_for(1.0)

    with pytest.raises(Conflict, match=r"key 2 is not accepted yet by p6, p7 \(dead\): add it"):
        holders.use(peers[0], 2)
    assert holders.uses(peers[:7]) == {1}
    with pytest.raises(BadInput, match="does not accept key 3; it accepts key 1, key 2"):
        holders.use(peers[0], 3)

    holders.add([peers[6]], TWO)
    mesh.run_for(1.0)
    holders.use(peers[0], 2, force=True)
    mesh.run_until(lambda: holders.uses(peers[:7]) == {2}, 3.0)


def test_a_peer_that_has_not_joined_decides_nothing() -> None:
    """A peer that has not joined lists no members, and its decision would reach the mesh later."""
    mesh, holders, peers = keyed_mesh(ring(ONE, TWO), peers=3)
    late = mesh.add("late", seeds=[("10.9.9.9", 7940)])
    mesh.run_for(3.0)
    for decide in (holders.use, holders.remove):
        with pytest.raises(Conflict, match="has not joined the mesh"):
            decide(late, 2)
    assert holders[late].ring == ring(ONE, TWO)

    late.join([peers[0].address])
    mesh.run_for(3.0)
    holders.use(late, 2)
    mesh.run_until(lambda: holders.uses([*peers, late]) == {2}, 3.0)


@pytest.mark.long
def test_a_key_is_not_removed_while_an_absent_member_seals_with_it() -> None:
    """The error names the dead member; the key can go after it returns and uses the new one."""
    mesh, holders, peers = keyed_mesh(ring(ONE))
    holders.add(peers, TWO)
    mesh.run_for(1.0)
    absent = peers[7]
    absent.crash()
    mesh.run_until(lambda: not peers[0].gossip.members["p7"].status.living, 20.0)
    holders.use(peers[0], 2)
    mesh.run_until(lambda: holders.uses(peers[:7]) == {2}, 3.0)
    mesh.run_for(1.0)

    with pytest.raises(Conflict, match=r"key 1 is still needed by p7 \(dead\)"):
        holders.remove(peers[4], 1)
    with pytest.raises(Conflict, match="key 2 is in use here"):
        holders.remove(peers[4], 2)
    assert holders.accepted(peers[:7]) == {(1, 2)}

    absent.restart()
    mesh.run_until(lambda: holders.uses(peers) == {2}, 10.0)
    mesh.run_for(1.0)
    holders.remove(peers[4], 1)
    mesh.run_until(lambda: holders.accepted(peers) == {(2,)}, 3.0)
    assert holders.files["p7"] == ring(TWO)


def test_records_of_the_dead_may_be_dropped_and_their_keys_are_remembered() -> None:
    """A member's keys count as long as the member is listed, even after its records are dropped."""
    mesh = Mesh(3, part_for=5.0, dead_for=60.0)
    holders = KeyHolders(mesh, ring(ONE, TWO))
    peers = mesh.add_peers(3, apart=0.5)
    mesh.run_for(3.0)
    peers[2].crash()
    mesh.run_until(lambda: "p2" not in peers[0].gossip.parts, 60.0)
    holders.use(peers[0], 2)
    mesh.run_for(1.0)
    with pytest.raises(Conflict, match=r"key 1 is still needed by p2 \(dead\)"):
        holders.remove(peers[0], 1)

    mesh.run_until(lambda: "p2" not in peers[0].gossip.members, 200.0)
    holders.remove(peers[0], 1)
    assert set(holders[peers[0]].heard.names) == {"p1"}


@pytest.mark.long
def test_a_part_of_the_mesh_that_was_cut_off_follows_when_it_is_back() -> None:
    """A decision made during a partition reaches the other side afterwards.

    Until then, the old key cannot be removed.
    """
    mesh, holders, peers = keyed_mesh(ring(ONE))
    holders.add(peers, TWO)
    mesh.run_for(1.0)
    cut = mesh.cut(peers[:4], peers[4:])
    mesh.run_for(60.0)
    holders.use(peers[0], 2)
    mesh.run_for(5.0)
    assert holders.uses(peers[:4]) == {2}
    assert holders.uses(peers[4:]) == {1}
    with pytest.raises(Conflict, match=r"p4 \(dead\), p5 \(dead\), p6 \(dead\), p7 \(dead\)"):
        holders.remove(peers[0], 1)

    cut.remove()
    mesh.run_until(lambda: mesh.converged(peers), 10.0)
    mesh.run_until(lambda: holders.uses(peers) == {2}, 5.0)
    holders.remove(peers[6], 1)
    mesh.run_until(lambda: holders.accepted(peers) == {(2,)}, 3.0)


@pytest.mark.long
def test_later_decisions_win_on_whichever_side() -> None:
    """If operators decide on both sides of a partition, the later decision applies to all."""
    mesh, holders, peers = keyed_mesh(ring(ONE, TWO, key(3)))
    cut = mesh.cut(peers[:4], peers[4:])
    mesh.run_for(40.0)
    holders.use(peers[0], 2)
    mesh.run_for(5.0)
    holders.use(peers[4], 3)
    mesh.run_for(5.0)
    cut.remove()

    mesh.run_until(lambda: holders.uses(peers) == {3}, 20.0)
    mesh.run_for(5.0)
    assert holders.uses(peers) == {3}


def test_a_key_that_is_used_and_removed_at_once_is_removed() -> None:
    """If operators use and remove a key at the same moment, all peers agree to remove it."""
    mesh, holders, peers = keyed_mesh(ring(ONE, TWO))
    holders.use(peers[0], 2)
    holders.remove(peers[4], 2)

    mesh.run_until(lambda: holders.accepted(peers) == {(1,)}, 10.0)
    assert holders.uses(peers) == {1}
    mesh.run_until(lambda: mesh.converged(peers), 10.0)


def test_one_that_lacks_the_key_in_use_says_so_and_follows_when_it_has_it(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """A peer without the key in use reports this, and uses the key once it is added."""
    mesh, holders, peers = keyed_mesh(ring(ONE))
    holders.add(peers[:7], TWO)
    mesh.run_for(1.0)
    holders.use(peers[0], 2, force=True)
    mesh.run_for(5.0)
    assert holders.uses(peers[:7]) == {2}
    assert total([peers[7]], "refused_key") > 0
    holders.add([peers[7]], TWO)

    mesh.run_until(lambda: holders.uses(peers) == {2}, 20.0)


# Migration from plain text


@pytest.mark.long
def test_a_mesh_goes_from_plain_text_to_a_key_in_steps() -> None:
    """Restarts one by one, one command to use the key, and one to remove plain text are enough.

    No member is declared dead meanwhile.
    """
    mesh = Mesh(5)
    holders = KeyHolders(mesh, ring(ONE, use=PLAIN, plain=True))
    for number in range(PEERS):
        holders.files[f"p{number}"] = None
    peers = mesh.add_peers(PEERS, apart=0.3)
    mesh.run_until(lambda: mesh.converged(peers), 10.0)
    for number, peer in enumerate(peers):
        if number == 5:
            with pytest.raises(
                Conflict, match=r"key 1 is not accepted yet by p5 \(has not announced"
            ):
                holders.use(peers[0], 1)
        holders.files[peer.name] = holders.default
        peer.leave()
        mesh.run_for(2.0)
        peer.start([peers[number - 1].address])
        mesh.run_for(2.0)
    with pytest.raises(Conflict, match="plain text is in use here"):
        holders.remove(peers[0], PLAIN)

    holders.use(peers[0], 1)
    mesh.run_until(lambda: holders.uses(peers) == {1}, 3.0)
    mesh.run_for(1.0)
    holders.remove(peers[2], PLAIN)
    mesh.run_until(lambda: holders.accepted(peers) == {(1,)}, 3.0)

    assert mesh.events(MemberFailed) == []
    assert total(peers, "refused_key") <= PEERS
    mesh.run_until(lambda: mesh.converged(peers), 5.0)


@pytest.mark.parametrize("away", [0.0, 40.0], ids=["at once", "after its records were dropped"])
def test_what_a_member_said_in_an_earlier_life_does_not_count(away: float) -> None:
    """A member that restarts without its key file does not count as one that has the key."""
    mesh = Mesh(1, part_for=5.0)
    holders = KeyHolders(mesh, ring(ONE, use=PLAIN, plain=True))
    peers = mesh.add_peers(3, apart=0.5)
    mesh.run_for(3.0)
    peers[1].crash()
    mesh.run_for(away)
    assert ("p1" in peers[0].gossip.parts) is (away == 0.0)
    holders.files["p1"] = None
    peers[1].start([peers[0].address])
    mesh.run_for(3.0)

    with pytest.raises(Conflict, match=r"by p1 \(has not announced its keys\): add"):
        holders.use(peers[0], 1)


def test_plain_text_is_not_removed_while_a_member_sends_it() -> None:
    """The error names a member without a key file."""
    mesh = Mesh(5)
    holders = KeyHolders(mesh, ring(ONE, use=PLAIN, plain=True))
    holders.files["p1"] = None
    peers = mesh.add_peers(2, apart=0.3)
    mesh.run_for(3.0)
    holders.use(peers[0], 1, force=True)

    with pytest.raises(Conflict, match=r"plain text is still needed by p1 \(has not announced"):
        holders.remove(peers[0], PLAIN)


def test_the_way_back_to_plain_text_is_taken_at_each_peer() -> None:
    """A decision for plain text applies only to the peer that receives it, and stays there."""
    mesh, holders, peers = keyed_mesh(ring(ONE), peers=3)
    for peer in peers:
        holders.act(peer, lambda keys, now: keys.add_plain(now))
    mesh.run_for(1.0)
    holders.use(peers[0], PLAIN)
    mesh.run_for(10.0)
    assert [holders[peer].ring.use for peer in peers] == [PLAIN, 1, 1]
    for peer in peers[1:]:
        holders.use(peer, PLAIN)
    mesh.run_for(5.0)
    assert holders.uses(peers) == {PLAIN}


@pytest.mark.long
def test_what_only_looks_like_a_decision_is_never_carried_out() -> None:
    """A forged decision, possible while plain text is accepted, is never carried out.

    This is also true after plain text was removed, for peers that stored it and for peers that
    receive it later.
    """
    mesh, holders, peers = keyed_mesh(ring(ONE, TWO, use=PLAIN, plain=True), peers=3)
    signers = [PLAIN_NAMED, (1, ONE.fingerprint), (2, TWO.fingerprint), (3, b"none")]

    def forge(stamp: int) -> None:
        for signer in signers:
            stamp += 1
            removal = KeyDecision(stamp, KeyVerb.REMOVE, (2, TWO.fingerprint), signer)
            use = KeyDecision(stamp, KeyVerb.USE, PLAIN_NAMED, signer)
            decisions = KeyDecisions(use, {removal.key: removal})
            forger.publish(KEYS_RECORD, KeyRecord({PLAIN: b""}, PLAIN, decisions).encode())
            mesh.run_for(3.0)
            assert forger.gossip.parts["forger"].head == peers[2].gossip.parts["forger"].head
            assert holders.accepted(peers) == {(0, 1, 2)}

    holders.files["forger"] = None
    forger = mesh.add("forger", seeds=[peers[0].address])
    mesh.run_for(1.0)
    forge(SOON)
    holders.use(peers[0], 1, force=True)
    mesh.run_for(1.0)
    forge(SOON + 100)
    assert holders.uses(peers) == {1}

    holders.remove(peers[0], PLAIN, force=True)
    mesh.run_for(1.0)
    peers[2].restart()
    mesh.run_for(5.0)
    assert "forger" in peers[2].gossip.parts
    assert holders.accepted(peers) == {(1, 2)}
    assert holders.uses(peers) == {1}
    assert holders[peers[0]].refused > 0


def test_a_decision_is_believed_once_its_key_is_there(caplog: pytest.LogCaptureFixture) -> None:
    """A peer without the key that signed a decision checks the decision when it gets that key."""
    mesh, holders, peers = keyed_mesh(ring(ONE), peers=3)
    holders.add(peers[:2], TWO)
    mesh.run_for(1.0)
    # This peer cannot change its file, so it continues to send with key 1.
    holders.full = {"p1"}
    holders.use(peers[0], 2, force=True)
    mesh.run_for(1.0)
    assert [holders[peer].ring.use for peer in peers] == [2, 1, 1]
    assert f"the mesh encrypts with key 2 ({TWO.fingerprint.hex()}), which this peer" in caplog.text

    peers[0].crash()
    holders.add(peers[2:], TWO)
    assert holders[peers[2]].ring.use == 2


# Decisions are kept


def test_an_absent_member_brings_no_earlier_decision_back() -> None:
    """An absent member that returns with an older decision does not replace the latest one.

    The other members have restarted meanwhile.
    """
    mesh, holders, peers = keyed_mesh(ring(ONE, TWO, key(3)), peers=3)
    holders.use(peers[0], 2)
    mesh.run_for(2.0)
    peers[2].crash()
    mesh.run_for(1.0)
    holders.use(peers[0], 3)
    mesh.run_for(1.0)
    for peer in peers[:2]:
        peer.crash()
    for peer in peers[:2]:
        peer.restart(seeds=[peers[1].address])
    mesh.run_for(5.0)
    peers[2].restart(seeds=[peers[0].address])
    mesh.run_until(lambda: holders.uses(peers) == {3}, 30.0)
    mesh.run_for(5.0)
    assert holders.uses(peers) == {3}


def test_a_removal_reaches_who_was_away_when_all_others_restarted() -> None:
    """After a leak, even a member that was away during the removal gives up the key."""
    mesh, holders, peers = keyed_mesh(ring(ONE, TWO, use=2), peers=3)
    peers[2].crash()
    mesh.run_for(1.0)
    holders.remove(peers[0], 1)
    mesh.run_for(1.0)
    for peer in peers[:2]:
        peer.crash()
    for peer in peers[:2]:
        peer.restart(seeds=[peers[1].address])
    mesh.run_for(5.0)
    peers[2].restart(seeds=[peers[0].address])
    mesh.run_until(lambda: holders.accepted(peers) == {(2,)}, 30.0)


def test_a_recorded_removal_is_not_carried_out_after_a_restart() -> None:
    """A removal that was reversed has no effect if it is recorded and replayed in plain text."""
    mesh, holders, peers = keyed_mesh(ring(ONE, TWO, use=PLAIN, plain=True), peers=3)
    holders.remove(peers[0], 2, force=True)
    mesh.run_for(1.0)
    recorded = peers[0].gossip.parts["p0"].records[KEYS_RECORD]
    holders.add(peers, TWO)
    mesh.run_for(1.0)
    assert holders.accepted(peers) == {(0, 1, 2)}

    peers[2].restart()
    life = peers[2].gossip.epoch
    update = encode_delta("outsider", life, 0, [(KEYS_RECORD, recorded)])
    body = encode_body("outsider", life, [], [update])
    peers[2].receive(ChecksumSeal("default").seal(body, life), ("10.9.9.9", 7940))
    assert "outsider" in peers[2].gossip.parts
    mesh.run_for(5.0)
    assert holders.accepted(peers) == {(0, 1, 2)}


# Strangers


def test_a_wrong_key_is_reported_at_both_ends_and_changes_nothing() -> None:
    """Mesh and newcomer each report the foreign key once a minute, and count every refusal."""
    mesh, holders, peers = keyed_mesh(ring(ONE), peers=3)
    roots = {peer.gossip.root for peer in peers}
    holders.files["stranger"] = ring(key(1, "another"))
    stranger = mesh.add("stranger", seeds=[peers[0].address])
    mesh.run_for(50.0)

    assert {peer.gossip.root for peer in peers} == roots
    assert not stranger.gossip.members
    assert not stranger.gossip.joined
    assert total(peers, "refused_key") > 5
    assert total([stranger], "refused_key") > 0
    told = refused_keys(mesh, peers)
    assert 1 <= len(told) <= 2
    assert set(told) == {(1, True)}
    assert refused_keys(mesh, [stranger])


def test_who_seals_with_a_key_that_went_is_told_in_one_it_accepts() -> None:
    """A peer that seals with a removed key is notified in a key that it accepts."""
    mesh, holders, peers = keyed_mesh(ring(TWO), peers=3)
    holders.files["late"] = ring(ONE, TWO)
    late = mesh.add("late", seeds=[peers[0].address])
    mesh.run_for(10.0)

    assert [event for _, peer, event in mesh.events(OwnKeyRefused) if peer is late]
    assert late.gossip.joined


def test_a_peer_without_a_key_file_is_kept_out() -> None:
    """Where a key is required, plain datagrams and streams are refused; both sides report it."""
    mesh, holders, peers = keyed_mesh(ring(ONE), peers=3)
    roots = {peer.gossip.root for peer in peers}
    holders.files["open"] = None
    plain = mesh.add("open", seeds=[peers[0].address])
    mesh.run_for(10.0)

    assert {peer.gossip.root for peer in peers} == roots
    assert not plain.gossip.members
    assert set(refused_keys(mesh, peers)) == {(PLAIN, False)}
    assert set(refused_keys(mesh, [plain])) == {(1, False)}


def test_foreign_datagrams_are_not_answered() -> None:
    """An answer could be recorded and replayed to others; streams say for whom they are meant."""
    mesh, _, peers = keyed_mesh(ring(ONE), peers=1)
    datagram = ChecksumSeal("default").seal(encode_body("x", 1, [Ping(1, "")], []), 0)
    before = peers[0].gossip.statistics()
    for number in range(5000):
        peers[0].receive(datagram, (f"10.9.{number // 250}.{number % 250}", 7940))
    after = peers[0].gossip.statistics()

    assert after["refused_key"] - before["refused_key"] == 5000
    assert after["datagrams_sent"] == before["datagrams_sent"]
    assert len(refused_keys(mesh, peers)) <= 64


# Replays and nonces


@pytest.mark.long
def test_replayed_datagrams_change_nothing() -> None:
    """After replaying every datagram ever sent, to all peers, the state is unchanged.

    This includes a restarted peer, and a member that left and was forgotten.
    """
    mesh = Mesh(1, left_for=5.0, part_for=2.0, tombstone_for=10.0)
    KeyHolders(mesh, ring(ONE))
    peers = mesh.add_peers(4, apart=0.1)
    mesh.run_until(lambda: mesh.converged(peers), 10.0)
    recorded: list[Packet] = []
    mesh.fabric.observer = recorded.append
    for number in range(10):
        peers[number % 4].publish("k", bytes([number]))
        mesh.run_for(0.5)
    peers[3].leave()
    mesh.run_for(3.0)
    peers[2].restart()
    mesh.run_until(lambda: mesh.converged(peers[:3]), 10.0)
    mesh.run_until(lambda: all("p3" not in peer.gossip.members for peer in peers[:3]), 60.0)
    mesh.run_until(lambda: mesh.converged(peers[:3]), 60.0)
    mesh.run_for(30.0)
    datagrams = [packet for packet in recorded if packet.kind is PacketKind.UDP]
    roots = {peer.gossip.root for peer in peers[:3]}
    events = len(mesh.events(MemberSuspected, MemberFailed))
    records = {name: dict(part.records) for name, part in peers[0].gossip.parts.items()}
    refused = total(peers[:3], "refused_replay")
    mesh.fabric.observer = None

    assert len(datagrams) > 100
    for packet in datagrams:
        for peer in peers[:3]:
            peer.receive(packet.data, packet.source)
    assert all("p3" not in peer.gossip.members for peer in peers[:3])
    mesh.run_for(20.0)

    assert total(peers[:3], "refused_replay") - refused > len(datagrams) // 2
    assert {peer.gossip.root for peer in peers[:3]} == roots
    assert len(mesh.events(MemberSuspected, MemberFailed)) == events
    assert records == {n: dict(part.records) for n, part in peers[0].gossip.parts.items()}


@pytest.mark.long
def test_no_nonce_comes_twice_in_a_mesh_that_lives_and_restarts() -> None:
    """No pair of salt and counter repeats, across peers, restarts and rotations."""
    mesh = Mesh(2)
    holders = KeyHolders(mesh, ring(ONE))
    peers = mesh.add_peers(4, apart=0.2)
    mesh.run_for(3.0)
    for peer in peers:
        peer.publish("k", bytes(9000))
        peer.restart()
        mesh.run_for(2.0)
    holders.add(peers, TWO)
    mesh.run_for(1.0)
    holders.use(peers[0], 2)
    mesh.run_for(2.0)

    # The key's id; then fingerprint, salt and counter.
    nonces = {(data[4], data[21:45]) for data in holders.sealed}
    assert len(holders.sealed) > 200
    assert {data[4] for data in holders.sealed} == {1, 2}
    assert len(nonces) == len(holders.sealed)


@pytest.mark.long
@pytest.mark.parametrize("is_outbid", [False, True])
def test_the_mesh_soon_accepts_a_peer_whose_counters_are_restored(is_outbid):
    """Its epoch rises only if it has written since the snapshot."""
    mesh, _, peers = keyed_mesh(ring(ONE), peers=4)
    mesh.run_for(300.0)
    restored = peers[1].gossip.inside
    restored.context.seal._lasting.counter = 0
    if is_outbid:
        restored.local_member.raise_epoch(restored.context.me.epoch, mesh.now)
    mesh.run_for(15.0)
    refused = total(peers, "refused_replay")
    mesh.run_for(60.0)

    assert total(peers, "refused_replay") == refused
    assert bool(refused) is not is_outbid
    assert not mesh.events(MemberFailed)
    assert not any(peer.gossip.inside.paths.faults for peer in peers)


@pytest.mark.parametrize("peers", [2, 4])
@pytest.mark.parametrize("before", ["removed", "renewed"])
def test_a_restored_peer_returns_without_streams(before, peers):
    """No accusation reaches a removed peer, and one soon after a renewal brings no new salt."""
    mesh, _, (*others, restored) = keyed_mesh(ring(ONE), peers=peers)
    context = restored.gossip.inside.context
    context.seal._lasting.counter += 100_000
    mesh.run_for(10.0)
    if before == "removed":
        mesh.cut(others, [restored])
        restored.pause()
        mesh.run_for(40.0)
        assert others[0].gossip.remove(restored.name, mesh.now)
        mesh.run_for(5.0)
        mesh.heal()
    else:
        context.outbox._renewed_at = mesh.now
    context.seal._lasting.counter = 0
    mesh.cut_one_way(others, [restored], kind="stream")
    mesh.cut_one_way([restored], others, kind="stream")
    if before == "removed":
        restored.resume()
    mesh.run_for(45.0)

    assert total(others, "refused_replay")
    assert mesh.complete()


# Full disks and invalid records


def test_without_a_disk_a_key_is_removed_but_not_used(caplog: pytest.LogCaptureFixture) -> None:
    """A peer that cannot write its key file keeps its key, so no other peer removes that key."""
    mesh, holders, peers = keyed_mesh(ring(ONE, TWO), peers=3)
    holders.full = {"p2"}
    holders.use(peers[0], 2)
    mesh.run_for(3.0)

    assert [holders[peer].ring.use for peer in peers] == [2, 2, 1]
    assert "could not save the mesh's key rotation: no room is left on the disk" in caplog.text
    with pytest.raises(Conflict, match="key 1 is still needed by p2:"):
        holders.remove(peers[0], 1)

    holders.full = set()
    holders.use(peers[0], 2)
    mesh.run_until(lambda: holders.uses(peers) == {2}, 3.0)

    holders.full = {"p2"}
    holders.remove(peers[0], 1)
    mesh.run_for(1.0)
    assert holders.accepted(peers) == {(2,)}
    assert holders.files["p2"] == ring(ONE, TWO, use=2)
    holders.full = set()
    holders.use(peers[2], 2)  # repeats the decision, and completes it
    assert holders.files["p2"] == ring(TWO)


@pytest.mark.parametrize("record", [b"", b"\x80", b"junk", bytes(3000)])
def test_a_record_that_is_no_updates_of_keys_is_counted(record: bytes) -> None:
    """A member with an invalid record counts as one that has not sent its keys."""
    mesh, holders, peers = keyed_mesh(ring(ONE, TWO), peers=2)
    peers[1].publish(KEYS_RECORD, record)
    mesh.run_for(1.0)

    assert holders[peers[0]].refused == 1
    with pytest.raises(Conflict, match=r"p1 \(has not announced its keys\)"):
        holders.use(peers[0], 2)


def test_what_owners_said_that_never_were_members_is_forgotten() -> None:
    """Records of owners that were never members are dropped after a while."""
    mesh = Mesh(1, part_for=5.0)
    holders = KeyHolders(mesh, ring(ONE, TWO))
    peers = mesh.add_peers(2, apart=0.3)
    mesh.run_for(2.0)
    said = KeyRecord(ring(ONE).accepted, 1, KeyDecisions()).encode()
    for number in range(20):
        update = encode_delta(f"nobody-{number}", 1_767_225_600_000, 0, [(KEYS_RECORD, said)])
        peers[1].gossip.inside.broadcaster.send(
            peers[0].address, peers[0].gossip.epoch, [], [update]
        )
    peers[1].drain()
    mesh.run_for(1.0)
    assert len(list(holders[peers[0]].heard.names)) == 21
    mesh.run_for(60.0)

    assert set(holders[peers[0]].heard.names) == {"p1"}


def test_a_decision_from_a_clock_days_ahead_is_not_taken() -> None:
    """Otherwise no later decision could ever replace it."""
    mesh, holders, peers = keyed_mesh(ring(ONE, TWO), peers=2)
    stamp = (1_767_225_600_000 + 3 * 86_400_000) << 16
    decision = KeyDecision(stamp, KeyVerb.USE, (2, TWO.fingerprint)).signed("default", TWO)
    record = KeyRecord(ring(ONE, TWO).accepted, 1, KeyDecisions(decision))
    peers[1].publish(KEYS_RECORD, record.encode())
    mesh.run_for(1.0)

    assert holders[peers[0]].ring.use == 1
    assert holders[peers[0]].refused == 1


def test_another_key_of_the_same_id_is_not_the_key() -> None:
    """Two peers that each created their own key 2 do not have the same key."""
    mesh, holders, peers = keyed_mesh(ring(ONE), peers=2)
    holders.add([peers[0]], TWO)
    holders.add([peers[1]], Key(2, bytes(32)))
    mesh.run_for(1.0)

    with pytest.raises(Conflict, match="key 2 is not accepted yet by p1"):
        holders.use(peers[0], 2)
    with pytest.raises(Conflict, match="has a different key 2"):
        holders.add([peers[1]], TWO)
