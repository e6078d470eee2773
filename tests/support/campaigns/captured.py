"""The traffic of a simulated mesh: raw material for fuzzing.

In this mesh, peers join, register, override, crash, restart and leave, so the traffic has every
kind of message, update and frame. One peer runs a next version (future.py), which adds longer forms
and unknown kinds.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from random import Random
from unittest.mock import patch

from virtual.future import FAMILY, NextVersion

from gossamer.gossip import Address, Exchange, Gossip, GossipConfig, decode, encode, join_tail
from gossamer.gossip.envelope import ChecksumSeal, Refused
from gossamer.gossip.messages import Packed
from gossamer.peers.model import Override
from gossamer.peers.state.records import instance_record_key, remote_op_record_key
from gossamer.peers.state.records._record_format import Record, encode_record
from gossamer.peers.state.registry.entries._remote_op_format import (
    RemoteOp,
    RemoteOpKind,
    encode_remote_op,
    report_tail,
)
from gossamer.simulations import Block, Mesh

SEAL = ChecksumSeal("default")
TARGET = "p0"


@dataclass
class Captured:
    """Bodies without their seals, and the identity of the peer that received them."""

    datagrams: list[bytes] = field(default_factory=list)
    """All datagrams that any peer received."""
    told: list[bytes] = field(default_factory=list)
    """The datagrams that the target received, in order."""
    inbound: list[list[bytes]] = field(default_factory=list)
    """For each conversation, the frames that the called peer received."""
    outbound: list[list[bytes]] = field(default_factory=list)
    """For each conversation, the frames that the calling peer received."""
    records: list[bytes] = field(default_factory=list)
    epoch: int = 0
    nonce: int = 0
    now: float = 0.0

    def core(self, seed: int = 1) -> Gossip:
        """Return a core with the identity of the target, which has received the same datagrams."""
        core = Gossip(
            GossipConfig(name=TARGET, sender_datagrams=10**8, sender_updates=10**8),
            epoch=self.epoch,
            nonce=self.nonce,
            advertise=("10.0.0.1", 7940),
            rng=Random(seed),
            now=self.now,
        )
        for number in range(40):
            core.publish(f"i\norders\nmine-{number}", self.records[0], self.now)
        for body in self.told:
            core.receive(SEAL.seal(body, self.epoch), ("10.0.0.2", 7940), self.now)
        core.tick(self.now + 0.1)
        core.take_output(self.now + 0.1)
        return core


def record(port: int = 80, stamp: int = 1, padding: int = 0) -> bytes:
    """Return a registration as an owner publishes it; `padding` is bytes of metadata."""
    metadata = tuple((f"k{number}", "v" * 1000) for number in range(padding // 1000))
    moment = 1_767_225_600_000
    return encode_record(
        Record(
            stamp, "UP", "10.1.2.3", port, ("v2",), metadata, 1, "z1", None, moment, moment,
            None, 0,
        )
    )  # fmt: skip


def intervention(kind: RemoteOpKind = RemoteOpKind.STATUS) -> bytes:
    """Return a remote operation: a peer's decision on another peer's instance."""
    override = Override("DOWN", "sick", "ops", None) if kind is RemoteOpKind.STATUS else None
    return encode_remote_op(RemoteOp(9, kind, "p1", 5, override, 1_767_225_600_000))


def report() -> bytes:
    """Return a report: the health of an instance, sent by a peer that does not own it."""
    tail = report_tail("DOWN", "refused")
    return encode_remote_op(
        RemoteOp(9, RemoteOpKind.REPORT, "p1", 5, None, 1_767_225_600_000, tail)
    )


def decoded(data: bytes) -> list[object]:
    """Return the items of an array."""
    items = decode(data)
    assert isinstance(items, list)
    return items


@contextmanager
def _listening(captured: Captured) -> Iterator[None]:
    hear, read = Gossip.receive, Exchange.receive
    conversations: dict[int, tuple[Exchange, list[bytes]]] = {}

    def note_datagram(self: Gossip, datagram: bytes, sender: Address, now: float) -> None:
        try:
            body = SEAL.open(datagram)[1]
        except Refused:
            body = b""
        if body:
            captured.datagrams.append(body)
            if self.name == TARGET:
                captured.told.append(body)
        hear(self, datagram, sender, now)

    def note_frame(self: Exchange, frame: bytes, now: float) -> None:
        if id(self) not in conversations:
            frames: list[bytes] = []
            conversations[id(self)] = self, frames
            (captured.inbound if self.purpose == "inbound" else captured.outbound).append(frames)
        body = SEAL.open(frame)[1]
        match decode(body):
            case [Packed.KIND, bytes(packed), *_]:  # the later version appends items
                body = Packed(packed).unpack()  # else no change would get past zlib's checksum
        conversations[id(self)][1].append(body)
        read(self, frame, now)

    with (
        patch.object(Gossip, "receive", note_datagram),
        patch.object(Exchange, "receive", note_frame),
    ):
        yield


@cache
def capture(seed: int = 1) -> Captured:
    """Run the mesh and return its traffic; equal seeds give equal traffic."""
    captured = Captured()
    captured.records = [
        record(),
        record(8080, 7, 3000),
        intervention(),
        intervention(RemoteOpKind.REMOVE),
        intervention(RemoteOpKind.CLEAR),
        report(),
        join_tail(decoded(record()), encode(["http", 9, "ok", "later"])),
    ]
    mesh = Mesh(seed, inbound_exchanges=2, part_for=30.0)
    later = NextVersion(mesh, ["p1"])
    with _listening(captured), later.speaking():
        mesh.add_peers(3)
        mesh.add_peers(3, apart=0.2)
        mesh.run_for(3.0)
        mesh["p1"].publish(FAMILY, b"of a later family")
        later.tell(mesh["p1"], "of a later kind")
        _live(mesh)
        with patch("gossamer.gossip.sync._state_diff._HEADS_AT_ONCE", 1):
            mesh.add_peers(2)
            mesh.run_for(5.0)
    target = mesh[TARGET].gossip
    captured.epoch, captured.nonce = target.epoch, target.inside.context.me.nonce
    captured.now = mesh.now
    # Without duplicates: hundreds of pings differ only in their number.
    captured.datagrams = list(dict.fromkeys(captured.datagrams))
    return captured


def _live(mesh: Mesh) -> None:
    subject = ("orders", "orders-1")
    mesh["p1"].publish(instance_record_key(subject), record())
    mesh["p2"].publish(remote_op_record_key(subject), intervention())
    mesh["p3"].publish(instance_record_key(("big", "big-1")), record(padding=7000))
    for number in range(520):  # more than a log has room for
        mesh["p1"].publish(
            instance_record_key(("many", f"many-{number % 9}")), record(stamp=number)
        )
    receipt = mesh["p1"].gossip.confirm(2, mesh.now)
    mesh.run_for(2.0)
    assert receipt is not None
    mesh["p1"].withdraw(instance_record_key(subject))
    ahead = mesh.add("ahead", seeds=[mesh["p0"].address], skew=10 * 86_400.0)
    mesh["p4"].pause()
    mesh.run_for(4.0)
    mesh["p4"].resume()
    ahead.crash()
    _part(mesh)
    mesh["p5"].crash()
    mesh.add("tenant", address=mesh["p5"].address)
    mesh.run_for(5.0)
    mesh["p3"].crash()
    mesh["p3"].restart()
    mesh.run_for(2.0)
    mesh["p4"].publish(instance_record_key(subject), record())
    mesh.run_for(1.0)
    mesh["p4"].leave()
    mesh.run_for(5.0)
    # One peer drops that part before the others, so that anti-entropy tells them.
    replicas = mesh["p2"].gossip.inside.replicas
    replicas.absent_owners["p4"] = mesh["p2"].gossip.parts["p4"].epoch
    mesh["p2"].gossip.parts["p4"].departed_at = mesh.now - 30.0
    mesh.run_for(55.0)  # until the parts of ended peers are dropped


def _part(mesh: Mesh) -> None:
    with mesh.cut([mesh["p0"], mesh["p1"], mesh["p2"]], [mesh["p3"], mesh["p4"], mesh["p5"]]):
        mesh["p5"].publish(instance_record_key(("orders", "cut")), record(81))
        mesh["p0"].publish(instance_record_key(("orders", "own")), record(82))
        mesh.run_for(20.0)
    mesh.run_for(5.0)
    with mesh.cut([mesh["p0"]], [mesh["p1"]]):
        mesh.run_for(8.0)
    with mesh.fabric.add(Block("udp", [mesh["p2"].address[0]])):
        mesh.run_for(5.0)
    mesh.run_for(5.0)
