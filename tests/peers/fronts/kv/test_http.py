"""Keys and values over HTTP."""

import json
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from virtual.http_wire import HttpLab, Wire, serve_lab
from virtual.whole_peers import open_town

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.fronts.kv import KeyValueMount, NoLocks
from gossamer.peers.model import KV_VALUE_BYTES, Reason
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.runtime.peer._fronts_and_sources import http_front
from gossamer.peers.system.http import HttpFront

TOKENS = """
[app]
token = "app-secret-0123456789"
scopes = ["kv:read:app/", "kv:write:app/own/"]
[writer]
token = "writer-secret-0123456789"
scopes = ["kv:write:", "traffic:bills"]
[reader]
token = "reader-secret-0123456789"
scopes = ["read", "operate"]
"""


@pytest.fixture
async def peer() -> AsyncIterator[Peer]:
    async with open_town() as town:
        yield await town.start(1)


@pytest.fixture
async def lab(peer: Peer) -> AsyncIterator[HttpLab]:
    front = HttpFront([KeyValueMount(peer.kv), NoLocks()], acknowledge=peer._saving.acknowledge)
    async with serve_lab(front.server(peer)) as lab:
        yield lab


@pytest.fixture
def wire(lab: HttpLab) -> Wire:
    return lab.connect()


async def test_a_value_comes_back_as_it_was_sent(wire: Wire, peer: Peer) -> None:
    """A value keeps its bytes and its content type.

    Text without a useful type, as from `curl --data`, is plain text.
    """
    page = b"<script>\0\xff</script>"
    sent = await wire.ask("PUT", "/v1/kv/app/a%20page", page, Content_Type="text/html")
    assert (sent.status, sent.json["by"], sent.json["encoding"]) == (201, "p1", "base64")
    found = await wire.get("/v1/kv/app/a%20page")
    assert (found.status, found.body, found.headers["content-type"]) == (200, page, "text/html")
    # A browser must not run it as the peer's own page.
    assert found.headers["content-security-policy"] == "sandbox"
    assert found.headers["etag"] == f'"{sent.json["stamp"]}"'
    form = {"Content_Type": "application/x-www-form-urlencoded"}  # curl --data
    await wire.ask("PUT", "/v1/kv/app/text", "grün".encode(), **form)
    assert (await wire.get("/v1/kv/app/text")).headers["content-type"].startswith("text/plain")
    assert (await wire.ask("DELETE", "/v1/kv/app/text")).status == 204
    for method in ("GET", "DELETE"):
        gone = await wire.ask(method, "/v1/kv/app/text")
        assert (gone.status, gone.json["field"]) == (404, "key")


async def test_lists_have_one_level_or_all(wire: Wire, peer: Peer) -> None:
    """Like directories, lists cut longer keys at the next slash, unless you use `recurse`."""
    for key in ("a", "app/1", "app/2/x", "app/2/y", "b"):
        peer.kv.put(key, key)
    assert (await wire.get("/v1/kv?keys")).json["keys"] == ["a", "app/", "b"]
    assert (await wire.get("/v1/kv/app/?keys")).json["keys"] == ["app/1", "app/2/"]
    every = (await wire.get("/v1/kv/app/?keys&recurse")).json["keys"]
    assert every == ["app/1", "app/2/x", "app/2/y"]
    for query, expected in (("prefix", every[:1]), ("recurse", every)):
        items = (await wire.get(f"/v1/kv/app/?{query}")).json["items"]
        assert [each["value"] for each in items] == expected


async def test_a_long_poll_answers_when_its_own_key_changes(
    autojump_clock: MockClock, lab: HttpLab, wire: Wire, peer: Peer
) -> None:
    """A change of another key with the same beginning ends only a poll for a list."""
    peer.kv.put("app", "1")
    index = (await wire.get("/v1/kv/app")).headers["x-gossamer-index"]
    other = lab.connect()
    await wire.send("GET", f"/v1/kv/app?wait=60&index={index}")
    await other.send("GET", f"/v1/kv/app?recurse&wait=60&index={index}")
    await trio.sleep(1)
    peer.kv.put("app/other", "1")
    assert len((await other.reply()).json["items"]) == 2
    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.sleep, 5)
        await trio.sleep(5)
        peer.kv.put("app", "2")
    assert (await wire.reply()).body == b"2"
    assert trio.current_time() == began + 5
    missing = await wire.get("/v1/kv/never?wait=2")
    assert (missing.status, trio.current_time()) == (404, began + 7)


