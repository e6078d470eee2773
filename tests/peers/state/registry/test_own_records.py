"""What an owner keeps up to date in its records: addresses, zones and the mark `failing`."""

from math import inf
from random import Random

import pytest
from virtual.registry_bench import HOST, ONE, RegistryBench, ms, record

from gossamer.gossip import MemberUpdated
from gossamer.peers.model import NO_HOST, Conflict
from gossamer.peers.model.failing import MOST_FAIL, Mark
from gossamer.peers.state.registry import MarkChanged

NAMES = "db.example", "cache.example"
STUCK = Mark("stuck", tentative=True, requests="all")


@pytest.mark.parametrize("seed", range(3))
def test_each_host_name_in_use_is_looked_up_until_its_instances_have_its_ip(seed):
    rng, bench, addresses, ips = Random(seed), RegistryBench(), {}, {}
    names, wakeups, moved = bench.registry.host_names, [], []
    names.notify, names.located = lambda: wakeups.append(True), moved.append
    for _ in range(50):
        instance, address = rng.choice("xyz"), rng.choice((*NAMES, HOST, None))
        is_new = address in NAMES and addresses.get(instance) != address
        if address is None:
            bench.registry.withdraw("orders", instance, bench.now)
        else:
            bench.register(instance, address=address)
        addresses[instance] = address
        ips = {name: ips.get(name) for name in NAMES if name in addresses.values()}
        assert (names.take_news(), bool(wakeups)) == ([address] * is_new, is_new)
        if ips and rng.random() < 0.6:
            name, ip = rng.choice(list(ips)), rng.choice(("192.0.2.5", "192.0.2.6", None))
            users = [instance for instance in addresses if addresses[instance] == name]
            expected = len(bench.core.published) + sum(
                bench.shown(instance).ip != ip for instance in users
            )
            bench.registry.locate(name, ip, bench.now)
            assert {bench.shown(instance).ip for instance in users} == {ip}
            assert (len(bench.core.published), moved) == (expected, [name] * (ips[name] != ip))
            assert name not in names.incomplete
            ips[name] = ip
        assert (names.found, set(names), names.take_news()) == (ips, set(ips), [])
        lacking = {
            host
            for instance, host in addresses.items()
            if host in ips and bench.shown(instance).ip != ips[host]
        }
        assert lacking <= names.incomplete <= ips.keys()
        wakeups.clear()
        moved.clear()


def test_a_host_name_is_looked_up_again_for_a_record_that_lost_its_ip():
    bench = RegistryBench()
    names = bench.registry.host_names
    bench.register(address=NAMES[0])
    bench.registry.locate(NAMES[0], "192.0.2.5", bench.now)
    names.take_news()
    bench.register(address=NAMES[0], port=81)
    assert (names.take_news(), NAMES[0] in names) == ([NAMES[0]], True)


@pytest.mark.parametrize("values", [{"address": NO_HOST}, {"address": NAMES[0], "ip": HOST}])
def test_a_name_is_not_looked_up_without_need(values):
    bench = RegistryBench()
    bench.register(**values)
    assert list(bench.registry.host_names) == []


def test_a_host_name_is_looked_up_again_when_the_peer_moves():
    bench, wakeups = RegistryBench(), []
    bench.register(address=NAMES[0])
    names = bench.registry.host_names
    names.take_news()
    names.notify = lambda: wakeups.append(True)
    bench.registry.move("192.0.2.7", bench.now)
    assert (names.take_news(), wakeups) == ([NAMES[0]], [True])


@pytest.mark.parametrize("has_company", [False, True])
def test_the_ip_in_a_resumed_record_counts_as_found(has_company):
    bench = RegistryBench()
    if has_company:
        bench.register("two", address=NAMES[0])
    bench.resume(record(source="http", address=NAMES[0], ip="192.0.2.5", resolved_by="me"))
    names = bench.registry.host_names
    assert (names.found, bool(names.incomplete)) == ({NAMES[0]: "192.0.2.5"}, has_company)


def test_a_record_without_room_for_its_ip_causes_no_further_lookup():
    bench = RegistryBench()
    bench.register(address=NAMES[0])
    bench.registry.host_names.take_news()
    bench.fill()
    bench.registry.locate(NAMES[0], "192.0.2.5", bench.now)
    assert (bench.registry.host_names.take_news(), bench.count("unpublished")) == ([], 1)


@pytest.mark.parametrize(
    ("call", "values", "follows"),
    [
        ("edit", {"weight": 2}, True),
        ("edit", {"address": "192.0.2.9"}, False),
        ("register", {"address": HOST}, False),
        ("register", {"permanent": True}, False),
    ],
)
def test_an_instance_stops_following_its_peer_when_it_is_given_an_address(call, values, follows):
    bench = RegistryBench()
    bench.register()
    address = getattr(bench, call)(**values).address
    bench.run(1)
    for _ in range(2):
        bench.registry.move("192.0.2.7", bench.now)
        bench.run(1)
    expected = ("192.0.2.7", ms(1)) if follows else (address, ms(0))
    assert (bench.mine().address, bench.mine().updated_ms) == expected


def test_only_a_registration_without_id_and_address_keeps_an_id_of_the_former_address():
    bench = RegistryBench()
    first = bench.register(None).id
    bench.register("named", port=81)
    bench.registry.move("192.0.2.7", bench.now)
    assert bench.register(None).id == first
    assert bench.register("other").id == "other"
    assert bench.register(None, address="192.0.2.9").id == "orders-192.0.2.9-80"
    assert bench.register(None, port=81).id == "orders-192.0.2.7-81"


