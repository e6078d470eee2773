"""A service under uvicorn is listed once it answers, and until clients have stopped calling it."""

import asyncio
import os
import signal
import threading
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path

import pytest

pytest.importorskip("starlette")

import httpx
import trio
from real.http_services import http_services
from real.ports import free_port
from real.processes import eventually
from real.web_servers import documented, servers_in
from starlette.applications import Starlette

import gossamer.asyncio
from gossamer import BadInput, PeerConfig, ThreadedPeer
from gossamer.contrib.asgi import lifespan

pytestmark = pytest.mark.extras

# Enough for a release; each request takes some milliseconds.
_REQUESTS = int(os.environ.get("GOSSAMER_REQUESTS", "1000"))


def seed(peer: ThreadedPeer) -> str:
    return "{}:{}".format(*peer.address)


def statuses(peer: ThreadedPeer) -> dict[str, str]:
    return {member.name: member.status for member in peer.members()}


@pytest.mark.processes
def test_a_graceful_stop_loses_no_request(peer: ThreadedPeer, tmp_path: Path) -> None:
    """Clients that call the service through `choose` do not notice that an instance stops."""
    answered: Counter[str] = Counter()
    failures: list[str] = []
    turns = iter(range(_REQUESTS))

    def call() -> None:
        with httpx.Client(timeout=30) as client:
            for _ in turns:
                instance = peer.choose("orders")
                try:
                    answered[client.get(instance.url(path="/")).json()] += 1
                except httpx.HTTPError as error:
                    failures.append(f"{instance.netloc}: {error!r}")

    with servers_in(tmp_path) as start:
        ports = [str(free_port()) for _ in range(2)]
        for port in ports:
            program = documented("asgi", "orders", port, seed(peer))
            (tmp_path / f"shop_{port}.py").write_text(program)
        servers = [start("uvicorn", f"shop_{port}:app", "--port", port) for port in ports]
        names = {each.port: each.owner for each in peer.wait_for("orders", 2, timeout=60)}
        first = names[int(ports[0])]
        clients = [threading.Thread(target=call) for _ in range(4)]
        for client in clients:
            client.start()
        eventually(lambda: answered[first] > _REQUESTS // 10, 60)
        servers[0].send_signal(signal.SIGTERM)
        servers[0].wait(30)
        for client in clients:
            client.join()
    assert not failures
    assert answered.keys() == set(names.values())
    assert sum(answered.values()) == _REQUESTS
    assert statuses(peer)[first] == "left"


@pytest.mark.long
@pytest.mark.processes
def test_a_server_that_reloads_has_one_instance(peer: ThreadedPeer, tmp_path: Path) -> None:
    """It stays, with its override, when a file changes."""
    file, port = tmp_path / "shop.py", str(free_port())
    program = documented("asgi", "fresh", port, seed(peer))
    file.write_text(program)
    with servers_in(tmp_path) as start:
        start("uvicorn", "shop:app", "--reload", "--port", port)
        (first,) = peer.wait_for("fresh", timeout=60)
        peer.set_status("fresh", first.id, "OUT_OF_SERVICE")
        file.write_text(program.replace("port=", "weight=7, port="))
        eventually(lambda: peer.find("fresh", first.id).weight == 7, 60)
        (second,) = peer.lookup("fresh", all=True)
        assert (second.status, second.own_status) == ("OUT_OF_SERVICE", "UP")


@pytest.mark.sockets
def test_the_own_lifespan_of_an_application_may_use_the_peer(peer: ThreadedPeer) -> None:
    """The application's lifespan starts before its service is registered, and ends after it."""
    told = []

    @asynccontextmanager
    async def own(app: Starlette) -> AsyncIterator[dict[str, int]]:
        told.append(f"begins, known: {app.state.peer.knows('rooms')}")
        yield {"rooms": 7}
        told.append(f"ends, known: {app.state.peer.knows('rooms')}")

    async def live(port: int) -> None:
        app = Starlette()
        async with lifespan(peer, "rooms", port=port, inner=own)(app) as state:
            assert state == {"rooms": 7}
            (instance,) = await asyncio.to_thread(peer.wait_for, "rooms", timeout=30)
            assert (instance.id, instance.port) == (f"rooms-127.0.0.1-{port}", port)

    with http_services("o1") as (service,):
        asyncio.run(live(service.port))
    assert told == ["begins, known: False", "ends, known: False"]


@pytest.mark.sockets
def test_a_service_whose_port_does_not_answer_is_not_called() -> None:
    """Such a service stays `STARTING`, also at an asyncio peer, unless it is given a status."""

    async def live() -> None:
        config = PeerConfig(name="x", bind="127.0.0.1:0")
        async with gossamer.asyncio.open_peer(config) as peer:
            port = free_port()
            async with lifespan(peer, "orders", port=port)(None):
                assert not peer.lookup("orders")
                assert peer.lookup("orders", all=True)[0].status == "STARTING"
                async with lifespan(peer, "stock", port=port, status="UP")(None):
                    assert peer.lookup("stock")
            assert not peer.services()

    asyncio.run(live())


@pytest.mark.sockets
def test_a_service_is_up_where_its_peer_has_moved_to(peer: ThreadedPeer) -> None:
    """A peer that joins through loopback learns its own address only then.

    The instance moves to that address, and is checked there.
    """

    async def live(port: int) -> None:
        async with lifespan(peer, "moved", port=port, address="127.0.0.2")(None):
            (first,) = peer.lookup("moved", all=True)
            assert first.status == "STARTING"
            peer.register_or_replace(first.change(address="127.0.0.1"))
            assert peer.wait_for("moved", timeout=30)[0].address == "127.0.0.1"

    with http_services("orders") as (service,):
        asyncio.run(live(service.port))


@pytest.mark.sockets
def test_the_lifespan_runs_on_trio(peer: ThreadedPeer) -> None:
    async def live() -> None:
        app, config = Starlette(), PeerConfig(bind="127.0.0.1:0", join=[seed(peer)])
        async with lifespan(config, "on-trio", port=1, status="UP")(app):
            assert app.state.peer.condition().joined
            assert await app.state.peer.wait_for("on-trio", timeout=30)

    trio.run(live)


def test_a_grace_that_cannot_be_meant_is_refused_at_once() -> None:
    """A negative grace period is refused at the start, not when the process stops."""
    with pytest.raises(BadInput, match="grace"):
        lifespan(PeerConfig(), "orders", port=1, grace=-1)


@pytest.mark.sockets
@pytest.mark.parametrize("place", ["alone", "inner", "entered", "around-default", "router"])
def test_event_handlers_run_as_without_the_helper(peer, place):
    fastapi = pytest.importorskip("fastapi")

    def no_helper(inner=None):
        return inner

    def helper(inner=None):
        return lifespan(peer, "events", port=1, inner=inner)

    async def events_with(wrap):
        events = []

        @asynccontextmanager
        async def own(app):
            async with (wrap() if place == "entered" and wrap is helper else nullcontext)(app):
                events.append("own lifespan")
                yield

        app = fastapi.FastAPI(
            lifespan={"alone": wrap(), "inner": wrap(own), "entered": own}.get(place),
            on_startup=[lambda: events.append(list(peer.lookup("events", all=True)))],
            on_shutdown=[lambda: events.append("shutdown")],
        )
        app.include_router(fastapi.APIRouter(lifespan=wrap() if place == "router" else None))
        app.include_router(fastapi.APIRouter(on_startup=[lambda: events.append("router")]))
        if place == "around-default":
            app.router.lifespan_context = wrap(app.router.lifespan_context)
        async with app.router.lifespan_context(app):
            events.append("serving")
        return events

    expected = asyncio.run(events_with(no_helper))
    if place == "alone" and expected.count("router") == 2:  # FastAPI repeats it
        expected.remove("router")
    assert asyncio.run(events_with(helper)) == expected


@pytest.mark.sockets
def test_handlers_of_included_routers_run_once_and_in_order(peer):
    fastapi = pytest.importorskip("fastapi")
    events = []

    def add_handlers(router, name):
        router.add_event_handler("startup", lambda: events.append(name))
        router.add_event_handler("shutdown", lambda: events.append(name))
        return router

    router = add_handlers(fastapi.APIRouter(), "router")
    router.include_router(add_handlers(fastapi.APIRouter(), "nested"))
    app, plain = fastapi.FastAPI(lifespan=lifespan(peer, "events", port=1)), fastapi.FastAPI()
    for application in (app, plain):
        application.include_router(router)
        add_handlers(application.router, "app")

    async def events_of(served):
        events.clear()
        async with served.lifespan_context(app):
            events.append("serving")
        return events.copy()

    alone = asyncio.run(events_of(router))
    # The order depends on FastAPI's version; repeats are in the middle.
    expected = asyncio.run(events_of(plain.router))
    assert set(expected[:3]) == set(expected[-3:]) == {"router", "nested", "app"}
    assert asyncio.run(events_of(app.router)) == [*expected[:3], "serving", *expected[-3:]]
    assert asyncio.run(events_of(router)) == alone