async def test_a_stream_tells_each_change_below_a_path(wire: Wire, peer: Peer) -> None:
    """A stream begins with the present values and an id. A deleted key has the value null."""
    peer.kv.put("app/1", "one")
    peer.kv.put("other", "one")
    await wire.send("GET", "/v1/kv/app/", Accept="text/event-stream")
    await wire.head()

    async def event() -> tuple[str, str | None]:
        lines = (await wire.piece()).decode().splitlines()
        document = json.loads(lines[1].removeprefix("data: "))
        return document["key"], document["value"]

    assert await event() == ("app/1", "one")
    assert await wire.piece() == b"id: %d\n\n" % peer.kv.index
    peer.kv.delete("other")
    peer.kv.delete("app/1")
    assert await event() == ("app/1", None)


@pytest.mark.parametrize("code", ["catching-up", "keys-on-disk"])
async def test_a_stream_does_not_claim_all_values_while_some_are_to_come(
    peer: Peer, monkeypatch: pytest.MonkeyPatch, code: str
) -> None:
    """After the id, a client that comes from another peer takes absent keys for deleted."""
    found = [replace(peer.condition(), reasons=(Reason(code, ""),))]
    monkeypatch.setattr(Peer, "condition", lambda _: found[0])
    async with serve_lab(HttpFront([KeyValueMount(peer.kv)]).server(peer)) as lab:
        wire = lab.connect()
        await wire.send("GET", "/v1/kv/app/", Accept="text/event-stream")
        assert code in str(await wire.head())
        assert await wire.piece() == b": still here\n\n"
        found[0] = replace(found[0], reasons=())
        peer.kv.put("app/1", "one")
        assert b"app/1" in await wire.piece()
        assert await wire.piece() == b"id: %d\n\n" % peer.kv.index


@pytest.mark.long
async def test_a_key_ends_with_its_instance(wire: Wire, peer: Peer) -> None:
    """A key is deleted with its instance. A write for an unknown instance gets 404."""
    refused = await wire.ask("PUT", "/v1/kv/worker?instance=orders/one", b"busy")
    assert (refused.status, refused.json["field"]) == (404, "service")
    peer.register("orders", id="one", port=80)
    written = await wire.ask("PUT", "/v1/kv/worker?instance=orders/one", b"busy")
    assert (written.status, written.json["instance"]) == (201, "orders/one")
    [found] = (await wire.get("/v1/kv/worker?details")).json["items"]
    assert found == written.json
    peer.deregister("orders", "one")
    await trio.sleep(1)
    assert (await wire.get("/v1/kv/worker")).status == 404
    assert (await wire.get("/v1/kv/worker?details")).json == {"items": []}


async def test_times_may_have_a_unit(autojump_clock: MockClock, wire: Wire, peer: Peer) -> None:
    """Durations are written as on the command line; a plain number means seconds."""
    for given, seconds in (("90", 90), ("1m", 60), ("1.5h", 5400)):
        found = (await wire.ask("PUT", f"/v1/kv/key?ttl={given}", b"1")).json
        ends, written = map(datetime.fromisoformat, (found["expires_at"], found["written_at"]))
        assert (ends - written).total_seconds() == pytest.approx(seconds, abs=0.01)
    began = trio.current_time()
    assert (await wire.get(f"/v1/kv/key?wait=1m&index={peer.kv.index}")).status == 200
    assert trio.current_time() == began + 60


async def test_history_and_a_check_of_the_stamp(wire: Wire, peer: Peer) -> None:
    """A write with the stamp of an earlier value gets 412."""
    first = (await wire.ask("PUT", "/v1/kv/key", b"1", If_None_Match="*")).json["stamp"]
    assert (await wire.ask("PUT", "/v1/kv/key", b"2", If_None_Match="*")).status == 412
    assert (await wire.ask("PUT", "/v1/kv/key", b"2", If_Match=f'"{first}"')).status == 200
    for method in ("PUT", "DELETE"):
        body = b"3" if method == "PUT" else None
        changed = await wire.ask(method, "/v1/kv/key", body, If_Match=f'"{first}"')
        assert (changed.status, changed.json["field"]) == (412, "stamp")
    found = (await wire.get("/v1/kv/key?history")).json["items"]
    assert [each["value"] for each in found] == ["2", "1"]
    assert (await wire.get("/v1/kv?conflicts")).json == {"items": []}


