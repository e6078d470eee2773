"""The commands and answers that Gossamer sends to HAProxy; tests/interop has the real program."""

import signal
import socket
from itertools import count
from pathlib import Path

import pytest
from real.command_line import LIMIT, gossamer, spawn
from real.ports import free_port
from real.processes import eventually, peers_in

from gossamer.cli.gateways._haproxy import (
    HaproxyServer,
    answer,
    free_ids,
    read_question,
    read_servers,
    servers_of,
    steps,
)
from gossamer.cli.gateways._pools import Pools, PoolUncertain, PoolUnknown
from gossamer.peers.model import Instance, Lookup, Reason
from gossamer.testing import make_instance

# The response of HAProxy 2.6 to `show servers state web`.
TABLE = """\
1
# be_id be_name srv_id srv_name srv_addr srv_op_state srv_admin_state srv_uweight srv_iweight \
srv_time_since_last_change srv_check_status srv_check_result srv_check_health srv_check_state \
srv_agent_state bk_f_forced_id srv_f_forced_id srv_fqdn srv_port srvrecord srv_use_ssl \
srv_check_port srv_check_addr srv_agent_addr srv_agent_port
3 web 1 sorry 127.0.0.1 2 0 1 1 0 8 2 0 6 0 0 0 - 9999 - 0 0 - - 0
3 web 2 10.0.0.1:8081 10.0.0.1 2 0 3 3 1 1 0 2 6 0 0 0 - 8081 - 0 0 - - 0
3 web 3 fd00::7:8082 fd00::7 2 8 1 1 1 1 0 2 6 0 0 0 - 8082 - 0 0 - - 0
3 web 4 10.0.0.1:8083 10.0.0.1 0 3 1 1 1 1 0 2 6 0 0 0 - 8083 - 0 0 - - 0
"""


def pools_of(*instances: Instance, reasons: tuple[Reason, ...] = ()) -> Pools:
    """Return the pools after a lookup with these instances."""
    pools = Pools()
    pools.store_lookup(Lookup("orders", instances, reasons=reasons))
    return pools


def test_servers_that_follow_instances_are_read() -> None:
    """Servers whose name is not their address and port belong to the administrator."""
    assert read_servers(TABLE) == {
        "10.0.0.1:8081": HaproxyServer("ready", 3),
        "fd00::7:8082": HaproxyServer("drain", 1),
        "10.0.0.1:8083": HaproxyServer("maint", 1),
    }
    with pytest.raises(ValueError, match="Can't find backend"):
        read_servers("Can't find backend.\n")


def test_states_and_weights_follow_those_of_instances() -> None:
    """HAProxy limits weights to 256, and cannot resolve host names here."""
    up = make_instance(port=1, weight=512), make_instance(port=2, weight=1)
    unused = make_instance(port=3, weight=0)
    draining = make_instance(port=4, status="OUT_OF_SERVICE")
    failing = make_instance(port=5, status="DOWN")
    named = make_instance(port=6, address="orders.example")
    known = make_instance(port=7, address="orders.example", ip="10.0.0.8")
    ready = [*up, unused, named, known]
    assert servers_of([*ready, draining, failing], ready) == {
        "10.0.0.1:1": HaproxyServer("ready", 256),
        "10.0.0.1:2": HaproxyServer("ready", 1),
        "10.0.0.1:3": HaproxyServer("ready", 0),
        "10.0.0.1:4": HaproxyServer("drain", 1),
        "10.0.0.1:5": HaproxyServer("maint", 1),
        "10.0.0.8:7": HaproxyServer("ready", 1),
    }
    assert servers_of(up[1:], up[1:]) == {"10.0.0.1:2": HaproxyServer("ready", 64)}


def test_a_backend_is_brought_in_line() -> None:
    """New servers come first, and correct servers stay untouched."""
    wanted = {
        "10.0.0.1:8081": HaproxyServer("ready", 5),
        "fd00::7:8082": HaproxyServer("ready", 1),
        "fd00::9:8084": HaproxyServer("ready", 2),
        "10.0.0.9:1": HaproxyServer("maint", 1),
    }
    assert list(steps("web", read_servers(TABLE), wanted, "check inter 1s", free_ids(TABLE))) == [
        "set server web/10.0.0.1:8081 weight 5",
        "set server web/fd00::7:8082 state ready",
        "add server web/fd00::9:8084 [fd00::9]:8084 weight 2 id 5 check inter 1s",
        "enable health web/fd00::9:8084",
        "set server web/fd00::9:8084 state ready",
        "del server web/10.0.0.1:8083",
    ]
    same = {"a:1": HaproxyServer("ready", 1)}
    assert not list(steps("web", same, same, "", count(1)))
    assert list(steps("web", same, {}, "", count(1))) == [
        "set server web/a:1 state maint",
        "del server web/a:1",
    ]


