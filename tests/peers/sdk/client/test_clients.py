"""Clients and real peers on loopback: clients have a peer's methods, results and errors."""

import asyncio
import inspect
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Thread
from typing import Any

import pytest
import trio
from real.processes import eventually

from gossamer import (
    BadInput,
    Conflict,
    KeyValues,
    NotFound,
    Peer,
    PeerConfig,
    ThreadedPeer,
    Unavailable,
    run_in_thread,
    start_peer,
)
from gossamer.client import (
    AccessDenied,
    AsyncClient,
    AsyncClientKeyValues,
    Client,
    ClientKeyValues,
    NoAnswer,
    Unreachable,
)
from gossamer.peers import Changed

pytestmark = pytest.mark.sockets


def start(name: str, **settings: Any) -> ThreadedPeer:
    return start_peer(PeerConfig(name=name, bind="127.0.0.1:0", http="127.0.0.1:0", **settings))


def at(peer: ThreadedPeer) -> str:
    assert peer.http_address is not None
    return f"127.0.0.1:{peer.http_address[1]}"


@pytest.fixture(scope="module")
def peer() -> Iterator[ThreadedPeer]:
    with run_in_thread(PeerConfig(name="a", bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        yield peer


@pytest.fixture
def client(peer: ThreadedPeer) -> Iterator[Client]:
    with Client(at(peer)) as client:
        yield client


@contextmanager
def mute(answer: bytes = b"") -> Iterator[str]:
    """Start a server that reads one request, sends this answer, and closes the connection."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            connection, _ = listener.accept()
            with connection:
                connection.recv(65536)
                connection.sendall(answer)

        thread = Thread(target=serve, daemon=True)
        thread.start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        thread.join(30)


@pytest.mark.parametrize(
    ("form", "like", "own", "most"),
    [
        (Client, ThreadedPeer, {"close", "kv", "from_env"}, 12),
        (AsyncClient, ThreadedPeer, {"aclose", "kv", "from_env"}, 12),
        (ClientKeyValues, KeyValues, set(), 7),
        (AsyncClientKeyValues, KeyValues, set(), 7),
    ],
)
def test_clients_have_methods_of_a_peer(form: type, like: type, own: set[str], most: int) -> None:
    """Clients have the names, arguments and defaults of `Peer`, but not all of its arguments.

    A program with its own peer calls `secure` after a change; a client passes those arguments with
    the change.
    """
    securing = inspect.signature(Peer.secure).parameters
    names = {name for name in dir(form) if not name.startswith("_")} - own
    assert len(names) > most
    for name in names:
        method = getattr(form, name)
        assert method.__doc__
        here = inspect.signature(getattr(method, "__wrapped__", method)).parameters
        there = {**securing, **inspect.signature(getattr(like, name)).parameters}
        for parameter, kind in here.items():
            if parameter != "self":
                assert (there[parameter].default, there[parameter].kind) == (
                    kind.default,
                    kind.kind,
                )


def test_a_client_learns_why_a_peer_doubts_its_answers() -> None:
    """Services, members and keys come with the reasons that the peer's own program sees."""
    with socket.socket() as nobody:
        nobody.bind(("127.0.0.1", 0))  # it never answers
        seed = f"127.0.0.1:{nobody.getsockname()[1]}"
        peer = start("lonely", join=[seed])
        try:
            with Client(at(peer)) as client:
                client.kv.put("limits/a", "5")
                found = client.services()
                assert found == ()
                assert [each.code for each in found.reasons] == ["not-joined"]
                members = client.members()
                assert [each.name for each in members] == ["lonely"]
                assert members.degraded
                assert members.reasons == found.reasons
                value = client.kv.get("limits/a")
                assert value is not None
                for each in (value, *client.kv.items("limits/"), *client.kv.history("limits/a")):
                    assert [reason.code for reason in each.reasons] == ["not-joined"]
        finally:
            peer.abort()  # its key is lost
            peer.close()


def test_answers_are_the_objects_that_the_peer_has(peer: ThreadedPeer, client: Client) -> None:
    """Lookups, instances, members and info compare equal to the peer's own objects."""
    wanted: dict[str, Any] = {"metadata": {"team": "a"}, "tags": ("v2",), "ports": {"grpc": 9090}}
    made = client.register("orders", address="10.0.0.9", port=80, id="o?1 ü", ttl=30, **wanted)
    found = client.lookup("orders", tag=["v2", "!v1"], metadata={"team": "a"})
    assert [made] == list(found)
    assert (found.index, found.filter.tags) == (peer.index("orders"), (("v2", True), ("v1", False)))
    shown = peer.find("orders", "o?1 ü")
    assert (made.id, made.metadata, made.ports) == (shown.id, shown.metadata, shown.ports)
    assert made.registered_at == pytest.approx(shown.registered_at, abs=0.001)
    assert client.services() == tuple(peer.services())
    # A tick between the two reads takes the wall clock anew, which can shift `since`.
    eventually(lambda: client.members() == tuple(peer.members()), 5)
    assert (client.info().name, client.info().root) == ("a", peer.info().root)

    client.heartbeat("orders", "o?1 ü")
    assert client.report("orders", "o?1 ü", "DOWN", output="no disk").output == "no disk"
    assert client.set_status("orders", "o?1 ü", "UP", expires=60).status == "UP"
    assert client.clear_status("orders", "o?1 ü").status == "DOWN"
    assert len(client.lookup("orders")) == 0
    stamp = client.find("orders", "o?1 ü").stamp
    assert client.deregister("orders", "o?1 ü", stamp=stamp).id == "o?1 ü"
    assert len(client.lookup("orders", all=True)) == 0


def test_keys_are_those_of_the_peer(peer: ThreadedPeer, client: Client) -> None:
    """Text and bytes come back unchanged, and a stamp makes a write conditional."""
    kv, worker = client.kv, client.register("orders", port=80, id="worker")
    first = kv.put("app/a", "grün", ttl=60, instance=worker, replicas=0)
    assert (first.text, first.instance) == ("grün", "orders/worker")
    assert kv.get("app/a") == first
    assert kv.put("app/a", b"\0\xff", stamp=first.stamp).value == b"\0\xff"
    for stamp in ("", first.stamp):
        with pytest.raises(Changed):
            kv.put("app/a", "", stamp=stamp)
    assert [each.is_deleted for each in kv.put_all({"app/b": "1", "app/c": None})] == [False, True]
    assert kv.keys("app/") == ("app/a", "app/b")
    together = kv.put_all({"app/d": "1", "app/e": None}, ttl=60, instance=worker)
    assert [(each.instance, each.expires_at is None) for each in together] == [
        ("orders/worker", False),
        (None, True),
    ]
    assert kv.delete("app/d")
    assert [each.value for each in kv.items("app/")] == [b"\0\xff", b"1"]
    assert [each.stamp for each in kv.history("app/a")] == [
        each.stamp for each in peer.kv.history("app/a")
    ]
    assert kv.conflicts() == ()
    assert [kv.delete("app/a"), kv.delete("app/a")] == [True, False]
    assert kv.get("app/a") is None
    with pytest.raises(NotFound):
        kv.put("app/a", "", instance="orders/nobody")
    client.deregister("orders", "worker")


@pytest.mark.parametrize(
    ("ask", "error", "field"),
    [
        (lambda client: client.register("orders", port=0), BadInput, "port"),
        (lambda client: client.register("orders", port=80, tags="v2"), BadInput, "tags"),
        (lambda client: client.lookup("orders", tag="!"), BadInput, "tag"),
        (lambda client: client.heartbeat("orders", "nobody"), NotFound, "service"),
        (lambda client: client.forget("a"), Conflict, "name"),
        (lambda client: client.join(["nonsense"]), BadInput, "addresses"),
        (lambda client: client.part(["a"]), Conflict, "members"),
        (lambda client: client.kv.put("key", 5), BadInput, "value"),
        (lambda client: client.kv.put("key", "", content_type="текст"), BadInput, "content_type"),
        (
            lambda client: client.kv.put("key", "", content_type="a\r\nb: c"),
            BadInput,
            "content_type",
        ),
        (lambda client: client.kv.put("key", "", stamp="№1"), BadInput, "stamp"),
        (lambda client: client.kv.put("key", "\ud800"), BadInput, "value"),
        (lambda client: client.kv.put("\ud800", ""), BadInput, "key"),
        (lambda client: client.kv.put_all({"key": b""}), BadInput, "values"),
    ],
)
def test_errors_are_those_of_a_peer(
    client: Client, ask: Callable[[Client], object], error: type[Exception], field: str | None
) -> None:
    """A client raises the exception that the peer would raise, with the same `field`."""
    with pytest.raises(error) as caught:
        ask(client)
    assert getattr(caught.value, "field", None) == field


def test_a_refused_token_is_an_error_of_its_own() -> None:
    """`AccessDenied` means that nothing was changed, and its text says what is missing."""
    refused = b'{"error": "This needs a token; send one.", "field": "token"}'
    head = b"HTTP/1.1 401 Unauthorized\r\nConnection: close\r\nContent-Length: %d\r\n\r\n"
    with mute(head % len(refused) + refused) as where, Client(where) as client:  # noqa: SIM117
        with pytest.raises(AccessDenied, match="needs a token"):
            client.info()


def test_the_next_peer_is_asked_if_one_is_gone() -> None:
    """If a peer is gone, the client repeats reads and idempotent writes at the next one.

    For other writes, the error says that the change may have been made.
    """
    first, second = start("first"), start("second")
    try:
        with Client([at(first), at(second)]) as client:
            watch = client.watch("orders")
            assert len(next(watch)) == 0
            assert client.info().name == "first"
            first.close()
            assert client.register("orders", port=80, id="one").owner == "second"
            assert [each.id for each in next(watch)] == ["one"]
            client.deregister("orders", "one")
            assert len(next(watch)) == 0
            watch.close()
            assert list(watch) == []
            with pytest.raises(BadInput, match="one peer"):
                client.leave()
        with mute() as lossy, Client([lossy, at(second)]) as client:
            assert client.register("orders", port=80, id="two").owner == "second"
        with mute() as lossy, Client([lossy, at(second)]) as client:  # noqa: SIM117
            with pytest.raises(NoAnswer, match="read the current state"):
                client.register("orders", port=81)
    finally:
        second.close()
    with Client([at(first), at(second)]) as client, pytest.raises(Unreachable, match="start one"):
        client.services()


def test_a_change_that_is_made_is_not_asked_of_the_next_peer() -> None:
    """If too few replicas confirm a change, the error says that the change is made."""
    first, second = start("first"), start("second")
    try:
        with Client([at(first), at(second)]) as client:
            with pytest.raises(Unavailable, match="the change was applied") as caught:
                client.kv.put("key", "1", stamp="", replicas=1)
            assert caught.value.field == "replicas"
            assert (first.kv.keys(), second.kv.keys()) == (["key"], [])
    finally:
        second.close()
        first.close()


def test_a_watch_of_keys_goes_on_at_the_next_peer() -> None:
    """At the next peer, the watch continues with new values and deletions, and repeats nothing."""
    first = start("first")
    host, port = first.address
    second = start("second", join=[f"{host}:{port}"])
    try:
        with Client([at(first), at(second)]) as client:
            for key in ("app/a", "app/b", "app/c", "other"):
                client.kv.put(key, "1", replicas=1)
            watch = client.kv.watch("app/")
            assert [next(watch).key for _ in range(3)] == ["app/a", "app/b", "app/c"]
            client.kv.delete("app/c")
            assert (found := next(watch)).is_deleted
            assert found.key == "app/c"
            first.close()
            second.kv.delete("app/a")
            second.kv.put("app/d", "1")
            assert [(each.key, each.is_deleted) for each in (next(watch), next(watch))] == [
                ("app/d", False),
                ("app/a", True),
            ]
            second.kv.put("app/b", "2")
            assert next(watch).text == "2"
            watch.close()
            assert list(watch) == []
    finally:
        second.abort()  # its last keys are lost
        second.close()
        first.close()


async def _use(where: str) -> None:
    async with AsyncClient(where) as client:
        watch = client.watch("basket")
        assert len(await anext(watch)) == 0
        made = await client.register("basket", port=80, id="b")
        assert list(await anext(watch)) == [made]
        assert list(await client.lookup("basket")) == [made]
        await client.kv.put("key", "value")
        assert [each.text for each in await client.kv.items("key")] == ["value"]
        keys = client.kv.watch("key")
        assert (await anext(keys)).text == "value"
        await keys.aclose()
        await client.deregister("basket", "b")
        assert len(await anext(watch)) == 0
        await watch.aclose()
        with pytest.raises(NotFound):
            await client.find("basket", "b")


@pytest.mark.parametrize("run", [trio.run, lambda use, where: asyncio.run(use(where))])
def test_the_asynchronous_client_runs_on_both_loops(
    peer: ThreadedPeer, run: Callable[..., None]
) -> None:
    """`AsyncClient` has the same calls, and works under trio and asyncio."""
    run(_use, at(peer))


@pytest.mark.parametrize(
    ("given", "field"),
    [
        ({"peers": "nonsense"}, "peers"),
        ({"peers": "ftp://a"}, "peers"),
        ({"token": "two words"}, "token"),
        ({"peers": "https://a", "ca": "/nowhere"}, "ca"),
    ],
)
def test_arguments_that_cannot_be_used_are_named(given: dict[str, str], field: str) -> None:
    """A client checks its arguments before it connects to a peer."""
    with pytest.raises(BadInput) as caught:
        Client(**given)  # type: ignore[arg-type]
    assert caught.value.field == field


@pytest.mark.parametrize("key", ["./conf/b", "conf/./b", "././conf/././b"])
def test_a_key_may_be_written_as_a_relative_path(peer, client, key):
    assert client.kv.put(key, "1").key == "conf/b"
    assert client.kv.get(key).text == "1"
    assert list(client.kv.keys(key[:-1])) == ["conf/b"]
    assert client.kv.get("./") is None
    assert client.kv.delete(key)
    assert peer.kv.get("conf/b") is None


@pytest.mark.parametrize("key", ["./../dots", "a/../dots", "dots/a/..", "../kv/dots", "dots/."])
def test_dots_in_a_key_lead_to_no_other_key(peer, client, key):
    peer.kv.put("dots", "kept")
    assert client.kv.get(key) is None
    for call in (client.kv.delete, lambda key: client.kv.put(key, "lost")):
        with pytest.raises(BadInput):
            call(key)
    assert peer.kv.get("dots").text == "kept"
    peer.kv.delete("dots")
