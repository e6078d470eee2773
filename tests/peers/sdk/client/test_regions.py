"""Clients, attached programs and commands beside two regions of real peers."""

import time
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from real.command_line import gossamer
from samples.keys import key, ring

from gossamer import PeerConfig, run_in_thread
from gossamer.client import Client, attach
from gossamer.peers.model import FAILOVER
from gossamer.peers.runtime.encryption import write_key_file

pytestmark = pytest.mark.sockets


def until(condition):
    ends = time.monotonic() + 20
    while not (found := condition()):
        assert time.monotonic() < ends
        time.sleep(0.005)
    return found


def ports(found):
    return [each.port for each in found]


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    """`eu` and `us` have an instance `1` of `orders`; only `us` has `mail`, which is not routed."""
    write_key_file(key_file := tmp_path_factory.mktemp("regions") / "key", ring(key(1)))
    usual = {"bind": "127.0.0.1:0", "http": "127.0.0.1:0", "bridge": "127.0.0.1:0"}
    usual |= {"profile": "local", "bridge_key_file": key_file, "export_keys": ["app/"]}
    with ExitStack() as stack:
        eu = stack.enter_context(run_in_thread(PeerConfig(name="a", region="eu", **usual)))
        seeds = eu.info().addresses["bridge"]
        config = PeerConfig(name="a", region="us", bridge_join=seeds, **usual)
        us = stack.enter_context(run_in_thread(config))
        eu.register("orders", id="1", port=1)
        us.register("orders", id="1", port=80, region_address="127.0.0.1:2")
        us.register("mail", id="1", port=25)
        us.kv.put("app/mode", "far")
        until(lambda: len(eu.services(region="us")) == 2 and eu.kv.get("app/mode", region="us"))
        yield SimpleNamespace(eu=eu, us=us, http=eu.info().http_address)


@pytest.mark.parametrize("connect", [Client, lambda http: attach(http, first_wait=20)])
def test_clients_answer_as_their_peer(world, connect):
    with connect(world.http) as client:
        for region in None, "eu", "us", "*", "usa", FAILOVER:
            for service in "orders", "mail":
                found, wanted = (each.lookup(service, region=region) for each in (client, world.eu))
                assert found.to_json() == wanted.to_json(), (region, service)
            assert list(client.services(region=region)) == world.eu.services(region=region)
        assert [each.name for each in client.regions()] == ["eu", "us"]
        assert [each.name for each in client.info().regions] == ["eu", "us"]
        assert (client.kv.get("app/mode"), client.kv.keys(region="us")) == (None, ("app/mode",))
        assert client.kv.get("app/mode", region="us").value == b"far"


@pytest.mark.parametrize("connect", [Client, lambda http: attach(http, first_wait=20)])
def test_a_watch_of_all_regions_keeps_equal_ids_apart(world, connect):
    with connect(world.http) as client:
        watch = client.watch("twins", region="*")
        for change, wanted in (
            (lambda: world.us.register("twins", id="1", port=2), [2]),
            (lambda: world.eu.register("twins", id="1", port=1), [1, 2]),
            (lambda: world.us.deregister("twins", "1"), [1]),
            (lambda: world.eu.deregister("twins", "1"), []),
        ):
            change()
            assert wanted in map(ports, watch)
        watch.close()


def test_an_attached_program_knows_its_region(world):
    with attach(world.http, first_wait=20) as program:
        assert program.region == "eu"
        assert [each.name for each in next(program.watch_regions())] == ["eu", "us"]


@pytest.fixture
def db(world):
    """The primary of `db` is in `us`, and `eu` has only a last resort."""
    world.eu.register("db", id="1", port=1, weight=0)
    world.us.register("db", id="1", port=80, region_address="127.0.0.1:2", tags=["primary"])
    world.eu.kv.put("gossamer/failover/db", 'failover = "us"')
    until(lambda: world.eu.choose("db").port == 2)
    yield
    world.eu.kv.delete("gossamer/failover/db")
    for peer in world.eu, world.us:
        peer.deregister("db", "1")
    until(lambda: not world.eu.lookup("db", region="*"))


@pytest.mark.parametrize("connect", [Client, lambda http: attach(http, first_wait=20)])
def test_waiting_and_tags_follow_the_failover(world, db, connect):
    with connect(world.http) as client:
        assert ports(client.wait_for("db", timeout=20)) == [2]
        assert ports(client.wait_for("db", timeout=20, region="eu")) == [1]
        world.eu.register("db", id="1", port=1)
        until(lambda: ports(client.lookup("db", region=FAILOVER)) == [1])
        assert ports(client.lookup("db", region=FAILOVER, tag="primary")) == [2]


@pytest.mark.parametrize(
    ("command", "code", "said"),
    [
        ("regions", 0, "us up"),
        ("info", 0, "region eu region us up, "),
        ("lookup orders --region *", 0, "1 eu 127.0.0.1:1 UP yes"),
        ("lookup orders --region US --one", 0, "127.0.0.1:2"),
        ("lookup mail --region us", 0, ":25 UP no"),
        ("lookup mail --region us --one", 1, "No instance of mail there is routed"),
        ("lookup mail", 1, "It runs in us"),
        ("lookup mail --region usa", 1, "it knows eu, us"),
        ("services --region *", 0, "mail us 1 1 orders eu 1 1 orders us 1 1"),
        ("kv get app/mode --region us", 0, "far"),
        ("kv ls app/ --region us", 0, "app/mode"),
        ("accept-loss --region us", 2, "is not lost"),
    ],
)
def test_commands_show_other_regions(world, command, code, said):
    ended = gossamer(*command.split(), http=world.http)
    assert ended.code == code
    assert said in " ".join((ended.out + ended.err).split())


def test_an_attached_program_follows_a_new_default_failover_rule(world):
    world.us.register("remote", id="1", port=80, region_address="127.0.0.1:3")
    with attach(world.http, first_wait=20) as program:
        assert not program.lookup("remote", region=FAILOVER)
        world.eu.kv.put("gossamer/failover/*", 'failover = "nearest"')
        until(lambda: program.lookup("remote", region=FAILOVER))
        assert program.choose("remote").port == 3
    world.eu.kv.delete("gossamer/failover/*")
    world.us.deregister("remote", "1")
