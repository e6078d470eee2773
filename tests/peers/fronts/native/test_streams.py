"""Long polls and event streams with whole peers, in virtual time."""

import json
from collections.abc import AsyncIterator

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked
from virtual.http_wire import HttpLab, Reply, Wire, open_peer_lab
from virtual.whole_peers import Town, until

from gossamer.peers import Peer

ORDERS = "/v1/services/orders"


@pytest.fixture
async def lab(peer: Peer) -> AsyncIterator[HttpLab]:
    async with open_peer_lab(peer) as lab:
        yield lab


class Poll:
    """A long poll that runs in the background."""

    def __init__(self) -> None:
        self.took = 0.0
        self._replies: list[Reply] = []

    async def ask(self, wire: Wire, query: str) -> None:
        began = trio.current_time()
        self._replies.append(await wire.get(f"{ORDERS}?{query}"))
        self.took = trio.current_time() - began

    @property
    def is_waiting(self) -> bool:
        return not self._replies

    @property
    def reply(self) -> Reply:
        assert self._replies, "it still waits"
        return self._replies[0]


@pytest.fixture
async def background() -> AsyncIterator[trio.Nursery]:
    async with trio.open_nursery() as nursery:
        yield nursery
        nursery.cancel_scope.cancel()


async def begin(background: trio.Nursery, lab: HttpLab, query: str) -> Poll:
    """Start a poll, and return when the peer waits or has answered."""
    poll = Poll()
    background.start_soon(poll.ask, lab.connect(), query)
    await wait_all_tasks_blocked()
    return poll


# Long polls