def test_agents_are_asked_until_their_server_goes() -> None:
    """HAProxy starts agent checks only on command, and they would end a server's maintenance."""
    parameters = "check agent-check agent-port 7000"
    assert list(steps("web", {}, {"a:1": HaproxyServer("ready", 3)}, parameters, count(1))) == [
        "add server web/a:1 a:1 weight 3 id 1 check agent-check agent-port 7000",
        "enable health web/a:1",
        "enable agent web/a:1",
        "set server web/a:1 state ready",
    ]
    slower = {"a:1": HaproxyServer("ready", 1)}
    assert not list(steps("web", slower, {"a:1": HaproxyServer("ready", 3)}, parameters, count(1)))
    assert list(steps("web", slower, {}, parameters, count(1))) == [
        "disable agent web/a:1",
        "set server web/a:1 state maint",
        "del server web/a:1",
    ]


def test_an_agent_answers_for_each_instance() -> None:
    """The agent accepts an instance's id or address, and reports ended instances as `maint`."""
    pools = pools_of(
        make_instance(id="one", port=1, weight=30),
        make_instance(id="two", port=2, weight=10),
        make_instance(id="three", port=3, status="OUT_OF_SERVICE"),
        make_instance(id="four", port=4, status="STARTING"),
    )
    said = {
        each: answer(pools, "orders", each)
        for each in ("one", "10.0.0.1:2", "three", "four", "five")
    }
    assert said == {
        "one": "up ready 100%",
        "10.0.0.1:2": "up ready 33%",
        "three": "up drain",
        "four": "down #STARTING",
        "five": "maint",
    }


def test_an_agent_says_nothing_that_it_does_not_know() -> None:
    """Without an answer, HAProxy leaves the server unchanged."""
    with pytest.raises(PoolUnknown):
        answer(Pools(), "orders", "one")
    with pytest.raises(PoolUncertain):
        answer(pools_of(reasons=(Reason("isolated", "cut off"),)), "orders", "one")
    assert read_question("orders/10.0.0.5:8080\r\n") == ("orders", "10.0.0.5:8080")
    for line in ("", "orders", "/one", "orders/"):
        with pytest.raises(ValueError, match="is not SERVICE/ID"):
            read_question(line)


@pytest.mark.processes
def test_an_agent_serves_until_it_is_stopped(tmp_path: Path) -> None:
    """The agent accepts any input, and answers only for the services that you gave it."""
    port = free_port()

    def ask(question: bytes) -> bytes:
        try:
            with socket.create_connection(("127.0.0.1", port), timeout=LIMIT) as asked:
                asked.sendall(question)
                asked.shutdown(socket.SHUT_WR)
                return asked.recv(100)
        except OSError:
            return b""

    with peers_in(tmp_path) as peers:
        peer = peers.start("one")
        peer.register("orders", "one")
        peer.register("payments", "one")
        command = spawn(
            "agent-check", "orders", "--listen", f"127.0.0.1:{port}", "--http", peer.http
        )
        try:
            eventually(lambda: ask(b"orders/one\n") == b"up ready 100%\n", LIMIT)
            assert ask(b"payments/one\n") == b""
            assert ask(b"\xff" * 5000) == b""
            peer.ask("PUT", "/v1/services/orders/instances/one/status", {"status": "DOWN"})
            eventually(lambda: ask(b"orders/one") == b"down #DOWN\n", LIMIT)
            taken = gossamer("agent-check", "orders", "--listen", f"127.0.0.1:{port}")
            assert taken.code == 2
            assert "Cannot listen" in taken.err
        finally:
            command.send_signal(signal.SIGTERM)
            _, said = command.communicate(timeout=LIMIT)
    assert (command.returncode, said) == (0, "")


def test_backends_have_names_that_haproxy_takes() -> None:
    """The command refuses a backend's name that could contain another HAProxy command."""
    for given in ("orders=a;b", "orders=", "=web", "two words"):
        done = gossamer("haproxy", "sync", given)
        assert done.code == 2
        assert "is not SERVICE=BACKEND" in done.err
    assert "is given twice" in gossamer("haproxy", "sync", "orders=web", "payments=web").err
