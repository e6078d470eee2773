"""One behaviour suite for all handles, written against `AsyncHandle`."""

import asyncio
import inspect
import pickle
import threading
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count

import pytest
import trio

import gossamer.asyncio
from gossamer import (
    AsyncHandle,
    BadInput,
    Changed,
    Conflict,
    Handle,
    NoInstanceError,
    NotFound,
    PeerConfig,
    Unavailable,
    WaitTimeout,
    as_async,
    open_peer,
    run_in_thread,
)
from gossamer.client import AsyncClient, Client, attach
from gossamer.peers import format_address
from gossamer.peers.model.api import DIFFERENCES
from gossamer.peers.sdk.loops import running_loop, sleep
from gossamer.peers.sdk.protocols import AsyncKeyValueHandle, KeyValueHandle
from gossamer.peers.state.kv import KeyValueStore
from gossamer.testing import asyncio_mesh, memory_mesh

pytestmark = [pytest.mark.sockets, pytest.mark.long]

FORMS = [
    *(
        f"{kind}-{style}"
        for kind in ("embedded", "attached", "remote", "mesh")
        for style in ("blocking", "asyncio", "trio")
    ),
    "threaded-asyncio",
    "threaded-trio",
]
_numbers = count()


def config(**settings):
    return PeerConfig(name=f"p{next(_numbers)}", bind="127.0.0.1:0", profile="local", **settings)


@pytest.fixture
def peer():
    with run_in_thread(config(http="127.0.0.1:0")) as peer:
        peer.joined(20)
        yield peer
        peer.abort()


@pytest.fixture
def address(peer):
    return format_address(peer.http_address)


class Blocking:
    """Gives a blocking handle the syntax of an async one, and nothing else."""

    def __init__(self, target):
        self._target = target

    def __getattr__(self, name):
        member = getattr(self._target, name)
        if name == "kv":
            return Blocking(member)

        async def call(*args, **kwargs):
            return member(*args, **kwargs)

        @asynccontextmanager
        async def stream(*args, **kwargs):
            with member(*args, **kwargs) as watch:
                yield Blocking(watch)

        return stream if name in {"watch", "watch_events", "broadcasts"} else call

    async def __anext__(self):
        return next(self._target)


async def connect(kind, style, peer, stack):
    """Return a handle of a mesh with two peers."""
    enter, enter_async = stack.enter_context, stack.enter_async_context
    address, seeds = format_address(peer.http_address), [format_address(peer.address)]
    match kind, style:
        case "embedded", "asyncio":
            return await enter_async(gossamer.asyncio.open_peer(config(join=seeds)))
        case "embedded", "trio":
            return await enter_async(open_peer(config(join=seeds)))
        case "attached", _:
            return enter(attach(address, first_wait=20))
        case "remote", "blocking":
            return enter(Client(address))
        case "remote", _:
            return await enter_async(AsyncClient(address))
        case "mesh", "blocking":
            return enter(memory_mesh(2)).peers[0]
        case "mesh", _:
            return (await enter_async((memory_mesh if style == "trio" else asyncio_mesh)(2))).peers[
                0
            ]
    return peer


def run(style, main):
    if style == "trio":
        trio.run(main)
    elif style == "asyncio":
        asyncio.run(main())
    else:
        with pytest.raises(StopIteration):  # nothing suspends, so it needs no loop
            main().send(None)


async def instances_in_a_namespace(handle):
    here = {"namespace": "staging"}
    await handle.register("orders", id="1", port=80, ttl=60, **here)
    assert [await handle.knows("orders", **here), await handle.knows("orders")] == [True, False]
    assert (await handle.find("orders", "1", **here)).service == "staging/orders"
    await handle.heartbeat("orders", "1", **here)
    assert (await handle.report("orders", "1", "DOWN", **here)).status == "DOWN"
    assert not await handle.lookup("orders", **here)
    assert (await handle.set_status("orders", "1", "UP", reason="test", **here)).status == "UP"
    for service in ("orders", None):
        async with handle.watch(service, **here) as watch:
            assert (await anext(watch))[0].id == "1"
    assert (await handle.clear_status("orders", "1", **here)).status == "DOWN"
    await handle.deregister("orders", "1", **here)
    with pytest.raises(NotFound):
        await handle.find("orders", "1", **here)


