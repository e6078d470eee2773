"""Queries between whole peers."""

import asyncio
import pickle
import threading
from collections import Counter

import pytest
import trio
from virtual.guarded_peer import OWNER, open_guarded_peer
from virtual.http_wire import open_peer_lab
from virtual.whole_peers import open_town, until

import gossamer
from gossamer import BadInput, NotFound, QueryResult, TooLarge, Unavailable
from gossamer.client import Client
from gossamer.peers.model.queries import REACHABILITY
from gossamer.simulations import Block, Duplication, Loss


async def _echo(query):
    return query.payload


async def _hang(_):
    await trio.sleep_forever()


@pytest.mark.long
async def test_each_handler_runs_once_although_datagrams_are_lost_and_doubled(autojump_clock):
    async with open_town() as town:
        peers, runs = await town.start_many(4), Counter()
        for peer in peers:

            async def handle(query, name=peer.name):
                runs[name, query.text] += 1
                await trio.sleep(0.05)
                return f"{name} to {query.sender}"

            peer.answer("load", handle)
        town.network.fabric.add(Loss(0.1))
        town.network.fabric.add(Duplication(0.2))
        for number in range(10):
            found = await peers[0].query("load", str(number))
            assert found.texts == {peer.name: f"{peer.name} to p1" for peer in peers}
        assert list(runs.values()) == [1] * 40


@pytest.mark.parametrize(
    ("result", "why"),
    [
        (
            bytes(1025),
            (
                "the answer has 1025 bytes, and the limit is 1024: write it to a key, and send the"
                " key's name"
            ),
        ),
        (7, "answer must be bytes or a string, not int"),
        (KeyError("x"), "KeyError: 'x'"),
        (None, "its handler did not return in time"),
    ],
    ids=["large", "number", "raises", "hangs"],
)
async def test_a_handler_that_fails_is_named_with_the_reason(autojump_clock, result, why):
    async def handle(query):
        if isinstance(result, Exception):
            raise result
        return result or await _hang(query)

    async with open_town() as town:
        a, b = await town.start_many(2)
        b.answer("load", handle)
        assert await a.query("load") == QueryResult({}, ("p1", "p2"), ("p1",), {"p2": why}, {}, {})


@pytest.mark.long
async def test_a_member_without_a_reply_comes_with_its_known_fault(autojump_clock):
    async with open_town() as town:
        a, _ = await town.start_many(2)
        town.network.fabric.add(Block("udp"))
        await until(lambda: a.members()[1].path, 60)
        assert (await a.query("load")).no_reply == {"p2": "udp blocked"}


async def test_members_are_chosen_by_name_zone_and_service(autojump_clock):
    async with open_town() as town:
        a, _, c = [await town.start(n, zone=zone) for n, zone in enumerate("xxy", 1)]
        c.register("orders", port=80)
        await until(lambda: a.lookup("orders") and len(a.members()) == 3, 5)
        assert (await a.query("q", zone="x")).silent == ("p1", "p2")
        assert (await a.query("q", service="orders")).silent == ("p3",)
        found = await a.query("q", members=["p[23]", "typo"], zone="x")
        assert (found.silent, found.not_asked) == (("p2",), {"typo": "no member"})
        for choice in ({"members": []}, {"zone": "x", "service": "orders"}):
            with pytest.raises(NotFound):
                await a.query("q", **choice)


def _codes(result):
    return [reason.code for reason in result.reasons]


async def test_a_query_has_the_reasons_of_the_time_when_its_members_were_chosen(autojump_clock):
    async with open_town() as town:
        b = await town.start(2)
        b.register("orders", port=80)
        b.answer("q", _echo)
        for choice in ({}, {"service": "orders"}):
            early = await b.query("q", "hi", **choice)
            assert (early.texts, _codes(early)) == ({"p2": "hi"}, ["not-joined"])
        for copy in (QueryResult.from_json(early.to_json()), pickle.loads(pickle.dumps(early))):
            assert (copy.degraded, copy.reasons) == (True, early.reasons)
        with pytest.raises(NotFound, match=r"nobody was asked; .*not joined"):
            await b.query("q", members="p1")

        async def join(_):
            await town.start(1)
            await b.joined()

        b.answer("join", join)
        during = await b.query("join", timeout=60)
        assert ([*during.answers], _codes(during)) == (["p2"], ["not-joined"])
        await until(lambda: not b.members().reasons, 30)
        late = await b.query("q")
        assert (late.silent, late.degraded) == (("p1",), False)


async def test_a_query_at_a_peer_that_is_alone_says_so(autojump_clock):
    async with open_town() as town:
        a = await town.start(1, join=["no-such-seed"])
        await until(lambda: a.condition().joined, 30, 0.5)
        assert _codes(await a.query("q")) == ["alone"]


