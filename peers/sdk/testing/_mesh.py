"""Complete peers in one process; only the network between them is simulated."""

import random
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field
from typing import Any, Final

import trio

from gossamer.peers.model import BadInput, format_address
from gossamer.peers.runtime.peer import PauseSwitch, Peer, open_peer
from gossamer.peers.runtime.settings import PeerConfig
from gossamer.peers.sdk.embedding import WaitTimeout
from gossamer.simulations import MemoryHost, MemoryNetwork, host_address

# Each one is a complete peer; for larger meshes there is `gossamer simulate`.
PEERS_LIMIT: Final = 256

# Seconds; a hundred peers need less than two.
_AGREED_WITHIN: Final = 60.0
# Seconds between two comparisons of the peers.
_POLL_INTERVAL: Final = 0.005
# A peer joins through any seed that answers; three are enough.
_SEEDS: Final = 3


@dataclass(slots=True)
class _Slot:
    """The host and settings of a peer, which it keeps when it restarts."""

    ip: str
    settings: dict[str, Any]
    brake: PauseSwitch = field(default_factory=PauseSwitch)


class MemoryMesh:
    """Complete peers on an in-memory network; `memory_mesh` makes one.

    Methods take the index of a peer in `peers`; -1 is the last one.
    A crash, pause or partition takes effect at once; the other peers detect it as in production.
    """

    peers: list[Peer]
    """All peers; one that has crashed or left stays in its place until you restart it."""
    network: MemoryNetwork
    """The network between the peers, for faults that this class has no method for."""

    def __init__(
        self,
        network: MemoryNetwork,
        nursery: trio.Nursery,
        *,
        rng: random.Random,
        wall: Callable[[], float],
        settings: dict[str, Any],
    ) -> None:
        self.network = network
        self.peers = []
        self._nursery = nursery
        self._rng = rng
        self._wall = wall
        self._settings = settings
        self._places: list[_Slot] = []
        self._spare = 0

    @property
    def seeds(self) -> list[str]:
        """Addresses of up to three running peers, for `join` of `PeerConfig`."""
        running = [peer for peer in self.peers if peer.is_running]
        return [format_address(peer.address) for peer in running[:_SEEDS]]

    async def start(self, /, *, ip: str | None = None, **settings: Any) -> Peer:
        """Start one more peer, and return it when it serves; it joins the others automatically.

        `settings` of `PeerConfig` override those that you gave to `memory_mesh`.
        The peer at index N is named `peer-N`. Its host has the address `ip`, or an unused one.
        """
        number = len(self._places)
        place = _Slot(
            ip or host_address(number)[0],
            {"name": f"peer-{number}", **self._settings, **settings},
        )
        peer = await self._start(place)
        self._places.append(place)
        self.peers.append(peer)
        return peer

    async def restart(self, peer: int) -> Peer:
        """Restart a peer with the same name, host and settings, and return it when it serves.

        A peer that still runs crashes first. The new one takes its place in `peers`.
        """
        number = self._number(peer)
        self.crash(number)
        await self.peers[number].left()
        # The new epoch is the time in milliseconds, and must be higher than the earlier one.
        await trio.sleep(0.002)
        self.peers[number] = await self._start(self._places[number])
        return self.peers[number]

    def crash(self, peer: int) -> None:
        """Kill a peer as `kill -9` does: it sends no more messages. Its host continues to run.

        To let it leave gracefully, call `request_leave()` of the peer instead.
        """
        number = self._number(peer)
        self.peers[number].abort()
        self._places[number].brake.release()

    def pause(self, peer: int) -> AbstractContextManager[object]:
        """Suspend a peer as SIGSTOP does, until `resume` or the end of a `with` block.

        `with mesh.pause(2): …` resumes it at the end of the block. The paused peer still serves
        lookups, from its last state. They are degraded until half a minute after it resumes.
        """
        self._places[self._number(peer)].brake.pull()
        end = ExitStack()
        end.callback(self.resume, peer)
        return end

    def resume(self, peer: int) -> None:
        """Resume a paused peer; has no effect on others."""
        self._places[self._number(peer)].brake.release()

    def cut(self, *groups: Iterable[int]) -> None:
        """Partition the network between groups of peers; a single group loses all others.

        Peers in no group still reach all groups. Partitions add up until you call `heal`.
        """
        sides = [{self._number(peer) for peer in group} for group in groups]
        if len(sides) == 1:
            sides.append(set(range(len(self.peers))) - sides[0])
        if len(sides) < 2 or not all(sides):
            raise BadInput("groups", "a partition needs two sides: give groups such as [0, 1]")
        if len(set().union(*sides)) < sum(map(len, sides)):
            raise BadInput("groups", "a peer is in two groups: name each peer once")
        self.network.cut(*([self._places[each].ip for each in side] for side in sides))

    def heal(self) -> None:
        """Heal all partitions."""
        self.network.heal()

    async def agreed(self) -> None:
        """Return when all running peers list each other as alive, and show the same records.

        Raises `WaitTimeout` after a minute, for example during a partition.
        """
        await trio.lowlevel.checkpoint()
        ends_at = trio.current_time() + _AGREED_WITHIN
        # There is no event for a state of all peers, so compare them.
        while not self._agree():
            if trio.current_time() > ends_at:
                raise WaitTimeout(
                    f"the peers have not converged after {_AGREED_WITHIN:g} s: heal the network,"
                    " and resume the paused peers"
                )
            await trio.sleep(_POLL_INTERVAL)

    def host(self, ip: str | None = None) -> MemoryHost:
        """Return a host without a peer, for a peer that the tested program starts itself.

        Pass the host as `network` to `open_peer`, `run_in_thread` and the like, and `seeds` as
        `join`.
        """
        self._spare += 1
        return self.network.host(ip or host_address(PEERS_LIMIT + self._spare)[0])

    def _agree(self) -> bool:
        running = [peer for peer in self.peers if peer.is_running]
        names = {peer.name for peer in running}
        for peer in running:
            alive = {each.name for each in peer.members() if each.status == "alive"}
            if alive != names:
                return False
        reports = [peer.info() for peer in running]
        # The digests are equal as soon as the records have arrived, before lookups show them.
        if any(each.counters["unread_records"] for each in reports):
            return False
        return len(reports) <= 1 or (
            all(each.joined for each in reports) and len({each.root for each in reports}) == 1
        )

    def _number(self, peer: int) -> int:
        try:
            return range(len(self.peers))[peer]
        except IndexError:
            raise BadInput(
                "peer", f"there is no peer {peer}: this mesh has {len(self.peers)}, counted from 0"
            ) from None

    async def _start(self, place: _Slot) -> Peer:
        settings = {
            "bind": format_address((place.ip, host_address(0)[1])),
            "join": self.seeds,
            **place.settings,
        }
        peer: Peer = await self._nursery.start(self._live, PeerConfig(**settings), place)
        return peer

    async def _live(
        self, config: PeerConfig, place: _Slot, *, task_status: trio.TaskStatus[Peer]
    ) -> None:
        async with open_peer(
            config,
            network=self.network.host(place.ip),
            wall=self._wall,
            rng=random.Random(self._rng.getrandbits(64)),
            brake=place.brake,
        ) as peer:
            task_status.started(peer)
            await peer.left()
