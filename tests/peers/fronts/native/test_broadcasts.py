"""Broadcasts over HTTP: sending them, and the stream of events with its places and notices."""

import json
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from virtual.http_wire import HttpLab, Wire, open_peer_lab
from virtual.whole_peers import Town

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.api_client import EventStreamParser
from gossamer.peers.model.broadcasts import PAYLOAD_BYTES, Broadcast
from gossamer.peers.runtime.access import Authenticator

FLUSH = "/v1/broadcasts/flush"


class Stream:
    """A client that follows broadcasts."""

    def __init__(self, wire: Wire) -> None:
        self.wire, self.parser = wire, EventStreamParser()
        self.unread: list[Any] = []

    async def receive(self) -> None:
        lines = (await self.wire.piece()).decode("ascii").splitlines()
        self.unread += map(json.loads, filter(None, map(self.parser.feed, lines)))

    async def read(self, count: int) -> list[str]:
        """Return the texts of broadcasts, and `missed` for a notice."""
        while len(self.unread) < count:
            await self.receive()
        found, self.unread = self.unread, []
        return ["missed" if each["missed"] else each["text"] for each in found]


async def follow(lab: HttpLab, target: str = FLUSH, **headers: str) -> Stream:
    stream = Stream(lab.connect())
    await stream.wire.send("GET", target, **headers)
    assert (await stream.wire.head()).status_code == 200
    await stream.receive()
    return stream


@pytest.mark.parametrize("kind", ["text/plain", "multipart/form-data", "application/json"])
async def test_the_body_is_the_payload_whatever_its_type(wire: Wire, peer: Peer, kind: str) -> None:
    reply = await wire.ask("POST", FLUSH, b"{\xff", Content_Type=kind)
    (sent,) = peer.kept_broadcasts()
    assert (sent.name, sent.payload) == ("flush", b"{\xff")
    assert reply.json["id"] == sent.id


@pytest.mark.parametrize(
    ("target", "body", "headers", "status"),
    [
        (FLUSH, b"x" * (PAYLOAD_BYTES + 1), {}, 413),
        ("/v1/broadcasts/a%20b", b"", {}, 400),
        (FLUSH, b"x", {"Origin": "http://evil.example", "Content_Type": "text/plain"}, 403),
        (FLUSH, b"x", {"Sec_Fetch_Site": "cross-site"}, 403),
        (FLUSH, b"x", {"Origin": "http://evil.example", "Host": "evil.example"}, 403),
    ],
    ids=["large", "name", "origin", "site", "rebound"],
)
async def test_a_refused_request_sends_nothing(
    wire: Wire, peer: Peer, target: str, body: bytes, headers: dict[str, str], status: int
) -> None:
    assert (await wire.ask("POST", target, body, **headers)).status == status
    assert not peer.kept_broadcasts()


async def test_a_full_peer_says_when_to_try_again(wire: Wire, peer: Peer) -> None:
    payload = b"x" * PAYLOAD_BYTES
    for _ in range(254):
        peer.broadcast("flush", payload)
    reply = await wire.ask("POST", FLUSH, payload)
    assert (reply.status, reply.headers["retry-after"]) == (429, "10")


@pytest.mark.parametrize(
    ("scopes", "sends", "reads"),
    [
        ('"operate", "register:*", "kv:write:"', 403, 200),
        ('"broadcast:fl*"', 200, 403),
        ('"broadcast:other", "read:red/"', 403, 403),
    ],
)
async def test_sending_and_reading_need_their_scopes(
    peer: Peer, tmp_path: Path, scopes: str, sends: int, reads: int
) -> None:
    path, secret = tmp_path / "tokens.toml", "0123456789abcdef"
    path.write_text(f'[a]\ntoken = "{secret}"\nscopes = [{scopes}]')
    path.chmod(0o600)
    access = Authenticator(PeerConfig(name="p1", http_token_file=path))
    async with open_peer_lab(peer, access=access) as lab:
        wire, token = lab.connect(), {"Authorization": f"Bearer {secret}"}
        assert (await wire.ask("POST", FLUSH, b"", **token)).status == sends
        assert (await wire.ask("POST", "/v1/queries/flush", b"", **token)).status == sends
        await wire.send("GET", FLUSH, **token)
        assert (await wire.head()).status_code == reads


@pytest.mark.parametrize("payload", [b"", "é\u2028\n\n".encode(), b"\xff\x00"])
async def test_an_event_has_the_exact_payload(peer: Peer, payload: bytes) -> None:
    async with open_peer_lab(peer) as lab:
        stream = await follow(lab, "/v1/broadcasts")
        sent = peer.broadcast("flush", payload)
        await stream.receive()
    assert [*map(Broadcast.from_json, stream.unread)] == [sent]


