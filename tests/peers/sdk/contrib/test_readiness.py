"""A server is held back only on evidence, and only for a limited time."""

import socket
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
from real.ports import free_address, free_port
from real.processes import eventually

from gossamer import PeerConfig, run_in_thread
from gossamer.peers.sdk.contrib import handles, listeners, masters
from gossamer.peers.sdk.contrib.desired_state import Spec
from gossamer.peers.sdk.contrib.listing import Listing
from gossamer.peers.sdk.contrib.options import HelperOptions
from gossamer.peers.sdk.contrib.response_counter import ResponseCounter
from gossamer.peers.system import socket_table


@pytest.mark.parametrize(
    ("is_coming", "seconds", "warns"),
    [(True, 5, True), (None, 1, False), (False, 0, False)],
    ids=["endless-download", "silent-seeds", "nothing-to-wait-for"],
)
def test_the_wait_for_the_registry_ends(monkeypatch, caplog, is_coming, seconds, warns):
    pauses = []
    clock = SimpleNamespace(monotonic=lambda: sum(pauses), sleep=pauses.append)
    monkeypatch.setattr(handles, "time", clock)
    handles.await_registry(SimpleNamespace(name="a", _expects_registry=lambda: is_coming), 5)
    assert sum(pauses) == pytest.approx(seconds, abs=0.05)
    assert ("has not arrived" in caplog.text) == warns


@pytest.mark.sockets
def test_a_server_is_listed_without_proc(monkeypatch, tmp_path, peer):
    for module in (masters, socket_table):
        monkeypatch.setattr(module, "Path", lambda path, *rest: Path(f"{tmp_path}{path}", *rest))
    assert 0 < masters.Role(timeout=3).time_to_wait() < 3
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert listeners.who_listens(port, ()) is listeners.Listener.UNKNOWN
        spec, options = Spec("orders", {"port": port}), HelperOptions(grace=0.1)
        listing = Listing(peer, peer, masters.find_role(), spec, options, ResponseCounter(options))
        listing.register()
        try:
            eventually(lambda: peer.lookup("orders"), limit=20)
        finally:
            listing.close()
    assert not peer.lookup("orders", all=True)


@contextmanager
def helper_of(peer, port):
    spec, options = Spec("orders", {"port": port}), HelperOptions(grace=0.1)
    listing = Listing(peer, peer, masters.find_role(), spec, options, ResponseCounter(options))
    listing.register()
    try:
        yield
    finally:
        listing.close()


@pytest.mark.sockets
def test_a_given_peer_awaits_its_helper_until_the_port_is_open(peer):
    port = free_port()
    assert not peer.is_listed
    assert not peer.condition().awaits_helper
    with helper_of(peer, port):
        assert not peer.is_listed
        assert peer.condition().awaits_helper
        with socket.create_server(("127.0.0.1", port)):
            eventually(lambda: peer.is_listed, limit=20)
            assert not peer.condition().awaits_helper
    assert not peer.is_listed


@pytest.mark.sockets
def test_a_server_is_not_listed_until_its_peer_has_met_a_seed():
    seed = free_address()
    config = PeerConfig(name="b", bind="127.0.0.1:0", join=[seed])
    with (
        run_in_thread(config) as peer,
        socket.create_server(("127.0.0.1", 0)) as server,
        helper_of(peer, server.getsockname()[1]),
    ):
        eventually(lambda: peer.lookup("orders"), limit=20)
        assert not peer.is_listed
        assert peer.condition().awaits_helper
        with run_in_thread(PeerConfig(name="seed", bind=seed)):
            eventually(lambda: peer.is_listed, limit=60)
