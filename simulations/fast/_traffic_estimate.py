"""Computes the traffic of a peer, from the sizes of datagrams that the protocol's own code sends.

Two peers are enough to measure sizes, if their names are as long as most names of the mesh.
"""

from dataclasses import dataclass, replace
from math import exp
from random import Random

from gossamer.gossip import Gossip, GossipConfig
from gossamer.gossip.envelope import ChecksumSeal
from gossamer.gossip.membership import coordinate_bytes
from gossamer.gossip.messages import decode_body
from gossamer.peers.model import Registration
from gossamer.peers.state.registry import Registry
from gossamer.simulations import Address, host_address
from gossamer.simulations.report import Traffic

from ._rumor_spread import RumorRule

# 2026-01-01, in milliseconds.
_EPOCH = 1_767_225_600_000
_BEGIN = 1000.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes:
    """Bytes of payload, including the envelope."""

    ping: int
    ack: int
    rumor: int
    """The part of a datagram for one change of the registry."""
    bare: int
    """A datagram without any update."""


def measure_sizes(config: GossipConfig, zone: str, peers: int) -> Sizes:
    """Return the sizes in a mesh of `peers` peers."""
    first, second = (_core(config, zone, max(peers, 2) - number) for number in (1, 2))
    for core, other in ((first, second), (second, first)):
        core.acquaint([other.own_update], _BEGIN)
        core.join([other.address], _BEGIN)
    ping = _next(first, _BEGIN)
    second.receive(ping, first.address, _BEGIN + config.probe_interval)
    ack = _next(second, _BEGIN + config.probe_interval)
    registry = Registry(
        second,
        wall=lambda: _EPOCH / 1000,
        zone=zone,
        default_address=second.address[0],
    )
    registry.register(
        Registration(service="service-10", id="service-10-1000", port=20_000), _BEGIN + 2
    )
    datagram = _next(second, _BEGIN + 2)
    _, body = ChecksumSeal(config.cluster).open(datagram)
    rumor = sum(len(update) + 2 for update in decode_body(body).updates)
    return Sizes(ping=len(ping), ack=len(ack), rumor=rumor, bare=len(datagram) - rumor)


def _core(config: GossipConfig, zone: str, number: int) -> Gossip:
    address: Address = host_address(number)
    return Gossip(
        replace(config, name=f"p{number}", zone=zone),
        epoch=_EPOCH + number,
        nonce=number,
        advertise=address,
        rng=Random(number),
        now=_BEGIN,
    )


def _next(core: Gossip, now: float) -> bytes:
    """Return the next datagram that a core sends, and drop the rest of that output."""
    while not (output := core.take_output(now)).datagrams:
        now = output.deadline
        core.tick(now)
    return output.datagrams[0][1]


def traffic(
    rule: RumorRule,
    config: GossipConfig,
    loss: float,
    sizes: Sizes,
    peers: int,
    eager: float,
    in_rounds: float,
) -> Traffic:
    """Return the traffic of one peer: its probes, and its sends of updates.

    `eager` and `in_rounds` are the sends of each change. Updates in the same queue share the
    datagrams of a round.
    """
    if peers < 2:
        return _traffic(0.0, 0.0)
    arrives = 1 - loss
    pings = 1 / config.probe_interval
    # A failed probe continues through other peers, in four datagrams each: the request, the ping,
    # its ack, and the answer.
    relayed = (1 - arrives**2) * min(config.indirect_probes, peers - 2)
    legs = relayed * (1 + arrives + arrives**2 + arrives**3)
    most = rule.nodes / rule.round_interval
    rounds = most * (1 - exp(-rule.rate * in_rounds / most))
    eager_sent = rule.rate * eager
    if rule.in_bursts:
        eager_sent = (rule.arity + 1) / rule.gather
    datagrams = pings * (1 + arrives + legs) + eager_sent + rounds
    octets = (
        pings * (sizes.ping * (1 + legs) + sizes.ack * arrives + coordinate_bytes(peers))
        + sizes.bare * (eager_sent + rounds)
        + sizes.rumor * rule.rate * (eager + in_rounds)
    )
    return _traffic(datagrams, octets)


def _traffic(datagrams: float, octets: float) -> Traffic:
    return Traffic(
        datagrams_per_peer_per_second=datagrams,
        bytes_per_peer_per_second=octets,
        stream_bytes_per_peer_per_second=0.0,
        cpu_ms_per_peer_per_second=None,
    )