async def lookups(handle):
    await handle.register("worker", port="none")
    assert not await handle.lookup("worker", portless=False)
    assert len(await handle.lookup("worker", portless=True)) == 1
    with pytest.raises(WaitTimeout, match="fewer than 1"):
        await handle.wait_for("web", timeout=0.01)
    with pytest.raises(BadInput):
        await handle.register("web", port=70000)
    await handle.register("web", port=80, tags=["v2"])
    assert await handle.wait_for("web", 1, 20)
    assert not await handle.lookup("web", tag="!v2")
    assert (await handle.choose("web", "nearest", tag="v2")).port == 80
    for service, filters in ("web", {"tag": "!v2"}), ("nothing", {}):
        with pytest.raises(NoInstanceError):
            await handle.choose(service, **filters)
    assert "web" in [service.name for service in await handle.services()]


async def checks(handle):
    await handle.register("checked", id="1", port=80, checks=[{"name": "beat", "ttl": 60}])
    await handle.report_check("checked", "1", "beat", "passing")
    assert await handle.wait_for("checked", timeout=20)
    assert len(await handle.check_runs("checked", "1")) == 1


async def keys(handle):
    await handle.kv.put_all({"app/a": "1", "app/b": "2"})
    assert [await handle.kv.get(key) for key in ("", "app/", "app")] == [None] * 3
    assert list(await handle.kv.keys("app/")) == ["app/a", "app/b"]
    for read in (handle.kv.keys, handle.kv.items, handle.kv.history, handle.kv.conflicts):
        listing = await read("app/a")
        assert listing.degraded == bool(listing.reasons)
    async with handle.kv.watch("app/a") as watch:
        assert (await anext(watch)).text == "1"
        assert await handle.kv.delete("app/a") is True
        assert (await anext(watch)).is_deleted
    assert await handle.kv.delete("app/a") is False


async def compare_and_set(handle):
    old = await handle.kv.put("mode", "a", cas=await handle.kv.stamp("mode"))
    new = await handle.kv.put("mode", "b", cas=old.stamp)
    with pytest.raises(Changed):
        await handle.kv.put("mode", "c", cas=old.stamp)
    assert await handle.kv.delete("mode", cas=new.stamp) is True


async def secured_writes(handle):
    assert (await handle.register("safe", port=80, replicas=1)).port == 80
    assert (await handle.kv.put("safe", "1", replicas=1)).text == "1"
    with pytest.raises(Conflict, match="no disk"):
        await handle.kv.put_all({"safe": "2"}, durable=True)
    assert (await handle.kv.get("safe")).text == "1"
    assert await handle.kv.delete("safe", replicas=1)


async def operating(handle):
    await handle.register("host", id="1", port=80)
    await handle.begin_maintenance("reboot")
    assert (await handle.info()).maintenance.reason == "reboot"
    assert not await handle.lookup("host")
    await handle.end_maintenance()
    assert await handle.lookup("host")
    assert await handle.forget(dead=True) == 0
    assert len(await handle.members()) >= 2


async def events_and_broadcasts(handle):
    await handle.register("logged", port=80)
    async with handle.watch_events(service="logged") as events:
        assert (await anext(events)).id == (await handle.events(service="logged"))[0].id
    async with handle.broadcasts("deploy") as broadcasts:
        await handle.broadcast("deploy", "v2")
        assert (await anext(broadcasts)).payload == b"v2"


BEHAVIOURS = [
    instances_in_a_namespace,
    lookups,
    checks,
    keys,
    secured_writes,
    compare_and_set,
    operating,
    events_and_broadcasts,
]


@pytest.mark.parametrize("form", FORMS)
def test_every_handle_keeps_the_contract(form, peer):
    kind, style = form.split("-")

    async def main():
        async with AsyncExitStack() as stack:
            handle = await connect(kind, style, peer, stack)
            if style == "blocking":
                handle = Blocking(handle)
            elif kind != "remote":
                handle = as_async(handle)
                await handle.joined(20)
            for behaviour in BEHAVIOURS:
                await behaviour(handle)

    with run_in_thread(config(join=[format_address(peer.address)])) as second:
        second.joined(20)
        run(style, main)


