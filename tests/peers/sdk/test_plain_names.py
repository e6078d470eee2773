"""In every method of every handle, a plain name means a service of the program's namespace.

`orders/orders-1` runs twice: at port 1 in the default namespace, and at port 2 in `staging`.
"""

import inspect
import sys
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from functools import partial

import pytest
import trio

pytest.importorskip("httpx")

import httpx

from gossamer import (
    BadInput,
    NoInstanceError,
    NotFound,
    PeerConfig,
    WaitTimeout,
    as_async,
    open_peer,
    run_in_thread,
)
from gossamer.balance import Balancer
from gossamer.client import AsyncClient, Client, attach
from gossamer.contrib.asgi import lifespan
from gossamer.peers.model import Registration
from gossamer.peers.sdk.client._attachment_state import Attachment
from gossamer.peers.sdk.embedding import blocking_view
from gossamer.peers.sdk.embedding.on_asyncio import loop_view

pytestmark = [pytest.mark.extras, pytest.mark.sockets, pytest.mark.long]

KINDS = ["trio", "threads", "asyncio", "attached", "attached async", "client", "async client"]
ORDERS = {"id": "orders-1", "address": "127.0.0.1", "ttl": 600}


@asynccontextmanager
async def handle_of(kind, peer):
    address = "{}:{}".format(*peer.http_address)
    async with AsyncExitStack() as stack:
        if kind.startswith("attached"):
            program = await trio.to_thread.run_sync(partial(attach, address, first_wait=60))
            stack.push_async_callback(trio.to_thread.run_sync, program.close)
            yield program if kind == "attached" else await program.__aenter__()
        elif kind == "client":
            yield stack.enter_context(Client(address))
        elif kind == "async client":
            yield await stack.enter_async_context(AsyncClient(address))
        else:
            yield {"trio": peer, "threads": blocking_view(peer), "asyncio": loop_view(peer)}[kind]


