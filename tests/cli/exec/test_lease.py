"""`exec` brings its instance back at a running peer, whatever that peer has missed or lost."""

from itertools import product
from types import SimpleNamespace

import pytest
import trio
from samples.balanced import instance

from gossamer.cli.common.failures import NegativeAnswer, NoPeer, UserError
from gossamer.cli.exec._with_running_peer import RunningPeer
from gossamer.peers import TcpCheck
from gossamer.peers.inputs import routes

REFUSED = UserError("the token lacks the scope read")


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


@pytest.mark.parametrize(
    ("others", "status"),
    [
        ([], "UP"),
        ([instance(1)], "STARTING"),
        (NoPeer("silent"), "STARTING"),
        (REFUSED, "STARTING"),
    ],
)
async def test_a_late_response_counts_if_the_peer_shows_no_other_instance(
    others, status, nursery, autojump_clock
):
    class SlowCheck(TcpCheck):
        async def run(self, target):
            await trio.sleep(3)

    peer, lookups = FakePeer(), []

    async def ask(request, body=None):
        if request != routes.lookup("orders", all=True, portless=True):
            return await peer.ask(request, body)
        lookups.append(request)
        if isinstance(others, Exception):
            raise others
        return {"instances": [each.to_json() for each in others]}

    fields = {"id": "one", "port": 80}
    spec = SimpleNamespace(service="orders", fields=fields, check={"check": SlowCheck()})
    home = RunningPeer(spec, None)
    home._ask, home.nursery = ask, nursery
    await home.register()
    await home.mark_running()
    await trio.sleep(20)
    assert peer.status == status
    assert (len(lookups) == 1) == (others is REFUSED)