def public(kind):
    return {name for name in dir(kind) if not name.startswith("_")}


@pytest.mark.parametrize(
    ("blocking", "awaited"), [(Handle, AsyncHandle), (KeyValueHandle, AsyncKeyValueHandle)]
)
def test_both_protocols_have_the_same_calls(blocking, awaited):
    def calls(kind):
        return {
            name: inspect.signature(getattr(kind, name)).parameters
            for name in public(kind) - {"kv"}
        }

    assert calls(blocking) == calls(awaited)


@pytest.mark.parametrize(
    ("name", "form"),
    [
        ("trio", "embedded-trio"),
        ("asyncio", "embedded-asyncio"),
        ("attached", "attached-blocking"),
        ("remote", "remote-blocking"),
    ],
)
def test_a_handle_lacks_only_what_the_table_of_operations_says(peer, name, form):
    def has(handle, member):
        try:
            return hasattr(handle, member)
        except Conflict:  # `keys` without a key file
            return True

    async def main():
        async with AsyncExitStack() as stack:
            handle = await connect(*form.split("-"), peer, stack)
            absent = {member for member in public(type(peer)) if not has(handle, member)}
            absent |= {f"kv.{member}" for member in public(type(peer.kv)) - public(handle.kv)}
        rows = [row for row in DIFFERENCES if row.is_absent and name in row.handles.split()]
        assert absent == {operation for row in rows for operation in row.operations.split()}

    run(form.split("-")[1], main)


@pytest.mark.parametrize("style", ["asyncio", "trio"])
def test_attached_results_work_with_and_without_await(peer, address, style):
    async def main():
        async with attach(address) as program:
            plain = program.kv.put("mode", "a", cas=0)
            assert program.kv.history("mode")[0] == plain == pickle.loads(pickle.dumps(plain))
            assert (await program.kv.put("mode", "b", cas=plain.stamp)).text == "b"
            seeds = [format_address(peer.address)]
            assert await program.join(seeds) == program.join(seeds)
            index = await as_async(program).index(None)
            peer.register("orders", port=80)
            assert await program.changed(None, index, 20) > index

    run(style, main)


def test_the_loop_runs_while_the_peer_is_paused(peer, address):
    resume = threading.Event()

    async def main():
        view = as_async(program)
        peer._bridge.post(lambda: resume.wait(20))
        calls = asyncio.gather(view.kv.put("mode", "a"), view.choose("orders"))
        await sleep(0.3)  # longer than a first read may block a loop
        assert not calls.done()
        resume.set()
        assert (await calls)[1].port == 80

    peer.register("orders", port=80)
    with attach(address, first_wait=20) as program:
        run("asyncio", main)


def test_a_first_choice_at_a_paused_peer_names_the_cause(peer, address):
    resume = threading.Event()
    with attach(address, first_wait=0) as program:
        program.joined(20)
        peer._bridge.post(lambda: resume.wait(20))
        with pytest.raises(NoInstanceError, match="no peer has responded yet"):
            program.choose("orders")
        resume.set()


@pytest.mark.parametrize("style", ["asyncio", "trio"])
def test_an_async_check_of_a_view_runs_on_the_callers_loop(address, style):
    async def main():
        loop = running_loop()

        async def check():
            return running_loop() is loop

        async with attach(address) as program:
            await as_async(program).register("orders", port=80, check=check)
            assert await program.wait_for("orders", timeout=20)

    run(style, main)


@pytest.mark.parametrize("is_remote", [False, True])
def test_a_full_peer_does_not_confirm_a_durable_compare_and_set(monkeypatch, tmp_path, is_remote):
    monkeypatch.setattr(KeyValueStore, "hold", lambda *_: False)
    with (
        run_in_thread(config(http="127.0.0.1:0", data_dir=tmp_path)) as peer,
        Client(format_address(peer.http_address)) as client,
    ):
        peer.joined(20)
        kv = client.kv if is_remote else peer.kv
        with pytest.raises(Unavailable, match="this peer is full"):
            kv.put("mode", "fast", cas=0, durable=True)
        stamp = kv.put("mode", "slow", cas=kv.stamp("mode")).stamp
        with pytest.raises(Unavailable, match="this peer is full"):
            kv.delete("mode", cas=stamp, durable=True)