def test_the_result_of_an_older_peer_has_no_reasons():
    shown = QueryResult({"a": b"1"}, (), (), {}, {}, {}).to_json()
    del shown["reasons"], shown["degraded"]
    assert QueryResult.from_json(shown).reasons == ()


async def test_the_largest_query_and_answer_pass(autojump_clock):
    async with open_town() as town:
        a, b = [await town.start(number, name=str(number) * 128) for number in (1, 2)]
        await b.joined()
        b.answer("q" * 128, _echo)
        assert (await a.query("q" * 128, bytes(1024))).answers == {b.name: bytes(1024)}
        with pytest.raises(TooLarge):
            await a.query("q", bytes(1025))
        with pytest.raises(BadInput):
            await a.query("é" * 65)


async def test_open_queries_and_running_handlers_are_limited(autojump_clock):
    async with open_town() as town:
        a, found = await town.start(1), []
        a.answer("q", _hang)

        async def ask():
            found.append((await a.query("q", timeout=0.1)).failed["p1"])

        async with trio.open_nursery() as nursery:
            for _ in range(64):
                nursery.start_soon(ask)
            await trio.sleep(0.05)
            with pytest.raises(Unavailable):
                await a.query("q")
        assert found.count("its handler was busy with 16 other queries") == 48


async def test_removing_a_handler_spares_the_one_that_replaced_it(autojump_clock):
    async with open_town() as town:
        a = await town.start(1)
        remove_first, remove_second = a.answer("q", _hang), a.answer("q", _echo)
        remove_first()
        assert (await a.query("q", "hi")).texts == {"p1": "hi"}
        remove_second()
        assert (await a.query("q")).no_handler == ("p1",)


@pytest.mark.long
async def test_handlers_stay_when_a_peer_gets_a_mesh_of_its_own(autojump_clock):
    async with open_town() as town:
        a, b, c = await town.start_many(3)
        c.answer("q", _echo)
        await b.query("q")
        await a.part(["p2", "p3"])
        await trio.sleep(3)
        assert (await b.query("q", "hi")).texts == {"p3": "hi"}


async def test_bytes_that_are_no_text_survive_http(autojump_clock):
    async with open_town() as town:
        a = await town.start(1)
        a.answer("q", _echo)
        async with open_peer_lab(a) as lab:
            reply = await lab.connect().ask("POST", "/v1/queries/q?timeout=1s", b"\xff")
        assert reply.json["answers"] == {"p1": "\ufffd"}
        assert QueryResult.from_json(reply.json).answers == {"p1": b"\xff"}


def test_a_client_with_an_empty_list_does_not_ask_all():
    with Client() as client, pytest.raises(NotFound):
        client.query("q", members=[])


@pytest.mark.sockets
def test_under_asyncio_handlers_run_on_the_loop_or_in_a_thread():
    async def on_loop(_):
        return threading.current_thread().name

    async def main():
        config = gossamer.PeerConfig(name="a", bind="127.0.0.1:0", http="127.0.0.1:0")
        async with gossamer.asyncio.open_peer(config) as peer:
            released = threading.Event()
            peer.answer("plain", lambda _: str(released.wait(10)))
            peer.answer("async", on_loop)
            with Client(f"127.0.0.1:{peer.http_address[1]}") as client:
                slow = asyncio.create_task(asyncio.to_thread(client.query, "plain", timeout=10))
                found = await peer.query("async", timeout=10)
                released.set()
                assert (await slow).texts == {"a": "True"}
            assert found.texts == {"a": threading.current_thread().name}

    asyncio.run(main())


@pytest.mark.long
@pytest.mark.extras
async def test_a_query_needs_the_scope_of_its_name(autojump_clock, tmp_path, monkeypatch):
    owner = ["read", "read:*/", "operate", "register:*", "register:*/*", "kv:read:", "kv:write:"]
    scopes = {OWNER: owner, "orders": owner, "sender": ["broadcast:lo*"]}
    cases = {
        ("sender", "load"): 200,
        ("sender", "other"): 403,
        ("sender", "load?service=orders"): 403,
        (OWNER, "load"): 403,
        (OWNER, REACHABILITY): 200,
    }
    async with open_guarded_peer(scopes, tmp_path, monkeypatch) as peer, peer.visit():
        for (token, target), status in cases.items():
            answer = await peer.send("http", "POST", f"/v1/queries/{target}", token, b"", ())
            assert answer.status == status, (token, target)
        answer = await peer.send("http", "POST", f"/v1/queries/{REACHABILITY}", "sender")
        assert b"needs the scope operate" in answer.data