def test_the_id_of_a_former_address_is_forgotten_after_its_instance_has_ended():
    bench = RegistryBench()
    first = bench.register(None).id
    bench.registry.move("192.0.2.7", bench.now)
    bench.deregister(first)
    bench.registry.move("192.0.2.8", bench.now)
    bench.register(first, address="192.0.2.9")
    assert bench.register(None).id == "orders-192.0.2.8-80"


def test_a_record_that_changes_its_size_class_is_published_once():
    bench = RegistryBench()
    for length in (1, 5000, 1):
        bench.register(metadata={"text": "x" * length})
        assert (len(bench.core.part.records), len(bench.shown().metadata["text"])) == (1, length)
    bench.deregister()
    assert (bench.core.part.records, bench.shown()) == ({}, None)


# Zones


def _rezone(bench, name, zone):
    bench.core.members[name].zone = zone
    bench.handle(MemberUpdated(bench.core.members[name]))


@pytest.mark.parametrize(
    ("theirs", "values", "zone", "supplier"),
    [
        ({"zone_from": "a"}, {}, "x", "a"),
        ({"zone_from": "me"}, {}, "here", "me"),
        ({"zone_from": "a"}, {"zone": "x"}, "x", ""),
        ({"zone_from": "a"}, {"zone": "x", "guest": True}, "x", "a"),
        ({"zone_from": "a"}, {"zone": "x", "is_change": True}, "x", "a"),
        ({"zone_from": "a"}, {"zone": "y", "is_change": True}, "y", ""),
        ({"zone": "given"}, {"is_change": True}, "given", ""),
        ({"zone": "given"}, {}, "here", "me"),
        ({"zone": None}, {}, "x", "a"),
        ({}, {}, "x", ""),
        ({}, {"source": "http"}, "x", ""),
        ({}, {"source": "file"}, "here", "me"),
    ],
)
def test_a_service_that_has_not_moved_keeps_its_inherited_zone(theirs, values, zone, supplier):
    bench = RegistryBench(zone="here")
    _rezone(bench, "a", "x")
    bench.put("a", record(**{"zone": "x", **theirs}))
    bench.register(weight=2, **values)
    assert (bench.mine().zone, bench.mine().zone_from) == (zone, supplier)


def test_a_registration_without_a_zone_drops_the_one_given_here():
    bench = RegistryBench(zone="here")
    bench.register(zone="here")
    bench.register()
    assert bench.mine().zone_from == "me"


def test_an_inherited_zone_follows_its_supplier_while_that_lives():
    bench = RegistryBench(zone="here")
    bench.put("a", record(ttl=60))
    bench.register(ttl=60, weight=2)
    for zone in ("x", "x", ""):
        _rezone(bench, "a", zone)
        assert bench.shown().zone == (zone or None)
    bench.fail("a")
    _rezone(bench, "a", "y")
    assert (bench.shown().zone, len(bench.core.published)) == (None, 3)
    bench.register(zone="given")
    bench.revive("a")
    assert bench.shown().zone == "given"


def test_a_resumed_instance_gets_the_present_zone_of_its_peer():
    bench = RegistryBench(zone="here")
    bench.resume(record(source="http", zone="former", zone_from="me"))
    assert bench.shown().zone == "here"


def test_a_full_peer_tries_a_new_zone_once():
    bench = RegistryBench()
    bench.put("a", record(ttl=60))
    bench.register(ttl=60, weight=2)
    bench.fill()
    _rezone(bench, "a", "x")
    bench.put("b", record(), id="two")
    assert bench.count("unpublished") == 1


# The mark `failing`


def _mark(bench, mark, seconds=5):
    return bench.registry.set_failing(*ONE, mark, seconds, now=bench.now)


def test_a_mark_is_published_when_it_begins_and_expires_but_not_when_it_is_extended():
    bench = RegistryBench()
    bench.register()
    for _ in range(2):
        bench.run(3)
        shown = _mark(bench, STUCK)
    assert (shown.failing_reason, shown.failing_tentative, shown.failing_requests) == STUCK
    assert bench.seconds_until(lambda: not bench.shown().failing) == 5
    assert bench.told == [MarkChanged(*ONE, "stuck"), MarkChanged(*ONE, None)]
    assert (bench.mine().tail, len(bench.core.published)) == (b"", 3)


@pytest.mark.parametrize(
    ("marks", "reported"),
    [([None], []), ([MOST_FAIL, None], []), ([MOST_FAIL, STUCK, MOST_FAIL, None], ["stuck", None])],
)
def test_only_marks_that_lower_the_rank_are_reported(marks, reported):
    bench = RegistryBench()
    bench.register()
    for mark in marks:
        _mark(bench, mark)
    assert ([change.reason for change in bench.told], bench.registry.deadline) == (reported, inf)


def test_a_full_peer_retries_to_clear_a_mark_each_second():
    bench = RegistryBench()
    bench.register()
    _mark(bench, STUCK)
    bench.fill()
    bench.run(7.5)
    bench.make_room()
    assert bench.seconds_until(lambda: not bench.shown().failing) == 0.5


def test_a_mark_from_the_disk_ends_at_once():
    bench = RegistryBench()
    bench.resume(record(source="http", failing_by="me", failing_reason="stuck"))
    assert bench.seconds_until(lambda: not bench.shown().failing) == 0


def test_only_the_owner_sets_a_mark():
    bench = RegistryBench()
    bench.put("a", record())
    with pytest.raises(Conflict, match="peer a"):
        _mark(bench, STUCK)
