"""`exec` brings its instance back at a running peer, whatever that peer has missed or lost."""

from itertools import product
from types import SimpleNamespace

import pytest
import trio

from gossamer.cli.common.failures import NegativeAnswer, NoPeer, UserError
from gossamer.cli.exec._with_running_peer import RunningPeer
from gossamer.peers.inputs import routes


class FakePeer:
    """Holds the status of one instance; None while it is not registered."""

    status = None
    is_reachable = True

    async def ask(self, request, body=None):
        if not self.is_reachable:
            raise NoPeer("no response")
        is_registration = request == routes.register("orders", "one")
        if self.status is None and not is_registration:
            raise NegativeAnswer("no such instance")
        if body is not None:
            self.status = body["status"]
        return {"id": "one", "address": "10.0.0.7", "port": 80, "owner": "a"}


@pytest.mark.long
@pytest.mark.parametrize(
    "events", list(product(["unreachable", "lost", "UP", "DOWN"], repeat=3)), ids="-".join
)
async def test_the_peer_ends_with_the_last_status(events, nursery, autojump_clock):
    peer = FakePeer()
    home = RunningPeer(SimpleNamespace(service="orders", fields={"id": "one", "port": 80}), None)
    home._ask = peer.ask
    await home.register()
    nursery.start_soon(home.beat)
    expected = "STARTING"
    for event in events:
        if event == "unreachable":
            peer.is_reachable = False
        elif event == "lost":
            peer.status = None
        else:
            expected = event
            await home._say(event, "")
        await trio.sleep(3)
    peer.is_reachable = True
    await trio.sleep(5)
    assert peer.status == expected


async def test_a_token_that_may_not_read_is_refused_only_once(nursery, autojump_clock):
    peer = FakePeer()
    requests = []

    async def ask(request, body=None):
        requests.append(request)
        if request == routes.find("orders", "one"):
            raise UserError("the token lacks the scope read")
        return await peer.ask(request, body)

    home = RunningPeer(SimpleNamespace(service="orders", fields={"id": "one", "port": 80}), None)
    home._ask = ask
    await home.register()
    nursery.start_soon(home.beat)
    await trio.sleep(13)
    assert requests.count(routes.heartbeat("orders", "one")) == 3
    assert requests.count(routes.find("orders", "one")) == 1
