"""A gateway follows all names on one connection, and still works with peers that cannot."""

from contextlib import suppress

import pytest
import trio

from gossamer import PeerConfig, open_peer
from gossamer.cli.common.client import PeerClient, read_peer
from gossamer.cli.gateways._pools import Pools, PoolUnknown
from gossamer.cli.gateways._service_watch import ServiceWatch
from gossamer.peers import format_address
from gossamer.peers.fronts.native import FollowMount

pytestmark = [pytest.mark.sockets, pytest.mark.long]


async def until(watch, condition):
    with trio.fail_after(30):
        while True:
            with suppress(PoolUnknown):
                if condition():
                    return
            await watch.changed.wait()


@pytest.mark.parametrize("namespace", ["", "staging"])
@pytest.mark.parametrize(("has_follow", "count"), [(True, 150), (False, 3)])
async def test_services_and_keys_stay_current(monkeypatch, has_follow, count, namespace):
    if has_follow:
        monkeypatch.delattr(PeerClient, "events")
    else:
        monkeypatch.setattr(FollowMount, "routes", lambda *_: [])
    names, pools = [f"s{number}" for number in range(count)], Pools(namespace=namespace)
    config = PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")
    async with open_peer(config) as peer, trio.open_nursery() as nursery:
        await peer.joined()
        at = read_peer(format_address(peer.http_address), {})._replace(namespace=namespace)
        watch = ServiceWatch([at], pools, pytest.fail)
        await nursery.start(watch.serve)
        watch.need_value("mode")
        for name in names:
            peer.register(name, id="1", port=80, namespace=namespace or None)
            watch.need(name)
        await until(watch, lambda: all(map(pools.lookup, names)) and pools.values == {"mode": None})
        peer.deregister("s0", "1", namespace=namespace or None)
        peer.kv.put("mode", "fast")
        await until(watch, lambda: not pools.lookup("s0") and pools.values["mode"] == "fast")
        watch.need(None)
        await until(watch, lambda: pools.services() == sorted(names[1:]))
        nursery.cancel_scope.cancel()
