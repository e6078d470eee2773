"""An attached program returns to its first peer, and follows only that peer's maintenance."""

import socket
from contextlib import ExitStack

import pytest
from real.ports import free_address
from real.processes import eventually

from gossamer import PeerConfig, TcpCheck, run_in_thread
from gossamer.client import attach
from gossamer.peers import format_address
from gossamer.peers.sdk.client import _first_peer

pytestmark = [pytest.mark.sockets, pytest.mark.long]


class Hosts:
    """The peers `own` and `other`, and a program that prefers `own`."""

    def __init__(self, stack):
        self._stack = stack
        self._http = {"own": free_address(), "other": free_address()}
        self.other = self.start("other")
        self.start_own()
        self.program = stack.enter_context(attach(self._http.values(), first_wait=20))

    def start(self, name, **settings):
        settings = {"bind": "127.0.0.1:0", "http": self._http[name], "profile": "local"} | settings
        peer = self._stack.enter_context(run_in_thread(PeerConfig(name=name, **settings)))
        peer.joined(20)
        return peer

    def start_own(self, **settings):
        self.own = self.start("own", join=[format_address(self.other.address)], **settings)

    def listed(self):
        return [(one.owner, one.status) for one in self.other.lookup("orders", all=True)]

    def expect(self, owner, status):
        eventually(lambda: self.listed() == [(owner, status)], 20)


@pytest.fixture(params=[{}, {"check": lambda: True}], ids=["plain", "checked"])
def hosts(request, monkeypatch):
    monkeypatch.setattr(_first_peer, "_PROBE_INTERVAL", 0.02)
    with ExitStack() as stack:
        hosts = Hosts(stack)
        hosts.program.register("orders", id="1", port=80, ttl=600, **request.param)
        hosts.expect("own", "UP")
        yield hosts


def test_it_returns_and_ignores_the_maintenance_of_the_other_peer(hosts):
    hosts.own.close()
    hosts.expect("other", "UP")
    hosts.other.begin_maintenance()
    assert hosts.listed() == [("other", "UP")]
    hosts.other.end_maintenance()
    hosts.start_own()
    hosts.expect("own", "UP")
    hosts.own.begin_maintenance()
    hosts.expect("own", "OUT_OF_SERVICE")
    hosts.program.close()
    eventually(lambda: not hosts.listed(), 20)


def test_maintenance_holds_while_the_first_peer_is_away(hosts):
    hosts.own.begin_maintenance("reboot")
    eventually(lambda: not hosts.program.lookup("orders"), 20)
    hosts.own.close()
    hosts.expect("other", "OUT_OF_SERVICE")
    assert hosts.program.report("orders", "1", "UP").status == "OUT_OF_SERVICE"
    assert hosts.program.register("later", port=81).status == "OUT_OF_SERVICE"
    hosts.start_own()
    hosts.expect("own", "OUT_OF_SERVICE")
    hosts.own.end_maintenance()
    hosts.expect("own", "UP")
    assert hosts.other.wait_for("later", timeout=20)


def test_the_copy_at_the_other_peer_does_not_undo_a_later_maintenance(hosts):
    hosts.own.close()
    hosts.expect("other", "UP")
    hosts.start_own()
    hosts.expect("own", "UP")
    hosts.own.begin_maintenance()
    eventually(lambda: not hosts.program.lookup("orders"), 20)
    hosts.own.close()
    hosts.expect("other", "OUT_OF_SERVICE")


def test_it_does_not_return_to_a_peer_that_its_mesh_has_not_found(hosts, monkeypatch):
    hosts.own.close()
    hosts.expect("other", "UP")
    own = hosts.start("own", bootstrap_wait=600)
    assert not hosts.program._attachment.link._probe._can_serve()
    own.join([format_address(hosts.other.address)])
    hosts.expect("own", "UP")


def test_a_default_address_follows_the_peer_that_supplied_it(monkeypatch):
    monkeypatch.setattr(_first_peer, "_PROBE_INTERVAL", 0.02)
    with ExitStack() as stack, socket.create_server(("127.0.0.2", 0), backlog=1024) as server:
        hosts = Hosts(stack)
        hosts.program.register("fixed", address="127.0.0.1", port=80)
        hosts.program.register("orders", port=server.getsockname()[1], check=TcpCheck(), every=0.1)
        hosts.own.close()
        hosts.start_own(bind="127.0.0.2:0")
        hosts.expect("own", "UP")
        assert hosts.own.choose("orders").address == "127.0.0.2"
        assert hosts.own.choose("fixed").address == "127.0.0.1"
        hosts.own.close()
        hosts.expect("other", "UP")
        assert hosts.other.choose("orders").address == "127.0.0.2"
