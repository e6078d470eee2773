"""Floods and storms: work and memory are bounded, and other peers are still served."""

from collections import Counter

import pytest
from real.needed import outside_ci
from virtual.cores import EPOCH, NOW, SEAL, address_of, datagram, gossip, held, last_call

from gossamer.gossip import Exchange, Gossip, encode
from gossamer.gossip.messages import Ping, encode_delta
from gossamer.simulations import Mesh

STEP = 0.01
CALLERS = 200


class Storm:
    """Many peers that start an exchange with one peer together; a frame takes one step."""

    def __init__(self, callers: int) -> None:
        self.now = NOW
        self.one = gossip("one", probe_interval=1000.0, probe_timeout=500.0)
        for number in range(50):
            self.one.publish(f"i\norders\n{number}", bytes(200), NOW)
        self.waiting = {
            f"c{number}": (self._caller(f"c{number}", number), NOW) for number in range(callers)
        }
        self.cores: dict[str, Gossip] = {}
        self.talks: dict[str, tuple[Exchange, Exchange]] = {}
        self.served: dict[str, float] = {}
        self.hints: list[float] = []
        self.most = 0

    def _caller(self, name: str, number: int) -> Gossip:
        core = gossip(name, seed=number)
        core.publish("own", b"mine", NOW)
        return core

    def run(self, seconds: float) -> None:
        """Let time pass until all are served, or until `seconds` are over."""
        until = self.now + seconds
        while self.now < until and (self.waiting or self.talks):
            self.step()

    def step(self) -> None:
        """Start due exchanges, carry frames of each one, and ping the called peer."""
        for name, (core, due) in list(self.waiting.items()):
            if due <= self.now:
                del self.waiting[name]
                assert core.inside.exchanges.start_sync("heal", self.one.address, self.now)
                call = last_call(core)
                host = f"10.7.{len(name)}.{name}"
                self.talks[name] = call, self.one.accept((host, 50_000), self.now)
                self.cores[name] = core
        for name, (call, answer) in list(self.talks.items()):
            self._carry(name, call, answer)
        self.most = max(self.most, self.one.inside.exchanges.served)
        self._ping()
        self.now += STEP

    def _carry(self, name: str, call: Exchange, answer: Exchange) -> None:
        for sender, receiver in ((call, answer), (answer, call)):
            frames = list(sender.outbox)
            sender.outbox.clear()
            for frame in frames:
                receiver.receive(frame, self.now)
        if not call.finished or not answer.finished:
            return
        del self.talks[name]
        core = self.cores[name]
        if call.retry_after is not None:  # type: ignore[attr-defined]
            self.hints.append(call.retry_after)  # type: ignore[attr-defined]
            self.waiting[name] = core, self.now + self.hints[-1]
        else:
            self.served[name] = self.now

    def _ping(self) -> None:
        self.one.take_output(self.now)
        self.one.receive(datagram("c0", [Ping(1, "one")]), address_of("c0"), self.now)
        assert address_of("c0") in dict(self.one.take_output(self.now).datagrams)


@pytest.mark.long
def test_a_repair_storm_of_200_peers_is_served_three_at_a_time() -> None:
    """Refused peers get random times to retry; all are served, and pings are answered meanwhile."""
    storm = Storm(CALLERS)
    storm.run(120.0)
    assert len(storm.served) == CALLERS
    assert storm.most == storm.one.config.inbound_exchanges == 3
    assert storm.one.statistics()["refused_exchanges"] == len(storm.hints) > 0
    assert all(0.1 <= hint <= 0.4 for hint in storm.hints)
    assert max(Counter(storm.hints).values()) < len(storm.hints) / 50
    assert storm.one.inside.exchanges.served == 0
    assert len(held(storm.one)) == CALLERS + 1
    assert all("one" in held(core) for core in storm.cores.values())


def _flooded(mesh: Mesh, seconds: float) -> int:
    """Let p3 flood p1 with valid updates of an owner, and return their number."""
    victim, member = mesh["p1"], mesh["p3"]
    version = 0
    for _ in range(round(seconds / 0.01)):
        for _ in range(10):
            batch = [
                encode_delta("ghost", EPOCH, version + number, [("k", b"%d" % version)])
                for number in range(20)
            ]
            version += 20
            body = encode(["p3", member.gossip.epoch, [], batch])
            sealed = SEAL.seal(body, victim.gossip.epoch)
            mesh.fabric.send_datagram(member.address, victim.address, sealed)
        mesh.run_for(0.01)
    return version


@pytest.mark.long
def test_a_member_that_floods_rumors_is_heard_within_its_share() -> None:
    """Of 20,000 valid updates a second a bounded number is read, and the mesh works as usual."""
    mesh = Mesh(5)
    mesh.add_peers(6, apart=0.05)
    mesh.run_until(mesh.complete, 5.0)
    mesh.run_for(3.0)
    mesh["p2"].publish("orders", b"before")
    sent = _flooded(mesh, 3.0)
    mesh["p2"].publish("orders", b"after")
    took = mesh.run_until(
        lambda: mesh.record(mesh["p2"], "orders")["p1"] == b"after", limit=1.0
    )  # fmt: skip
    counters = mesh["p1"].gossip.statistics()
    assert took < 1.0
    assert counters["refused_rate"] > sent / 4
    assert mesh["p1"].gossip.parts["ghost"].version <= 4 * mesh["p1"].config.sender_updates
    assert counters["rumors_registry"] <= mesh["p1"].config.queue_limit
    assert counters["waiting_deltas"] <= 256 * 16
    mesh.run_for(10.0)
    assert mesh.accused() == []
    assert mesh.complete()


@pytest.mark.long
@outside_ci
def test_nobody_reaches_the_limits_when_a_partition_heals() -> None:
    """The many datagrams of honest peers after a partition are not refused."""
    mesh = Mesh(7, trace=False)
    mesh.settle(64)
    peers = list(mesh)
    mesh.run_for(2.0)
    with mesh.cut(peers[:32], peers[32:]):
        for peer in peers:
            peer.publish("orders", b"x")
        mesh.run_for(20.0)
    mesh.run_for(5.0)
    assert mesh.converged()
    for peer in mesh:
        counters = peer.gossip.statistics()
        assert counters["refused_rate"] == counters["refused_items"] == 0
        assert counters["refused_store"] == 0


@pytest.mark.long
def test_a_full_store_does_not_make_repair_run_hot() -> None:
    """Peers whose parts differ for lack of room exchange ever less often, and little each time."""
    mesh = Mesh(9, store_bytes=50_000)
    mesh.add_peers(6, apart=0.05)
    mesh.run_until(mesh.complete, 5.0)
    for number, peer in enumerate(mesh):
        peer.publish("large", bytes(14_000 + number))
        mesh.run_for(0.5)
    mesh.run_for(60.0)
    before = [dict(peer.gossip.statistics()) for peer in mesh]
    mesh.run_for(300.0)
    after = [peer.gossip.statistics() for peer in mesh]
    assert not mesh.converged()
    assert sum(counters["refused_store"] for counters in after) > 0
    for old, new in zip(before, after, strict=True):
        begun = new["exchanges_repair"] - old["exchanges_repair"]
        assert begun <= 300 / 5
        assert new["stream_bytes_sent"] - old["stream_bytes_sent"] < 300 * 4000
    roots = [peer.gossip.root for peer in mesh]
    mesh.run_for(60.0)
    assert [peer.gossip.root for peer in mesh] == roots
