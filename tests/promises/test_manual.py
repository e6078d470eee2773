"""The programs in the manuals of released versions, run with this version on loopback.

`manuals/` has them as readers copied them; the tests replace only addresses and paths.
"""

import ast
import asyncio
import inspect
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from real.http_services import http_services
from real.ports import free_port
from real.web_servers import servers_in
from virtual.whole_peers import until
from virtual.whole_regions import open_regions

from gossamer import (
    HttpCheck,
    PeerConfig,
    ThreadedPeer,
    ValueKeys,
    open_peer,
    run_in_thread,
)
from gossamer.balance import Balancer
from gossamer.peers import format_address, make_key, write_key_file
from gossamer.testing import memory_mesh

pytestmark = pytest.mark.sockets


def _programs(version: str) -> dict[str, list[str]]:
    manual = (Path(__file__).parent / "manuals" / f"{version}.md").read_text()
    return {
        name: re.findall(r"^```python\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)
        for name, text in re.findall(
            r"^## (\S+)\n(.*?)(?=^## |\Z)", manual, re.DOTALL | re.MULTILINE
        )
    }


_PAGES = _programs("f97a7a7") | _programs("b654ab5f")
_PAGES |= {
    f"{version}/{page}": programs
    for version in ("6fc8d742", "3008464a")
    for page, programs in _programs(version).items()
}


@pytest.fixture(scope="module")
def seed() -> Iterator[ThreadedPeer]:
    """Yield a peer with instances of `orders`, which answers over HTTP, and of `payments`."""
    settings = PeerConfig(name="seed", bind="127.0.0.1:0", http="127.0.0.1:0", profile="local")
    with run_in_thread(settings) as peer, http_services("o1") as (service,):
        peer.register("orders", port=service.port)
        peer.register("payments", port=9000, tags=["v2"], metadata={"team": "a"}, zone="z1")
        peer.joined(timeout=60)
        yield peer


def _run(program: str, seed: ThreadedPeer) -> dict[str, Any]:
    """Run a program with the seed's address; return the names that it defines."""
    assert seed.http_address is not None
    here = program.replace("PeerConfig(", 'PeerConfig(bind="127.0.0.1:0", profile="local", ')
    for address in ("10.0.0.7:7940", "127.0.0.1:7940"):
        here = here.replace(address, f"127.0.0.1:{seed.address[1]}")
    for address in ("127.0.0.1:8761", "10.0.0.5:8761", "10.0.0.6:8761"):
        here = here.replace(address, format_address(seed.http_address))
    # Later programs on a page rely on the imports of earlier ones.
    found = {"__name__": "program", "PeerConfig": PeerConfig, "run_in_thread": run_in_thread}
    exec(compile(here, "the manual", "exec"), found)
    return found


async def _go(fragment: str, **names: Any) -> None:
    """Run part of a program, which may contain `await`."""
    code = compile(fragment, "the manual", "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
    waits = eval(code, names)
    if inspect.iscoroutine(waits):
        await waits


@pytest.mark.parametrize(
    ("page", "number", "says"),
    [
        ("README.md", 0, "127.0.0.1 "),
        ("clients.md", 0, '"path": "/health"'),
        ("clients.md", 1, '"path": "/health"'),
        ("remote.md", 0, "http://10.0.0.9:8080"),
        ("remote.md", 1, "1 instances"),
        ("using.md", 2, "port=9000"),
        ("6fc8d742/attach.md", 0, "http://127.0.0.1:9000"),
        ("6fc8d742/clients.md", 0, '"path": "/health"'),
        ("3008464a/clients.md", 0, '"path": "/health"'),
    ],
)
def test_whole_programs(
    page: str, number: int, says: str, seed: ThreadedPeer, capsys: pytest.CaptureFixture[str]
) -> None:
    """The manual's programs use trio, asyncio, threads, HTTP clients, and a remote peer."""
    _run(_PAGES[page][number], seed)
    assert says in capsys.readouterr().out


@pytest.mark.parametrize("page", ["embed.md", "python.md"])
def test_programs_in_servers(page: str, seed: ThreadedPeer) -> None:
    """Peers run in FastAPI, in Flask behind Gunicorn, in Celery, and in your own processes."""
    _, _, fast, gunicorn, flask, celery, work = _PAGES["embed.md"]
    if page == "python.md":
        fast, _, gunicorn, celery, work, cell = _PAGES[page]
        _run(cell, seed)["peer"].close()

    async def serve() -> None:
        service = _run(fast, seed)
        async with service["app"].router.lifespan_context(service["app"]) as state:
            request = SimpleNamespace(state=SimpleNamespace(**state or {}), app=service["app"])
            holder = request.app if page == "python.md" else request
            await holder.state.peer.wait_for("payments", timeout=60)
            assert await service["payments"](request) == ["127.0.0.1"]

    asyncio.run(serve())

    app = _run(flask, seed)["app"]
    _run(gunicorn, seed)["post_worker_init"](SimpleNamespace(wsgi=app))
    with_peer = app.config["peer"]
    with_peer.wait_for("payments", timeout=60)
    assert app.test_client().get("/payments").json == ["127.0.0.1"]
    with_peer.close()

    tasks = _run(celery, seed)
    tasks["join_mesh"]()
    assert tasks["app"].peer.is_running
    tasks["leave_mesh"]()
    _run(work, seed)["work"]()


async def test_parts_of_programs_on_trio(seed: ThreadedPeer, tmp_path: Path) -> None:
    """Health checks, the history, keys and values, and an end without failed calls."""
    key = tmp_path / "kv.key"
    write_key_file(key, _ring())
    config = PeerConfig(bind="127.0.0.1:0", profile="local", join=[f"127.0.0.1:{seed.address[1]}"])
    async with open_peer(config) as peer:
        await peer.wait_for("payments")
        database = SimpleNamespace(ping=lambda: True)
        await _go(_PAGES["health.md"][0], peer=peer, HttpCheck=HttpCheck, database=database)
        history = _PAGES["history.md"][0].replace("last=0", "last=1")
        await _go(history + "    break\n", peer=peer)

        values, *others = _PAGES["kv.md"]
        await _go(values + "    break\n", peer=peer)
        for each in others[:-1]:
            named = each.replace("kv.key", str(key))
            await _go(named, peer=peer, ValueKeys=ValueKeys, name="app/password")
        assert peer.kv.get("workers/7") is not None
        await _go(others[-1].replace("replicas=2, durable=True", "replicas=1"), peer=peer)

        await _go(_PAGES["using.md"][0], peer=peer, HttpCheck=HttpCheck)
        await _go(_PAGES["service.md"][0], peer=peer)
        assert all(each.owner != peer.name for each in peer.lookup("orders", all=True))


async def test_a_service_starts_and_drains() -> None:
    """It reports `UP`, and is in no lookup at its end."""
    async with open_peer(PeerConfig(bind="127.0.0.1:0", profile="local")) as peer:
        await _go(_PAGES["python.md"][1].replace("grace=10", "grace=0"), peer=peer)
        assert not peer.lookup("orders")


async def test_the_programs_of_a_balancer(seed: ThreadedPeer) -> None:
    """They call, report, retry and hedge."""
    fetched: list[str] = []

    def fetch(_: object, path: str) -> int:
        fetched.append(path)
        return 200

    async def fetch_async(instance: object, path: str) -> int:
        return fetch(instance, path)

    names: dict[str, Any] = {"peer": seed, "fetch": fetch, "fetch_async": fetch_async}
    exec(compile("\n".join(_PAGES["balance.md"]), "the manual", "exec"), names)
    assert await names["price"]() == 200
    assert fetched == ["/health", "/cart", "/health", "/health", "/price"]


async def test_the_program_on_trio_of_the_page_on_using(seed: ThreadedPeer) -> None:
    """The program registers, waits, chooses, filters and watches."""
    program = _PAGES["using.md"][1].replace("peers=2", "peers=1").replace("10.0.0.7", "127.0.0.1")
    program = program.replace("7940", str(seed.address[1])).replace("...  #", "break  #")
    program = program.replace("PeerConfig(", 'PeerConfig(bind="127.0.0.1:0", ')
    with trio.fail_after(60):
        await _go(program, open_peer=open_peer, PeerConfig=PeerConfig)


def test_the_service_of_the_readme(seed: ThreadedPeer) -> None:
    service = _run(_PAGES["6fc8d742/README.md"][0], seed)
    app = service["app"]

    async def serve() -> None:
        async with app.router.lifespan_context(app):
            await app.state.peer.wait_for("orders", timeout=60)
            assert seed.choose("orders").url() in await service["orders"]()

    asyncio.run(serve())


@pytest.mark.extras
@pytest.mark.processes
def test_a_service_that_is_its_own_seed_in_a_range_of_ports(tmp_path, monkeypatch, capsys):
    first, http = free_port(), str(free_port())
    service, caller = (
        re.sub(r"794(\d)", lambda port: str(first + int(port[1])), program)
        .replace(f', "127.0.0.1:{first + 1}"', "")  # another test may have that port
        .replace("PeerConfig(join", 'PeerConfig(bind="127.0.0.1:0", join')
        for program in _PAGES["3008464a/README.md"]
    )
    (tmp_path / "orders.py").write_text(service)
    monkeypatch.setenv("UVICORN_PORT", http)
    with servers_in(tmp_path) as start:
        start("uvicorn", "orders:app")
        names = {}
        exec(caller, names)
        names["client"].close()
        assert capsys.readouterr().out == '"hello"\n'


async def test_balancers_by_distance_and_region(autojump_clock) -> None:
    async with open_regions(eu=1, us=1) as world:
        (peer,), (abroad,) = world["eu"], world["us"]
        peer.register("orders", port=1)
        abroad.register("orders", port=2)
        await until(lambda: peer.lookup("orders", region="us"), 10)
        names: dict[str, Any] = {"peer": peer, "Balancer": Balancer}
        exec("".join(_PAGES["6fc8d742/balance.md"]), names)
        with names["close"].call() as local, names["abroad"].call() as remote:
            assert (local.port, remote.port) == (1, 2)


async def test_broadcasts_and_queries(autojump_clock, capsys) -> None:
    listen, query = _PAGES["6fc8d742/broadcasts.md"]
    cache = {"user:1": "kept", "user:42": "stale"}
    async with memory_mesh(1, zone="eu-1") as mesh, trio.open_nursery() as nursery:
        (peer,) = mesh.peers
        nursery.start_soon(lambda: _go(listen, peer=peer, cache=cache))
        await trio.sleep(1)
        peer.broadcast("flush", "user:42")
        await until(lambda: cache == {"user:1": "kept"}, 10)
        await _go(query, peer=peer, os=SimpleNamespace(getloadavg=lambda: [0.25]))
        assert "0.25" in capsys.readouterr().out
        nursery.cancel_scope.cancel()


@pytest.mark.processes
@pytest.mark.long
def test_the_tests_of_the_manual_pass(tmp_path: Path) -> None:
    """Users have copied these tests into their own suites."""
    text = (Path(__file__).parent / "manuals" / "f97a7a7.md").read_text()
    for number, block in enumerate(_PAGES["testing.md"]):
        (tmp_path / f"test_{number}.py").write_text(block)
    (scenario,) = re.findall(r"^```toml\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)
    (tmp_path / "shop.toml").write_text(scenario)
    _assert_tests_pass(tmp_path, 8)


@pytest.mark.processes
@pytest.mark.extras
def test_the_tests_of_applications_pass(tmp_path):
    """Their helpers get a peer of the test mesh, where later manuals pass settings."""
    application, its_test = _PAGES["3008464a/first-calls.md"]
    (tmp_path / "orders.py").write_text(application)
    tests = [its_test, *_PAGES["3008464a/testing.md"]]
    for number, block in enumerate(tests):
        (tmp_path / f"test_{number}.py").write_text(block)
    _assert_tests_pass(tmp_path, 3)


def _assert_tests_pass(directory, count):
    (directory / "pytest.ini").write_text("[pytest]\ntrio_mode = true\nfilterwarnings = error\n")
    options = ["-q", "--strict-markers", "-p", "no:cacheprovider", "-p", "gossamer", "-p", "trio"]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options],
        cwd=directory,
        env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert f"{count} passed" in done.stdout, done.stdout


def _ring() -> Any:
    from gossamer.gossip import KeyRing

    return KeyRing((make_key(1),), 1)