async def test_a_poll_is_answered_when_the_service_changes(
    background: trio.Nursery, lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """A poll returns the new state immediately, with the index for the next poll."""
    peer.register("orders", port=1, id="one")
    index = peer.lookup("orders").index
    poll = await begin(background, lab, f"wait=60&index={index}")
    await trio.sleep(20)
    assert poll.is_waiting

    peer.register("orders", port=2, id="two")
    await wait_all_tasks_blocked()

    assert [each["id"] for each in poll.reply.json["instances"]] == ["one", "two"]
    assert poll.reply.headers["x-gossamer-index"] == str(peer.lookup("orders").index)
    assert poll.took == pytest.approx(20, abs=0.1)


async def test_a_poll_is_about_its_service_alone(
    background: trio.Nursery, lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """Changes of other services do not end a poll. After its time, it returns the present state."""
    peer.register("orders", port=1)
    index = peer.lookup("orders").index
    poll = await begin(background, lab, f"wait=10&index={index}")
    for port in range(1, 20):
        peer.register("bills", port=port)
        await trio.sleep(0.5)
    assert poll.is_waiting
    await trio.sleep(1)
    assert (poll.reply.status, poll.reply.headers["x-gossamer-index"]) == (200, str(index))
    assert poll.took == pytest.approx(10, abs=0.1)


@pytest.mark.parametrize("query", ["", "wait=60", "index={}", "wait=0&index={}", "wait=60&index=7"])
async def test_a_poll_that_has_nothing_to_wait_for_is_answered_at_once(
    background: trio.Nursery, lab: HttpLab, peer: Peer, query: str, autojump_clock: MockClock
) -> None:
    """A poll without `wait`, or without the present index, returns immediately."""
    peer.register("orders", port=1)
    poll = await begin(background, lab, query.format(peer.lookup("orders").index))
    assert poll.reply.status == 200


async def test_a_poll_may_ask_for_some_of_the_instances(
    background: trio.Nursery, lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """Any change of the service ends a poll, whose answer is filtered like a lookup."""
    peer.register("orders", port=1, id="one", tags=["v2"])
    index = peer.lookup("orders").index
    poll = await begin(background, lab, f"wait=60&index={index}&tag=v2&tag=!eu&meta.a=!b&near=z1")
    assert poll.is_waiting
    peer.register("orders", port=2, id="two", tags=["v2"], zone="z1")
    await wait_all_tasks_blocked()
    assert [each["id"] for each in poll.reply.json["instances"]] == ["two", "one"]


async def test_a_poll_waits_for_a_service_to_appear(
    background: trio.Nursery, lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """Changes of other services do not end a poll for an unknown one."""
    poll = await begin(background, lab, "wait=60")
    peer.register("bills", port=1, id="one")
    peer.deregister("bills", "one")
    await trio.sleep(5)
    assert poll.is_waiting
    peer.register("orders", port=1, id="one")
    await wait_all_tasks_blocked()
    assert poll.reply.json["instances"][0]["id"] == "one"


async def test_a_poll_for_a_service_that_never_appears_is_404(
    background: trio.Nursery, lab: HttpLab, autojump_clock: MockClock
) -> None:
    """A poll for an unknown service waits for its whole time, and then returns 404."""
    poll = await begin(background, lab, "wait=60")
    await trio.sleep(60.1)
    assert (poll.reply.status, poll.reply.json["field"]) == (404, "service")
    assert poll.took == pytest.approx(60, abs=0.1)


async def test_a_poll_is_told_of_the_end_of_its_service(
    background: trio.Nursery, lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """When its service ends, a poll returns 404 with an index to wait for the service's return."""
    peer.register("orders", port=1, id="one")
    poll = await begin(background, lab, f"wait=60&index={peer.lookup('orders').index}")
    peer.deregister("orders", "one")
    await wait_all_tasks_blocked()
    assert poll.reply.status == 404

    again = await begin(background, lab, f"wait=60&index={poll.reply.headers['x-gossamer-index']}")
    assert again.is_waiting
    peer.register("orders", port=1, id="one")
    await wait_all_tasks_blocked()
    assert again.reply.status == 200


async def test_a_poll_hears_of_another_peer(
    background: trio.Nursery, town: Town, lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """A registration at another peer ends the poll within 0.1 s."""
    other = await town.start(2)
    await until(lambda: len(peer.members()) == 2, 5)
    poll = await begin(background, lab, "wait=60")
    await trio.sleep(10)
    other.register("orders", port=1)
    await trio.sleep(0.1)
    assert poll.reply.json["instances"][0]["owner"] == "p2"


async def test_a_poll_at_a_peer_that_stops_is_told(
    background: trio.Nursery, lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """When its peer stops, a poll returns 503, so that the client asks another peer."""
    poll = await begin(background, lab, "wait=60&index=0")
    peer.abort()
    await wait_all_tasks_blocked()
    assert poll.reply.status == 503


async def test_a_poll_ends_with_its_client(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """When a client disconnects, the subscription of its poll ends."""
    before = peer.statistics()["subscriptions"]
    wire = lab.connect()
    await wire.send("GET", f"{ORDERS}?wait=300")
    await wait_all_tasks_blocked()
    assert peer.statistics()["subscriptions"] == before + 1
    await wire.stream.aclose()
    await wait_all_tasks_blocked()
    assert peer.statistics()["subscriptions"] == before


# Event streams


class Events:
    """The client's side of an event stream."""

    def __init__(self, wire: Wire) -> None:
        self._wire = wire
        self._text = ""

    async def next_block(self) -> str:
        while "\n\n" not in self._text:
            self._text += (await self._wire.piece()).decode()
        block, _, self._text = self._text.partition("\n\n")
        return block

    async def next(self) -> tuple[str, list[str]]:
        """Return service and ids of the next event."""
        kind, index, data = (await self.next_block()).split("\n")
        document = json.loads(data.removeprefix("data: "))
        assert kind == "event: lookup"
        assert int(index.removeprefix("id: ")) > 0
        return document["service"], [each["id"] for each in document["instances"]]


async def watch(wire: Wire, query: str = "") -> Events:
    await wire.send("GET", f"/v1/watch{query}")
    head = await wire.head()
    assert head.status_code == 200
    headers = dict(head.headers)
    assert headers[b"content-type"] == b"text/event-stream; charset=utf-8"
    assert headers[b"cache-control"] == b"no-store"
    return Events(wire)


async def test_a_stream_of_one_service_begins_with_its_state(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """After the present state, a stream has each change of its service, and none of others."""
    peer.register("orders", port=1, id="one")
    events = await watch(lab.connect(), "?service=orders")
    assert await events.next() == ("orders", ["one"])
    peer.register("bills", port=1)
    peer.register("orders", port=2, id="two")
    assert await events.next() == ("orders", ["one", "two"])
    peer.deregister("orders", "one")
    assert await events.next() == ("orders", ["two"])
    peer.deregister("orders", "two")
    assert await events.next() == ("orders", [])


async def test_a_stream_of_an_unknown_service_begins_empty(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """You can watch a service before its first instance is registered."""
    events = await watch(lab.connect(), "?service=orders")
    assert json.loads((await events.next_block()).split("data: ")[1])["instances"] == []
    peer.register("orders", port=1, id="one")
    assert await events.next() == ("orders", ["one"])


async def test_a_stream_can_have_instances_that_are_not_up(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """While you drain an instance, you need to see it until it is gone."""
    peer.register("orders", port=1, id="one")
    events = await watch(lab.connect(), "?service=orders&all=true")
    assert await events.next() == ("orders", ["one"])
    peer.set_status("orders", "one", "OUT_OF_SERVICE")
    assert await events.next() == ("orders", ["one"])
    peer.deregister("orders", "one")
    assert await events.next() == ("orders", [])


async def test_a_stream_of_all_services_tells_whichever_changed(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """The stream begins with the state of each service."""
    peer.register("orders", port=1, id="one")
    peer.register("bills", port=1, id="b")
    events = await watch(lab.connect())
    assert sorted([await events.next(), await events.next()]) == [
        ("bills", ["b"]),
        ("orders", ["one"]),
    ]
    peer.register("mails", port=1, id="m")
    assert await events.next() == ("mails", ["m"])
    peer.deregister("bills", "b")
    assert await events.next() == ("bills", [])


async def test_a_slow_reader_gets_the_latest_value(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """Intermediate values are skipped, so that there is no backlog."""
    peer.register("orders", port=1, id="one")
    events = await watch(lab.connect(lockstep=True), "?service=orders")
    for port in range(2, 100):
        peer.register("orders", port=port, id="one")
        await wait_all_tasks_blocked()
    ports: list[int] = []
    while not ports or ports[-1] != 99:
        data = (await events.next_block()).split("data: ")[1]
        ports.append(json.loads(data)["instances"][0]["port"])
    assert len(ports) <= 3


async def test_changes_that_follow_each_other_are_gathered(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """The first change after a pause is sent immediately, and later ones together every 50 ms."""
    peer.register("orders", port=1, id="one")
    followers = [await watch(lab.connect(), query) for query in ("?service=orders", "")]
    for events in followers:
        await events.next()
    told: list[list[tuple[float, int]]] = [[], []]

    async def follow(events: Events, told: list[tuple[float, int]]) -> None:
        while not told or told[-1][1] != 150:
            data = (await events.next_block()).split("data: ")[1]
            port = json.loads(data)["instances"][0]["port"]
            told.append((trio.current_time() - began, port))

    await trio.sleep(1)
    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        for events, moments in zip(followers, told, strict=True):
            nursery.start_soon(follow, events, moments)
        for port in range(101, 151):
            peer.register("orders", port=port, id="one")
            await trio.sleep(0.0039)  # not a divisor of 50 ms, so no change falls on a sending
    assert told[0] == told[1]
    assert told[0][0][1] == 101
    times = [when for when, _ in told[0]]
    assert times == pytest.approx([0, 0.05, 0.1, 0.15, 0.2], abs=0.005)


async def test_long_polls_gather_changes_as_well(
    background: trio.Nursery, lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """A client that polls without a pause gets at most 20 states per second, and the last one."""
    peer.register("orders", port=1, id="one")
    wire, index, ports = lab.connect(), str(peer.lookup("orders").index), list[int]()

    async def change() -> None:
        for port in range(101, 151):
            peer.register("orders", port=port, id="one")
            await trio.sleep(0.004)

    background.start_soon(change)
    while not ports or ports[-1] != 150:
        reply = await wire.get(f"{ORDERS}?wait=60&index={index}")
        index = reply.headers["x-gossamer-index"]
        ports.append(reply.json["instances"][0]["port"])
    assert ports[0] == 101
    assert len(ports) <= 6


@pytest.mark.long
async def test_a_large_service_is_answered_in_slices(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """Lookups, long polls and streams have the same content as for a small service."""
    for number in range(450):
        peer.register("orders", port=1, id=f"i{number:03}")
    expected = [f"i{number:03}" for number in range(450)]
    for query in ("", "?wait=1&index=0", "?all=1", "?near=z1"):
        reply = await lab.connect().get(f"{ORDERS}{query}")
        assert reply.headers["x-gossamer-index"] == str(peer.lookup("orders").index)
        assert reply.json == peer.lookup("orders").to_json()
    assert await (await watch(lab.connect())).next() == ("orders", expected)


async def test_a_quiet_stream_is_kept_alive(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """A stream has a comment every 15 s without changes, and sends changes immediately."""
    peer.register("orders", port=1, id="one")
    events = await watch(lab.connect(), "?service=orders")
    await events.next()
    for n in range(1, 4):
        assert (await events.next_block()).startswith(":")
        assert trio.current_time() == pytest.approx(15 * n, abs=0.1)
    await trio.sleep(5)
    peer.register("orders", port=2, id="two")
    assert await events.next() == ("orders", ["one", "two"])
    assert trio.current_time() == pytest.approx(50, abs=0.1)


async def test_a_stream_ends_with_its_client(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """When a client disconnects, the subscription of its stream ends."""
    before = peer.statistics()["subscriptions"]
    wire = lab.connect()
    await watch(wire)
    await wait_all_tasks_blocked()
    assert peer.statistics()["subscriptions"] == before + 1
    await wire.stream.aclose()
    await wait_all_tasks_blocked()
    assert peer.statistics()["subscriptions"] == before


async def test_a_stream_ends_with_its_peer(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """When the peer stops, a stream ends properly, so that the client knows that it is complete."""
    wire = lab.connect()
    await wire.send("GET", "/v1/watch")
    await wait_all_tasks_blocked()
    peer.abort()
    assert (await wire.reply()).body == b""


@pytest.mark.parametrize(("query", "field"), [("service=", "service"), ("tag=a", "tag")])
async def test_what_is_wrong_with_a_watch_is_named(
    lab: HttpLab, query: str, field: str, autojump_clock: MockClock
) -> None:
    reply = await lab.connect().get(f"/v1/watch?{query}")
    assert (reply.status, reply.json["field"]) == (400, field)


async def test_a_poll_for_all_services_is_answered_at_any_change(
    lab: HttpLab, peer: Peer, autojump_clock: MockClock
) -> None:
    """A new service ends the poll too. The answer counts the instances of each status."""
    wire = lab.connect()
    first = await wire.get("/v1/services")
    began = trio.current_time()
    async with trio.open_nursery() as nursery:

        async def register() -> None:
            await trio.sleep(20)
            peer.register("orders", port=1, status="DOWN")

        nursery.start_soon(register)
        index = first.headers["x-gossamer-index"]
        reply = await wire.get(f"/v1/services?wait=60&index={index}")
    assert trio.current_time() - began == pytest.approx(20, abs=0.2)
    assert reply.json["services"] == [
        {"name": "orders", "instances": 1, "up": 0, "statuses": {"DOWN": 1}}
    ]
    assert int(reply.headers["x-gossamer-index"]) > int(index)