@pytest.mark.parametrize(
    ("target", "body", "status", "field"),
    [
        ("/v1/kv/" + "k" * 513, b"", 413, "key"),
        ("/v1/kv/key", b"v" * (KV_VALUE_BYTES + 1), 413, "kv_value_bytes"),
        ("/v1/kv/", b"", 400, "key"),
        ("/v1/kv/a//b", b"", 400, "key"),
        ("/v1/kv/a/%2E%2E", b"", 400, "key"),
        ("/v1/kv/key?ttl=soon", b"", 400, "ttl"),
        ("/v1/kv/key?ttl=0", b"", 400, "ttl"),
    ],
)
async def test_what_cannot_be_written_is_refused_by_name(
    wire: Wire, peer: Peer, target: str, body: bytes, status: int, field: str
) -> None:
    """A write that is refused changes no key, and its error names the field."""
    refused = await wire.ask("PUT", target, body)
    assert (refused.status, refused.json["field"]) == (status, field)
    assert peer.kv.items() == []


async def test_the_largest_value_comes_back_as_it_was_sent(wire: Wire) -> None:
    """The peer's other interfaces accept no body of this size."""
    value = bytes(range(256)) * (KV_VALUE_BYTES // 256)
    assert (await wire.ask("PUT", "/v1/kv/image", value)).status == 201
    assert (await wire.get("/v1/kv/image")).body == value


async def test_keys_are_written_together(wire: Wire, peer: Peer) -> None:
    """Either all keys are written, or none."""
    peer.kv.put("old", "1")
    written = await wire.ask("POST", "/v1/kv", {"values": {"a": "1", "b": "2", "old": None}})
    assert [each["value"] for each in written.json["items"]] == ["1", "2", None]
    assert peer.kv.keys() == ["a", "b"]
    peer.register("orders", id="one", port=80)
    query = "ttl=1m&instance=orders/one"
    [found, gone] = (
        await wire.ask("POST", f"/v1/kv?{query}", {"values": {"c": "1", "d": None}})
    ).json["items"]
    assert (found["instance"], found["expires_at"] is None) == ("orders/one", False)
    assert (gone["instance"], gone["expires_at"]) == (None, None)
    assert (await wire.ask("POST", "/v1/kv?instance=no/one", {"values": {"c": "2"}})).status == 404
    peer.kv.delete("c")
    for values in ({"a": "3", "b//": "3"}, {"a": 3}, ["a"], {"a": "3", "b": "v" * 600_000}):
        assert (await wire.ask("POST", "/v1/kv", {"values": values})).status in {400, 413}
    assert [each.text for each in peer.kv.items()] == ["1", "2"]


async def test_cas_changes_only_the_value_with_that_stamp(
    wire: Wire, autojump_clock: MockClock
) -> None:
    first = await wire.ask("PUT", "/v1/kv/key?cas=0&ttl=60", b"1")
    assert (first.status, first.json["expires_at"] is None) == (201, False)
    stamp = first.json["stamp"]
    second = await wire.ask("PUT", f"/v1/kv/key?cas={stamp}", b"2")
    assert (second.status, second.json["value"]) == (200, "2")
    for method in ("PUT", "DELETE"):
        for cas, status in ((0, 412), (stamp, 412), ("soon", 400)):
            assert (await wire.ask(method, f"/v1/kv/key?cas={cas}", b"")).status == status
    assert (await wire.ask("DELETE", f"/v1/kv/key?cas={second.json['stamp']}")).status == 204


async def test_cas_takes_the_etag_as_it_came(wire: Wire, autojump_clock: MockClock) -> None:
    await wire.ask("PUT", "/v1/kv/key", b"1")
    etag = (await wire.ask("GET", "/v1/kv/key")).headers["etag"]
    target = "/v1/kv/key?cas=" + etag.replace('"', "%22")
    assert [(await wire.ask("PUT", target, b"2")).status for _ in range(2)] == [200, 412]


async def test_locks_are_refused_with_the_reason(wire: Wire) -> None:
    """During a partition, a client on each side could get the same lock."""
    for target in ("/v1/kv/key?acquire=x", "/v1/session/create", "/v1/lock/a"):
        refused = await wire.ask("PUT", target, b"")
        assert refused.status in {400, 404}
        assert "would give a lock to both sides; use a Kubernetes lease" in refused.json["error"]


async def test_scopes_are_prefixes(peer: Peer, tmp_path: Path, autojump_clock: MockClock) -> None:
    """`read` and `operate` show no keys, and a list needs a scope for its whole prefix."""
    path = tmp_path / "tokens.toml"
    path.write_text(TOKENS)
    path.chmod(0o600)
    access = Authenticator(PeerConfig(name="p1", http_token_file=path))
    peer.kv.put("app/a", "1")
    front = HttpFront([KeyValueMount(access.guard_keys(peer.kv))], access=access)
    async with serve_lab(front.server(peer)) as lab:
        wire = lab.connect()

        async def status(method: str, target: str, token: str) -> int:
            headers = {"Authorization": f"Bearer {token}-secret-0123456789"}
            body = b"x" if method == "PUT" else None
            return (await wire.ask(method, target, body, **headers)).status

        assert await status("GET", "/v1/kv/app/a", "app") == 200
        assert await status("GET", "/v1/kv/app/?recurse", "app") == 200
        assert await status("PUT", "/v1/kv/app/own/x", "app") == 201
        assert await status("PUT", "/v1/kv/app/own/y?cas=0", "app") == 201
        for method, target in (
            ("GET", "/v1/kv/other"), ("GET", "/v1/kv?keys"), ("GET", "/v1/kv/ap?recurse&wait=9"),
            ("PUT", "/v1/kv/app/a"), ("DELETE", "/v1/kv/app/a"),
            ("PUT", "/v1/kv/app/b?cas=0"), ("DELETE", "/v1/kv/app/a?cas=0"),
        ):  # fmt: skip
            assert await status(method, target, "app") == 403
        assert await status("GET", "/v1/kv/app/a", "reader") == 403
    assert [each.by for each in peer.kv.items("app/")] == ["p1", "app", "app"]


@pytest.mark.parametrize(
    ("prefix", "rule"),
    [("gossamer/traffic/", b"retries = 1"), ("gossamer/failover/", b'failover = "us"')],
)
async def test_traffic_rules_need_a_scope_of_their_own(
    tmp_path: Path, peer: Peer, prefix: str, rule: bytes
) -> None:
    """Who may write all keys may not direct the requests to a service, by no way of writing."""
    path = tmp_path / "tokens.toml"
    path.write_text(TOKENS)
    path.chmod(0o600)
    access = Authenticator(PeerConfig(name="p1", http_token_file=path))
    front = HttpFront([KeyValueMount(access.guard_keys(peer.kv))], access=access)
    token = {"Authorization": "Bearer writer-secret-0123456789"}
    rules = f"/v1/kv/{prefix}"
    async with serve_lab(front.server(peer)) as lab:
        wire = lab.connect()
        for method, path_of_key, body in (
            ("PUT", f"{rules}orders", b"none"),
            ("DELETE", f"{rules}orders", b""),
            ("POST", "/v1/kv", {"values": {f"{prefix}orders": "none"}}),
        ):
            refused = await wire.ask(method, path_of_key, body, **token)
            assert refused.status == 403
            assert "the scope traffic:orders" in refused.error
        assert (await wire.ask("PUT", f"{rules}bills", b"none", **token)).status == 201
        # `kv:write` covers a value that is no rule, unless it replaces rules.
        peer.kv.put(f"{prefix}ruled", rule)
        for method, name, body, status in (
            ("PUT", "notes", b"a note", 201),
            ("PUT", "notes", rule, 403),
            ("PUT", "notes", b'"' + rule.replace(b"r", b"\\u0072", 1).replace(b" ", b'" ', 1), 403),
            ("DELETE", "notes", b"", 204),
            ("PUT", "ruled", b"a note", 403),
            ("DELETE", "ruled", b"", 403),
        ):
            assert (await wire.ask(method, f"{rules}{name}", body, **token)).status == status
        reader = {"Authorization": "Bearer reader-secret-0123456789"}
        assert (await wire.get(f"{rules}?recurse", **reader)).status == 200
        assert (await wire.ask("PUT", "/v1/kv/any", b"1", **token)).status == 201


async def test_a_lost_scope_ends_what_it_has_begun(
    tmp_path: Path, autojump_clock: MockClock
) -> None:
    """Streams and long polls send no further value after the token loses the key's scope."""
    path = tmp_path / "tokens.toml"
    path.write_text(TOKENS)
    path.chmod(0o600)
    access = Authenticator(PeerConfig(name="p1", http_token_file=path))
    async with open_town() as town:
        peer = await town.start(1)
        peer.kv.put("app/a", "1")
        front = HttpFront([KeyValueMount(access.guard_keys(peer.kv))], access=access)
        async with serve_lab(front.server(peer)) as lab:
            stream, poll = lab.connect(), lab.connect()
            headers = {"Authorization": "Bearer app-secret-0123456789"}
            await stream.send("GET", "/v1/kv/app/", Accept="text/event-stream", **headers)
            assert (await stream.head()).status_code == 200
            assert b"app/a" in await stream.piece()
            assert b"id: " in await stream.piece()
            await poll.send("GET", f"/v1/kv/app/a?wait=60&index={peer.kv.index}", **headers)
            await trio.sleep(1)
            path.write_text(TOKENS.replace("kv:read:app/", "kv:read:other/"))
            access.reload()
            peer.kv.put("app/a", "secret")
            assert (await poll.reply()).status == 403
            assert await stream.stream.receive_some() == b""


async def test_a_write_can_wait_for_the_disk(
    autojump_clock: MockClock, tmp_path: Path, wire: Wire
) -> None:
    """A durable write survives a crash. A peer without a data directory refuses it."""
    refused = await wire.ask("PUT", "/v1/kv/a?durable=true", b"1")
    assert (refused.status, refused.json["field"]) == (409, "durable")
    assert (await wire.get("/v1/kv/a")).status == 404
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        async with serve_lab(http_front(peer).server(peer)) as lab:
            wire = lab.connect()
            for key in "ab":
                assert (await wire.ask("PUT", f"/v1/kv/{key}?durable=true", b"1")).status == 201
            assert (await wire.ask("DELETE", "/v1/kv/a?durable=true")).status == 204
        peer.abort()
        await peer.left()
        again = await town.start(1, data_dir=tmp_path)
        await trio.sleep(1)
        assert again.kv.keys() == ["b"]


async def test_a_new_key_is_created(wire: Wire) -> None:
    """A write gets 201 for a new or a deleted key, and 200 for an existing one."""
    statuses = [
        (await wire.ask(method, "/v1/kv/app/new", body)).status
        for method, body in (("PUT", b"1"), ("PUT", b"1"), ("DELETE", None), ("PUT", b""))
    ]
    assert statuses == [201, 200, 204, 201]


async def test_a_value_is_changed_and_read_on_condition(wire: Wire) -> None:
    """`If-Match` and `If-None-Match` may have `*`, several tags, and tags of other values."""
    path = "/v1/kv/app/state"
    assert (await wire.ask("PUT", path, b"0", If_Match="*")).status == 412
    first = (await wire.ask("PUT", path, b"1", If_None_Match='"other"')).headers["etag"]
    assert (await wire.get(path, If_None_Match=first)).status == 304
    second = (await wire.ask("PUT", path, b"2", If_Match=f'"other", {first}')).headers["etag"]
    assert (await wire.get(path, If_None_Match=first)).body == b"2"
    assert (await wire.ask("PUT", path, b"3", If_None_Match=second)).status == 412
    assert (await wire.ask("DELETE", path, If_Match=first)).status == 412
    assert (await wire.ask("DELETE", path, If_Match="*")).status == 204


@pytest.mark.long
@pytest.mark.parametrize("valid", [16, 40, 64])
async def test_other_tasks_run_between_the_items_of_a_batch(peer, valid):
    items = [{"key": "a//b" if index == valid else f"k{index}", "data": ""} for index in range(64)]
    counts = set()

    async def count_keys():
        while True:
            counts.add(len(peer.kv.items()))
            await trio.lowlevel.checkpoint()

    async with serve_lab(http_front(peer).server(peer)) as lab, trio.open_nursery() as nursery:
        nursery.start_soon(count_keys)
        body = json.dumps({"items": items}).encode()
        reply = await lab.connect().ask("POST", "/v1/kv", body, Content_Type="application/json")
        nursery.cancel_scope.cancel()

    assert (len(reply.json["items"]), "refused" in reply.json) == (valid, valid < 64)
    assert counts == {*range(0, valid, 16), valid}
