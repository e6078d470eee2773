"""Pools with instances of other regions."""

import socket
from dataclasses import replace
from pathlib import Path

import pytest
from real.command_line import LIMIT, spawn
from real.needed import outside_ci
from real.ports import free_port
from real.processes import eventually, peers_in
from real.two_regions import start_regions

from gossamer.cli.gateways._haproxy import answer
from gossamer.cli.gateways._pools import Pools, PoolUnknown
from gossamer.cli.gateways._template_renderer import Template
from gossamer.peers.model import Lookup, Reason, Traffic
from gossamer.testing import make_instance

HOME = make_instance(id="a", address="10.1.0.1", port=80, zone="z1")
ABROAD = replace(make_instance(id="a", address="10.2.0.1", port=80, zone="z1"), region="us")


@pytest.fixture
def failed_over() -> Pools:
    """Return pools whose own instance is down, and has the id and the zone of the other one."""
    pools = Pools()
    pools.store_lookup(Lookup("orders", [ABROAD]))
    pools.of(None).store_lookup(Lookup("orders", [replace(HOME, status="DOWN")]))
    return pools


def test_a_zone_is_one_of_the_own_region(failed_over: Pools) -> None:
    assert list(failed_over.lookup("orders")) == [ABROAD]
    assert not failed_over.lookup("orders", zone="z1")


def test_a_tag_fails_over_on_its_own_by_rule_and_link() -> None:
    pools, local = Pools(), Lookup("orders", [HOME])
    us, ap = (replace(ABROAD, region=region, tags=("primary",)) for region in ("us", "ap"))
    pools.store_lookup(local)
    assert not pools.lookup("orders", tag="primary")
    assert pools.store_rules(local, Traffic(failover=("us", "ap")))
    pools.of(None).store_lookup(local)
    for links, expected in ({"ap": 1, "us": 1}, us), ({"ap": 1, "us": 3}, ap):
        assert pools.of("*").store_lookup(Lookup("orders", [HOME, ap, us], links=links))
        assert list(pools.lookup("orders", tag="primary")) == [expected]
    assert not pools.lookup("orders", tag="primary", zone="z1")
    assert list(pools.lookup("orders")) == [HOME]


def test_an_agent_check_knows_another_region_only_by_address(failed_over: Pools) -> None:
    answers = [answer(failed_over, "orders", each) for each in ("a", HOME.netloc, ABROAD.netloc)]
    assert answers == ["down #DOWN", "down #DOWN", "up ready 100%"]


def test_a_region_is_asked_for_and_has_only_routed_instances(failed_over: Pools) -> None:
    with pytest.raises(PoolUnknown) as missing:
        failed_over.lookup("orders", region="US")
    assert (missing.value.service, missing.value.region) == ("orders", "us")
    failed_over.of("us").store_lookup(Lookup("orders", [replace(ABROAD, routed=False)]))
    assert not failed_over.lookup("orders", region="us", all=True)


def test_the_instances_of_a_region_that_was_given_up_leave_the_pool() -> None:
    pools = Pools()
    pools.of("us").store_lookup(Lookup("orders", [ABROAD]))
    assert pools.lookup("orders", region="us")
    pools.of("us").store_lookup(Lookup("orders", reasons=[Reason("region-lost", "since noon")]))
    assert not pools.lookup("orders", region="us")


def test_a_bad_instance_does_not_hide_one_with_its_id(tmp_path: Path) -> None:
    path, pools = tmp_path / "t.j2", Pools()
    path.write_text('{% for e in lookup("orders", region="*") %}{{ e.metadata.team }}{% endfor %}')
    good = replace(HOME, region="eu", metadata={"team": "red"})
    pools.of("*").store_lookup(Lookup("orders", [good, ABROAD]))
    template = Template(path)
    assert template.render(pools) == "red"
    assert list(template.left_out) == [("orders", "a in us")]


@outside_ci
@pytest.mark.processes
def test_a_file_follows_the_fail_over_and_the_other_region(tmp_path: Path) -> None:
    template, out = tmp_path / "t.j2", tmp_path / "out"
    template.write_text(
        "{% for s in services() %}{{ s }}={{ lookup(s) | join(',', 'port') }} {% endfor %}"
        "us={{ lookup('orders', region='us') | join(',', 'port') }}"
    )
    with peers_in(tmp_path) as peers:
        eu, us = start_regions(peers, tmp_path)
        eu.register("orders", "a", port=1, ttl=600)
        us.register("orders", "a", region_address="127.0.0.1:2", ttl=600)
        us.register("mail", "a", region_address="127.0.0.1:3", ttl=600)
        command = spawn("render", str(template), str(out), "--quiet", "0.05", "--http", eu.http)
        try:
            eventually(lambda: out.exists() and out.read_text() == "orders=1 us=2", LIMIT)
            rules = {f"gossamer/failover/{each}": 'failover = "us"' for each in ("orders", "mail")}
            eu.ask("POST", "/v1/kv", {"values": rules})
            eu.ask("DELETE", "/v1/services/orders/instances/a")
            eventually(lambda: out.read_text() == "mail=3 orders=2 us=2", LIMIT)
            us.ask("DELETE", "/v1/services/mail/instances/a")
            eventually(lambda: out.read_text() == "orders=2 us=2", LIMIT)
        finally:
            command.kill()
            command.communicate()


@pytest.mark.processes
def test_the_first_agent_check_by_id_gets_an_answer_in_a_named_region(tmp_path: Path) -> None:
    port = free_port()

    def ask(which: str) -> bytes:
        try:
            with socket.create_connection(("127.0.0.1", port), LIMIT) as asked:
                asked.sendall(f"orders/{which}\n".encode())
                return asked.recv(100)
        except OSError:
            return b""

    with peers_in(tmp_path) as peers:
        peer = peers.start("one", "--region", "eu")
        peer.register("orders", "a", address="127.0.0.1", port=1)
        command = spawn(
            "agent-check", "orders", "--listen", f"127.0.0.1:{port}", "--http", peer.http
        )
        try:
            eventually(lambda: ask("127.0.0.1:1") == b"up ready 100%\n", LIMIT)
            assert ask("a") == b"up ready 100%\n"
        finally:
            command.kill()
            command.communicate()
