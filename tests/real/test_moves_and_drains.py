"""Real peers: a service that changes its address, and a drain whose owner or writer fails."""

import signal
import time
from itertools import cycle

import pytest
from real.processes import eventually, everywhere, peers_in
from vendors import eureka

pytestmark = [pytest.mark.processes, pytest.mark.long]

OLD, NEW = "192.0.2.1", "192.0.2.2"
TTL = 4


def register(peer, api, address):
    if api == "native":
        peer.register("orders", api, address=address, ttl=TTL)
        return
    lease = {"durationInSecs": TTL}
    document = eureka.instance(instanceId=api, hostName=address, ipAddr=address, leaseInfo=lease)
    assert peer.ask("POST", "/eureka/apps/ORDERS", {"instance": document})[0] == 204


def heartbeat(peer, api):
    """Send only the service and the id, without Eureka's `lastDirtyTimestamp`."""
    native = f"/v1/services/orders/instances/{api}/heartbeat"
    return peer.ask("PUT", native if api == "native" else f"/eureka/apps/ORDERS/{api}")[0]


def shown(peer, field):
    """Return a field of each instance, of any status."""
    document = peer.ask("GET", "/v1/services/orders?all=true")[1]
    return {instance["id"]: instance[field] for instance in document.get("instances", ())}


@pytest.mark.parametrize("route", ["c", "ab"])
def test_heartbeats_do_not_keep_the_old_address(tmp_path, route):
    """They fail over to a third peer, or pass a balancer, and the new address's owner stops."""
    apis = ("native", "eureka")

    def serve(receivers, seconds):
        end = time.monotonic() + seconds
        for peer in cycle(receivers):
            for api in apis:
                status = heartbeat(peer, api)
                assert status in (200, 204, 404)
                if status == 404:
                    register(peer, api, NEW)
            if time.monotonic() > end:
                return
            time.sleep(TTL / 10)

    with peers_in(tmp_path) as peers:
        a, b, c = mesh = peers.mesh(3)
        for owner, address in ((a, OLD), (b, NEW)):
            for api in apis:
                register(owner, api, address)
            expected = dict.fromkeys(apis, address)
            everywhere(mesh, lambda peer, want=expected: shown(peer, "address") == want, TTL)
        if route == "ab":
            serve([a, b], TTL / 2)
        b.signal(signal.SIGTERM)
        serve([a if route == "ab" else c], TTL * 1.5)
        assert shown(a, "address") == shown(c, "address") == dict.fromkeys(apis, NEW)


def test_a_drain_takes_effect_although_its_owner_is_silent_and_its_writer_is_killed(tmp_path):
    """The instances are one of each lifetime; Eureka's clients see the same as others."""
    with peers_in(tmp_path) as peers:
        owner = peers.start("a")
        flags = ("--join", owner.gossip, "--data-dir", str(tmp_path / "b"))
        writer, other = peers.start("b", *flags), peers.start("c", "--join", owner.gossip)
        owner.register("orders", "plain")
        owner.register("orders", "permanent", permanent=True)
        document = eureka.instance(instanceId="eureka", leaseInfo={"durationInSecs": 600})
        assert owner.ask("POST", "/eureka/apps/ORDERS", {"instance": document})[0] == 204
        ids = {"plain", "permanent", "eureka"}
        everywhere([writer, other], lambda peer: peer.lookup("orders") == ids, 30)

        owner.signal(signal.SIGSTOP)
        for name in ids:
            path = f"/v1/services/orders/instances/{name}?drain=3&replicas=1&durable=true"
            assert writer.ask("DELETE", path)[0] in (200, 202)
        writer.kill()
        assert not other.lookup("orders")
        eventually(lambda: not shown(other, "status"), 30)
        owner.signal(signal.SIGCONT)
        writer = peers.start("b", *flags, bind=writer.gossip)

        everywhere([owner, writer, other], lambda peer: len(peer.members("alive")) == 3, 60)
        everywhere([owner, writer, other], lambda peer: not shown(peer, "status"), 30)
        report = owner.ask("PUT", "/v1/services/orders/instances/plain/report", {"status": "UP"})
        assert report[0] == heartbeat(owner, "eureka") == 404
