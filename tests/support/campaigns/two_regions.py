"""Two regions of three peers, and the events in them.

Peers 0 and 1 are the bridges of `us`, and 3 and 4 those of `eu`. Peers 2 and 5 never fail:
instances are registered at peer 2, and each answer of peer 5 about them is checked.
"""

from collections.abc import Mapping

from virtual.promises import AGREE, APART, ENDED, KEPT, REPORTED
from virtual.regions import Regions

from campaigns.events import Kind
from gossamer.peers.state.regions._exports import GONE_FOR
from gossamer.simulations import Guard, Lag

PEERS = 6
BRIDGES = (0, 1, 3, 4)
_SERVICE = "orders"
# In seconds of virtual time: until a cut is noticed, and until all is well again.
_NOTICED, _SETTLED = 20.0, 40.0


class TwoRegions:
    """Has the methods of `SmallWorld` for the search; an impossible event returns False."""

    def __init__(self) -> None:
        self.regions = regions = Regions()
        self.peers = [*regions.add("us"), *regions.add("eu")]
        self.owner, self.reader = self.peers[2], self.peers[5]
        regions.settle()
        self.living: list[str] = []
        self.trace: list[tuple[str, int]] = []
        self._faults: dict[tuple[str, int], Guard] = {}
        self._severed_at = self._given_up_at = None
        self.export(2)
        regions.mesh.run_for(2)
        self._answers = regions.record(self.reader, "us", _SERVICE)
        self._checked = 1
        self._ended: set[str] = set()

    # Events

    def export(self, _: int) -> bool:
        self.living.append(f"i{len(self.trace)}-{len(self.living)}")
        self.regions.register(self.owner, _SERVICE, self.living[-1])
        return True

    def unexport(self, _: int) -> bool:
        if not self.living:
            return False
        self.regions.deregister(self.owner, _SERVICE, self.living.pop(0))
        return True

    def kill(self, who: int) -> bool:
        if who not in BRIDGES or not self.peers[who].running:
            return False
        self.regions.crash(self.peers[who], host=True)
        return True

    def renew(self, who: int) -> bool:
        if who in BRIDGES:
            seed = self.owner if who < 3 else self.reader
            self.regions.restart(self.peers[who], seeds=[seed.address])
        return who in BRIDGES

    def spoil(self, who: int, how: str) -> bool:
        if who not in BRIDGES or (how, who) in self._faults:
            return False
        mesh, core = self.regions.mesh, self.regions.both(self.peers[who])[how == "unlink"]
        self._faults[how, who] = (
            mesh.fabric.add(Lag(0.3, [core.address[0]]))
            if how == "slow"
            else mesh.cut([core], [each for each in mesh if each is not core])
        )
        return True

    def sever(self, _: int) -> bool:
        if self._severed_at is not None:
            return False
        self._faults["sever", 0], self._severed_at = self.regions.cut_off("us"), self.reader.now
        return True

    def mend(self, _: int) -> bool:
        faults, self._faults, self._severed_at = self._faults, {}, None
        for each in faults.values():
            each.remove()
        return bool(faults)

    def abandon(self, _: int) -> bool:
        if not self._is_lost():
            return False
        self.regions.directory(self.reader).give_up("us", self.reader.now)
        self.reader.drain()
        self._given_up_at = len(self._answers)
        return True

    # Checks

    def happen(self, kind: str, who: int, *, is_known: bool = False) -> bool:
        """Let an event happen, and check all answers since the last one."""
        if REGION_KINDS[kind].act(self, who) is False:
            return False
        self.trace.append((kind, who))
        self.regions.mesh.run_for(REGION_KINDS[kind].takes)
        self._check()
        return True

    def settle(self) -> None:
        """End all faults, and check that both regions agree."""
        self.mend(0)
        for who in BRIDGES:
            if not self.peers[who].running:
                self.renew(who)
        self.regions.mesh.run_for(_SETTLED)
        self._check()
        for peer in self.peers[3:]:
            found = self.regions.imported(peer, "us", _SERVICE)
            shown = sorted(name for name, each in found.items() if each.verified)
            assert sorted(found) == shown == sorted(self.living), (
                f"{AGREE}: {peer.name} has {shown}"
            )
            codes = self.regions.codes(peer, "us")
            assert not codes, f"{AGREE}: {peer.name} says {sorted(codes)}"

    def _is_lost(self) -> bool:
        return "region-lost" in self.regions.codes(self.reader, "us")

    def _check(self) -> None:
        for at in range(self._checked, len(self._answers)):
            before, answer = self._answers[at - 1 : at + 1]
            if self._given_up_at is not None and not answer:
                self._given_up_at = None
                continue
            missing = before.keys() - answer.keys()
            assert missing.isdisjoint(self.living), f"{KEPT}: {sorted(missing)} vanished in eu"
            back = self._ended & answer.keys()
            assert not back, f"{ENDED}: {sorted(back)} came back in eu"
            self._ended |= missing
        self._checked = len(self._answers)
        if self._severed_at is not None and self.reader.now > self._severed_at + _NOTICED:
            assert self.regions.codes(self.reader, "us"), f"{REPORTED}: us is cut off, and not lost"
        for peer in self.peers:
            strangers = [each for each in peer.gossip.members if each[:2] != peer.name[:2]]
            assert not strangers, f"{APART}: {peer.name} lists {strangers}"


def _spoil(story: str, how: str) -> Kind:
    return Kind(story, lambda world, who: world.spoil(who, how))


REGION_KINDS: Mapping[str, Kind] = {
    "export": Kind("an instance is registered in us", TwoRegions.export),
    "unexport": Kind("the oldest instance of us is deregistered", TwoRegions.unexport),
    "kill": Kind("the host of bridge {} loses power", TwoRegions.kill),
    "renew": Kind("bridge {} restarts", TwoRegions.renew),
    "isolate": _spoil("bridge {} is cut off from its region", "isolate"),
    "unlink": _spoil("bridge {} is cut off from all bridges", "unlink"),
    "slow": _spoil("bridge {} hears its region late", "slow"),
    "sever": Kind("the links between the regions fail", TwoRegions.sever),
    "mend": Kind("all links work again", TwoRegions.mend, takes=3.0),
    "abandon": Kind("an operator in eu gives us up", TwoRegions.abandon),
    "linger": Kind("over a minute passes", lambda *_: True, takes=GONE_FOR + 10),
}
