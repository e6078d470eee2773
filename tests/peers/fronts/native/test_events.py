"""The history over HTTP: as a document, as a long poll, and as a stream."""

import json
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked
from virtual.http_wire import Wire, open_peer_lab
from virtual.whole_peers import Town

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.runtime.access import Authenticator

EVENTS = "/v1/events"


async def read(wire: Wire, count: int) -> list[dict[str, Any]]:
    """Return events of a stream, each with its name and id."""
    text = b""
    while text.count(b"\n\n") < count:
        text += await wire.piece()
    found = []
    for each in text.decode().removesuffix("\n\n").split("\n\n"):
        name, id, data = (line.partition(": ")[2] for line in each.split("\n"))  # noqa: A001
        found.append({**json.loads(data), "named": name})
        assert found[-1]["id"] == id
    return found


async def test_one_can_go_on_from_each_answer(wire: Wire, peer: Peer) -> None:
    """Each answer has the `since` for the next request, even if it has no events."""
    empty = await wire.get(f"{EVENTS}?service=orders")
    assert (empty.status, empty.json["events"]) == (200, [])
    peer.register("payments", port=1)
    peer.register("orders", port=1, id="one")
    found = (await wire.get(f"{EVENTS}?service=orders&since={empty.json['since']}")).json
    (event,) = found["events"]
    assert (event["kind"], event["change"], event["instance"]) == ("instance", "registered", "one")
    assert event == peer.events(last=1)[0].to_json() | {"changed": {}}
    assert (await wire.get(f"{EVENTS}?since={found['since']}")).json["events"] == []
    assert len((await wire.get(f"{EVENTS}?last=1")).json["events"]) == 1
    assert (await wire.get(f"{EVENTS}?last=0&service=&kind=")).json == {
        "events": [],
        "since": found["since"],
    }


async def test_a_long_poll_waits_for_the_first_event_that_fits(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """If there is no such event, the poll returns an empty list after `wait` seconds."""
    began = trio.current_time()
    reply = await wire.get(f"{EVENTS}?last=0&wait=20")
    assert reply.json["events"] == []
    assert trio.current_time() - began == pytest.approx(20, abs=0.5)
    await wire.send("GET", f"{EVENTS}?last=0&wait=300&service=orders")
    await wait_all_tasks_blocked()
    peer.register("payments", port=1)
    await trio.sleep(1)
    peer.register("orders", port=1)
    (event,) = (await wire.reply()).json["events"]
    assert event["service"] == "orders"


async def test_a_browser_that_connects_again_misses_nothing(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """A browser sends the id of its last event, which takes precedence over the URL's query."""
    stream = {"Accept": "text/event-stream"}
    await wire.send("GET", f"{EVENTS}?last=0", **stream)
    assert (await wire.head()).status_code == 200
    peer.register("a", port=1)
    peer.kv.put("key", "value")
    first, second = await read(wire, 2)
    assert (first["named"], second["named"], second["key"]) == ("instance", "key", "key")
    async with open_peer_lab(peer) as lab:
        again = lab.connect()
        await again.send("GET", f"{EVENTS}?last=0", **stream, Last_Event_ID=first["id"])
        await again.head()
        assert await read(again, 1) == [second]
        other = lab.connect()
        await other.send("GET", f"{EVENTS}?last=0", **stream, Last_Event_ID="12ab-3")
        await other.head()
        missed, *_ = await read(other, 3)
        assert (missed["named"], missed["why"]) == ("missed", "other-life")


@pytest.mark.parametrize(
    ("query", "field"),
    [
        ("since=7", "since"),
        ("last=-1", "last"),
        ("last=x", "last"),
        ("kind=weather", "kind"),
        ("wait=301", "wait"),
        ("service=%00", "service"),
        ("services=a", "services"),
    ],
)
async def test_wrong_questions_are_refused_by_name(wire: Wire, query: str, field: str) -> None:
    """A wrong parameter is refused by name, immediately even with `wait`."""
    reply = await wire.get(f"{EVENTS}?{query}")
    assert (reply.status, reply.json["field"]) == (400, field)


async def test_a_token_sees_events_of_the_keys_that_it_may_read(
    town: Town, peer: Peer, tmp_path: Path, autojump_clock: MockClock
) -> None:
    """Documents and streams leave out other keys, and all keys once the token loses the scope."""
    tokens = tmp_path / "tokens.toml"

    def allow(*scopes: str) -> None:
        tokens.write_text(f'[app]\ntoken = "app-secret-0123456789"\nscopes = {list(scopes)}\n')
        tokens.chmod(0o600)

    allow("read", "kv:read:app/")
    access = Authenticator(PeerConfig(name="p1", http_token_file=tokens))
    given = {"Authorization": "Bearer app-secret-0123456789"}
    async with open_peer_lab(peer, access=access) as lab:
        wire, stream = lab.connect(), lab.connect()
        assert (await wire.get(EVENTS)).status == 401
        await stream.send("GET", f"{EVENTS}?last=0", Accept="text/event-stream", **given)
        await stream.head()
        for key in ("app/a", "other", "application"):
            peer.kv.put(key, "1")
        peer.register("orders", port=1)
        shown = (await wire.get(f"{EVENTS}?last=4", **given)).json["events"]
        assert [each["key"] for each in shown if each["kind"] == "key"] == ["app/a"]
        assert [each["named"] for each in await read(stream, 2)] == ["key", "instance"]

        allow("read")
        await trio.sleep(6)
        peer.kv.put("app/b", "2")
        peer.register("payments", port=1)
        (event,) = await read(stream, 1)
        assert event["service"] == "payments"
        allow("kv:read:")
        await trio.sleep(6)
        assert (await wire.get(EVENTS, **given)).status == 403