@pytest.fixture
async def peer(monkeypatch):
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "staging")
    async with open_peer(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        await peer.joined()
        for port, namespace in enumerate(("", "staging"), 1):
            checks = [{"name": f"in-{namespace or 'default'}", "ttl": 600}]
            peer.register("orders", port=port, namespace=namespace, checks=checks, **ORDERS)
            peer.report_check(
                "orders", "orders-1", checks[0]["name"], "passing", namespace=namespace
            )
            await peer.wait_for("orders", namespace=namespace)
        peer.register("auth", port=3, namespace="")
        yield peer


class Program:
    """Awaits the methods of any handle; those that block run in a thread."""

    def __init__(self, kind, handle):
        self.kind, self.handle, self.called = kind, handle, set()

    def __getattr__(self, name):
        self.called.add(name)

        async def call(*args, **kwargs):
            method = partial(getattr(self.handle, name), *args, **kwargs)
            if self.kind in {"trio", "async client"}:
                result = method()
            else:
                (result,) = await trio.to_thread.run_sync(lambda: (method(),))
            return await result if inspect.isawaitable(result) else result

        return call

    async def first(self, watch):
        if self.kind in {"threads", "attached", "client"}:
            with watch:
                return await trio.to_thread.run_sync(next, watch)
        if self.kind == "async client":
            async with aclosing(watch):
                return await anext(watch)
        return await anext(watch)


@pytest.fixture(params=KINDS)
async def program(request, peer):
    async with handle_of(request.param, peer) as handle:
        yield Program(request.param, handle)


def methods_with_names(handle):
    """Return the public methods that take a service or a namespace, with their parameters."""
    found = {}
    for name in dir(type(handle)):
        if name.startswith("_") or isinstance(inspect.getattr_static(handle, name), property):
            continue
        if callable(method := getattr(handle, name)):
            parameters = inspect.signature(method).parameters
            if {"service", "namespace"} & parameters.keys():
                found[name] = parameters
    return found


async def read(program, peer):
    """Check the methods that read."""
    has = partial(hasattr, program.handle)
    assert [each.port for each in await program.lookup("orders")] == [2]
    assert [each.port for each in await program.lookup(service="orders")] == [2]
    assert [each.port for each in await program.wait_for("orders")] == [2]
    assert (await program.choose("orders")).port == 2
    assert (await program.find("orders", "orders-1")).port == 2
    assert await program.knows("auth") is False
    assert [each.name for each in await program.services()] == ["staging/orders"]
    assert [each.name for each in await program.check_runs("orders", "orders-1")] == ["in-staging"]
    for name in (["orders"], []):
        assert (await program.first(await program.watch(*name))).service == "staging/orders"
    assert {each.service for each in await program.events(service="orders")} == {"staging/orders"}
    event = await program.first(await program.watch_events(service="orders"))
    assert event.service == "staging/orders"
    with pytest.raises(NotFound):
        await program.query("load", service="auth", timeout=0.1)
    if has("traffic"):
        assert (await program.traffic("orders")).retries == 3
        for name in ("orders", None):
            index = await program.index(name)
            peer.register("orders", id=f"for-{name}", port=4)
            with trio.fail_after(60):
                assert await program.changed(name, index) != index
            peer.deregister("orders", f"for-{name}")
    if has("peek"):
        assert [each.port for each in await program.peek("orders")] == [2]
        assert [each.name for each in await program.each_service()] == ["staging/orders"]
        assert {each.service for _, each in await program.ended()} == {"staging/orders"}
        peer.deregister("auth", peer.choose("auth", namespace="").id, namespace="")
        assert await program.emptied() == []
        assert await program.silence("orders", "orders-1") is not None
        assert await program.ejected("orders") == []


async def write(program):
    """Check the methods that change something."""
    subject = "orders", "orders-1"
    await program.heartbeat(*subject)
    await program.report_check(*subject, "in-staging", "warning")
    await program.accept_loss("orders")
    results = [
        await program.report(*subject, "DOWN"),
        await program.set_status(*subject, "OUT_OF_SERVICE"),
        await program.clear_status(*subject),
        await program.mark_failing(*subject),
        await program.clear_failing(*subject),
        await program.register("orders", port=5, **ORDERS),
    ]
    if hasattr(program.handle, "register_or_replace"):
        wanted = Registration(service="orders", port=6, **ORDERS)
        results += [
            (await program.register_or_replace("orders", port=6, **ORDERS))[0],
            (await program.register_or_replace(wanted))[0],
            (await program.register_or_replace(wanted=wanted))[0],
        ]
        results.append((await program.register_or_replace(results[-1].change(weight=2)))[0])
    results.append(await program.deregister(*subject))
    assert {each.service for each in results} == {"staging/orders"}


async def test_every_method_stays_in_the_namespace(program, peer):
    peer.kv.put("gossamer/traffic/staging/orders", "retries = 3")
    production = peer.find("orders", "orders-1", namespace="")
    await read(program, peer)
    await write(program)
    assert peer.find("orders", "orders-1", namespace="") == production
    # A new method that takes a service needs a check above.
    assert methods_with_names(program.handle).keys() <= program.called


async def test_every_method_takes_a_namespace(program):
    for name, parameters in methods_with_names(program.handle).items():
        takes_more = any(each.kind is each.VAR_KEYWORD for each in parameters.values())
        assert "namespace" in parameters or takes_more, name


async def test_a_namespace_without_its_service_does_not_mean_the_whole_mesh(program):
    for call in (program.accept_loss, program.events, partial(program.query, "load")):
        with pytest.raises(BadInput, match="give the service too"):
            await call(namespace="staging")


async def test_a_full_name_and_the_argument_win(program, peer):
    shared = {"namespace": ""}
    assert (await program.choose("orders", **shared)).port == 1
    assert (await program.wait_for("orders", **shared))[0].port == 1
    assert (await program.lookup("orders", nearest=True, **shared))[0].port == 1
    assert (await program.check_runs("orders", "orders-1", **shared))[0].name == "in-default"
    assert {each.name for each in await program.services("")} == {"auth", "orders"}
    assert (await program.register("extra", port=7, namespace="blue")).service == "blue/extra"
    assert (await program.choose("blue/extra")).port == 7
    assert (await program.events(service="extra", namespace="blue"))[0].service == "blue/extra"
    if hasattr(program.handle, "register_or_replace"):
        change = peer.choose("auth", **shared).change(weight=5)
        assert (await program.register_or_replace(change))[0].service == "auth"
    if program.kind != "async client":

        def balanced(**options):
            with Balancer(program.handle, "orders", **options).call() as instance:
                return instance.port

        assert await trio.to_thread.run_sync(lambda: (balanced(), balanced(**shared))) == (2, 1)


@pytest.mark.parametrize("method", ["lookup", "choose", "wait_for"])
async def test_a_miss_of_a_shared_service_names_the_cause(program, caplog, method):
    cause = "only the default one has 'auth': to use it there, pass namespace=''"
    for name in ("nowhere", "auth", "auth"):
        if method == "lookup":
            assert not await program.lookup(name)
        elif (method, program.kind) == ("wait_for", "trio"):
            with trio.move_on_after(0.01):
                await program.wait_for(name)
        else:
            limit = {"timeout": 0.01} if method == "wait_for" else {}
            with pytest.raises((NoInstanceError, WaitTimeout)) as raised:
                await getattr(program, method)(name, **limit)
            assert (cause in str(raised.value)) == (name == "auth")
    assert caplog.text.count(cause) == caplog.text.count("there is no service") == 1


async def test_the_search_for_the_cause_does_not_block_the_loop(peer, monkeypatch, caplog):
    wait, waits_on_loop = Attachment.wait, []

    def noted(*args):
        waits_on_loop.append(trio.lowlevel.in_trio_task())
        return wait(*args)

    async with handle_of("attached", peer) as handle:
        monkeypatch.setattr(Attachment, "wait", noted)
        with trio.move_on_after(60) as scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(as_async(handle).wait_for, "auth")
                while "only the default one has" not in caplog.text:  # noqa: ASYNC110
                    await trio.sleep(0.01)
                assert not any(waits_on_loop)
                nursery.cancel_scope.cancel()
        assert not scope.cancelled_caught


async def test_fronts_and_keys_keep_literal_names(peer):
    async with httpx.AsyncClient(base_url="http://{}:{}".format(*peer.http_address)) as http:
        listed = (await http.get("/v1/services/orders")).json()
        assert [each["port"] for each in listed["instances"]] == [1]
        await as_async(peer).kv.put("mode", "fast")
        assert (await http.get("/v1/kv/mode")).text == "fast"


@pytest.mark.gossamer_mesh(2)
async def test_the_peers_of_a_test_mesh_follow_the_variable(gossamer_mesh, monkeypatch):
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "staging")
    gossamer_mesh.peers[0].register("orders", port=1)
    await gossamer_mesh.agreed()
    assert gossamer_mesh.peers[1].choose("orders").service == "staging/orders"


