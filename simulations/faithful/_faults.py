"""Faults of networks and hosts with a duration; each function returns a callback to undo it."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from gossamer.simulations import Block, Duplication, Lag, Loss, ProcessState, Reordering, Rule
from gossamer.simulations.scenario import BlockAction, DisturbAction

from ._world import World

Undo = Callable[[], object]


def partition(world: World, sides: Sequence[Sequence[int]], *, one_way: bool) -> Undo:
    """Partition the network between the sides; if `one_way`, only from the first to the second."""
    peers = [[world.peers[peer] for peer in side] for side in sides]
    guard = world.mesh.cut_one_way(*peers) if one_way else world.mesh.cut(*peers)
    barrier = world.reach.raise_barrier(sides, one_way=one_way)
    if world.measures is not None:
        world.measures.heals.parted()
    world.reach_changed()

    def undo() -> None:
        guard.remove()
        world.reach.lift(barrier)
        world.reach_changed()
        if not world.reach.is_partitioned and world.measures is not None:
            world.measures.heals.healed()

    return undo


def add_rules(world: World, rules: Sequence[Rule]) -> Undo:
    """Add rules to the network."""
    guards = [world.mesh.fabric.add(rule) for rule in rules]

    def undo() -> None:
        for guard in guards:
            guard.remove()

    return undo


def block(world: World, peers: Sequence[int], action: BlockAction, hosts: Sequence[str]) -> Undo:
    """Block one transport of the peers, which are all those of the hosts."""
    undo = add_rules(world, [Block(action.transport, hosts, above=action.above)])
    # The first packets of a connection are small.
    if action.transport == "udp" or action.above:
        return undo
    for peer in peers:
        world.reach.block_streams(peer)

    def end() -> None:
        for peer in peers:
            world.reach.unblock_streams(peer)
        undo()

    return end


def silence(world: World, peers: Sequence[int], undo: Undo) -> Undo:
    """Mark the peers as unreachable until `undo`, which removes the cause."""
    for peer in peers:
        world.reach.silence(peer)
    world.reach_changed()

    def end() -> None:
        for peer in peers:
            world.reach.unsilence(peer)
        undo()
        world.reach_changed()

    return end


def disturbance(action: DisturbAction, hosts: Sequence[str], later: float) -> list[Rule]:
    """Return the rules of a disturbance; reordered packets are `later` seconds late."""
    rules: list[Rule] = []
    if action.loss:
        rules.append(Loss(action.loss, hosts))
    if action.duplication:
        rules.append(Duplication(action.duplication, hosts))
    if action.reordering:
        rules.append(Reordering(action.reordering, later, hosts))
    if action.lag_ms:
        rules.append(Lag(action.lag_ms / 1000, hosts))
    return rules


def pause(world: World, peers: Sequence[int]) -> Undo:
    """Pause the running processes; the undo resumes those that have not ended in the meantime."""
    lives = {peer: world.registries[peer] for peer in peers if world.active[peer]}
    for peer in lives:
        world.pause(peer)
    world.reach_changed()

    def undo() -> None:
        for peer, life in lives.items():
            if world.peers[peer].state is ProcessState.PAUSED and world.registries[peer] is life:
                world.resume(peer)
        world.reach_changed()

    return undo


def slow(world: World, peers: Sequence[int], seconds: float) -> Undo:
    """Let the peers need `seconds` for each packet."""
    slowed = world.cores(peers)
    for peer in slowed:
        peer.slow_down(seconds)

    def undo() -> None:
        for peer in slowed:
            peer.speed_up()

    return undo


def skew(world: World, peers: Sequence[int], seconds: float) -> Undo:
    """Set the hosts' wall clocks ahead by `seconds`."""
    for core in world.cores(peers):
        core.skew += seconds

    def undo() -> None:
        for core in world.cores(peers):
            core.skew -= seconds

    return undo