async def test_a_stream_begins_now_unless_you_ask_for_more(peer: Peer) -> None:
    async with open_peer_lab(peer) as lab:
        earlier = await follow(lab)
        peer.broadcast("flush", "1")
        await earlier.read(1)
        peer.broadcast("flush", "2")
        new, kept = await follow(lab), await follow(lab, f"{FLUSH}?since=")
        behind = await follow(lab, f"{FLUSH}?since={earlier.parser.id}")
        peer.broadcast("other", "x")
        peer.broadcast("flush", "3")
        assert await new.read(1) == ["3"]
        assert await kept.read(3) == ["1", "2", "3"]
        assert await behind.read(2) == ["2", "3"]


async def test_a_break_before_the_first_event_loses_nothing(peer: Peer) -> None:
    async with open_peer_lab(peer) as lab:
        stream = await follow(lab)
        await stream.wire.stream.aclose()
        texts = [peer.broadcast("flush", str(number)).text for number in range(300)]
        again = await follow(lab, Last_Event_ID=stream.parser.id)
        assert await again.read(300) == texts


async def test_other_names_do_not_make_a_quiet_stream_miss_any(
    peer: Peer, autojump_clock: MockClock
) -> None:
    async with open_peer_lab(peer) as lab:
        stream = await follow(lab)
        peer.broadcast("other")
        await stream.receive()
        await stream.wire.stream.aclose()
        await trio.sleep(320)
        peer.broadcast("flush", "new")
        assert await (await follow(lab, Last_Event_ID=stream.parser.id)).read(1) == ["new"]


async def test_another_peer_warns_and_sends_those_since_the_first_connection(
    town: Town, peer: Peer, autojump_clock: MockClock
) -> None:
    other = await town.start(2)
    other.broadcast("flush", "before")
    await trio.sleep(1)
    async with open_peer_lab(peer) as lab:
        place = (await follow(lab)).parser.id
    await trio.sleep(1)
    other.broadcast("flush", "meanwhile")
    async with open_peer_lab(other) as lab:
        assert await (await follow(lab, Last_Event_ID=place)).read(2) == ["missed", "meanwhile"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("repeats", "again", "wanted"),
    [
        ("false", True, ["missed", "new"]),
        ("true", True, ["missed", "own", "1", "2", "new"]),
        ("True", True, ["missed", "own", "1", "2", "new"]),
        ("true", False, ["missed", "new"]),
    ],
)
async def test_another_peer_repeats_none_unless_the_same_client_asks_for_it(
    town: Town, peer: Peer, autojump_clock: MockClock, repeats: str, again: bool, wanted: list[str]
) -> None:
    other = await town.start(2)
    await trio.sleep(1)
    async with open_peer_lab(peer) as lab:
        stream = await follow(lab)
        peer.broadcast("flush", "own")
        await trio.sleep(1)
        other.broadcast("flush", "1"), other.broadcast("flush", "2")
        await stream.read(3)
    await trio.sleep(1)
    other.broadcast("flush", "new")
    async with open_peer_lab(other) as lab:
        headers = {"Last_Event_ID": stream.parser.id} if again else {}
        target = FLUSH if again else f"{FLUSH}?since={stream.parser.id}"
        moved = await follow(lab, target, X_Gossamer_Repeats=repeats, **headers)
        assert await moved.read(len(wanted)) == wanted


async def test_one_that_reaches_the_next_peer_late_is_a_notice_also_after_a_break(
    town: Town, peer: Peer, autojump_clock: MockClock
) -> None:
    other = await town.start(2)
    await trio.sleep(1)
    async with open_peer_lab(peer) as first, open_peer_lab(other) as second:
        stream = await follow(first)
        town._mesh.cut([0], [1])
        peer.broadcast("flush", "had")
        await stream.read(1)
        moved = await follow(second, Last_Event_ID=stream.parser.id)
        assert await moved.read(1) == ["missed"]
        again = await follow(second, Last_Event_ID=moved.parser.id)
        town._mesh.heal()
        assert [await moved.read(1), await again.read(1)] == [["missed"]] * 2


async def test_a_broadcasts_id_continues_its_sender_and_a_notice_stands_for_the_others(
    town: Town, peer: Peer, autojump_clock: MockClock
) -> None:
    other = await town.start(2)
    await trio.sleep(1)
    had = [other.broadcast("flush", each) for each in "123"][1]
    await trio.sleep(1)
    peer.broadcast("flush", "had, or not")
    async with open_peer_lab(peer) as lab:
        stream = await follow(lab, f"{FLUSH}?since={had.id}")
        await trio.sleep(1)
        peer.broadcast("flush", "new")
        assert await stream.read(3) == ["missed", "3", "new"]


async def test_a_time_from_a_wrong_clock_hides_no_broadcast(
    peer: Peer, autojump_clock: MockClock
) -> None:
    async with open_peer_lab(peer) as lab:
        stream = await follow(lab, Last_Event_ID=f"abc.1@0@{10**14}@0")
        await trio.sleep(2)
        peer.broadcast("flush", "new")
        assert await stream.read(2) == ["missed", "new"]


def test_the_id_of_an_incomplete_event_does_not_count() -> None:
    parser = EventStreamParser()
    for line in ("id: 1", "", "data: lost", "id: 2"):
        parser.feed(line)
    assert parser.id == "1"