def python_calls(function):
    events = []
    sys.setprofile(lambda _frame, event, _argument: events.append(event))
    try:
        function("orders")
    finally:
        sys.setprofile(None)
    return events.count("call")


@pytest.mark.parametrize("view", [lambda peer: peer, blocking_view], ids=["trio", "threads"])
@pytest.mark.parametrize("method", ["lookup", "choose"])
async def test_without_a_namespace_the_rule_costs_one_call(view, method):
    async with open_peer(PeerConfig(bind="127.0.0.1:0")) as peer:
        peer.register("orders", port=1)
        own, behind = getattr(view(peer), method), getattr(peer._literal, method)
        own("orders")
        assert python_calls(own) <= python_calls(behind) + 1


def test_an_async_view_of_a_helpers_handle_wraps_a_method_once(monkeypatch):
    wrapped = []
    monkeypatch.setattr(
        "gossamer.peers.sdk.embedding._peer_methods.in_own_namespace",
        lambda _handle, name, method: wrapped.append(name) or method,
    )
    with run_in_thread(PeerConfig(bind="127.0.0.1:0")) as peer:
        view = as_async(lifespan(peer, "shop", port=1).peer)
        for _ in range(3):
            trio.run(view.lookup, "orders")
    assert wrapped.count("lookup") == 1
