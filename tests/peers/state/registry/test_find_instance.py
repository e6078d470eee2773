"""Which instance the names in a call stand for, when several peers have records of it."""

import pytest
from virtual.registry_bench import ONE, RegistryBench, decision, ms, record, removal

from gossamer.peers.model import Changed, IdTaken, NotFound


def test_an_error_lists_up_to_five_ids():
    bench, errors = RegistryBench(), []
    for number in range(6):
        bench.register(f"id{number}", port="none" if number == 4 else 80)
        with pytest.raises(NotFound) as error:
            bench.registry.get(*ONE)
        errors.append(str(error.value))
    assert [text.count("id4") for text in errors] == [0, 0, 0, 0, 1, 1]
    assert "id5" not in errors[5]
    assert errors[5] != errors[4]


def test_an_instance_is_found_at_each_of_its_owners():
    bench = RegistryBench()
    bench.register()
    bench.put("a", record(10, port=81))
    assert [bench.registry.get(*ONE, owner).port for owner in (None, "me", "a")] == [81, 80, 81]
    with pytest.raises(NotFound):
        bench.registry.get(*ONE, "b")
    with pytest.raises(IdTaken):
        bench.report("DOWN")
    assert (bench.deregister().port, bench.shown().port) == (80, 81)


@pytest.mark.parametrize(("id", "cause"), [("one", "has changed"), ("two", "was removed")])
def test_an_outdated_stamp_is_refused_with_the_cause(id, cause):
    bench = RegistryBench()
    first = bench.register()
    bench.register(weight=2, stamp=first.stamp)
    with pytest.raises(Changed, match=cause):
        bench.register(id, stamp=first.stamp)


def test_a_hidden_instance_is_kept_until_it_is_removed():
    bench = RegistryBench()
    finding = bench.registry.finding
    assert not finding.has_kept(ONE, ms(0))
    bench.put("a", record())
    bench.put("b", record(-50))
    bench.fail("a")
    assert [finding.has_kept(ONE, ms(at)) for at in (-101, -100)] == [False, True]
    bench.put("b", removal(-10))
    assert not finding.has_kept(ONE, ms(0))


def test_the_instances_of_a_source_may_end_while_they_are_listed():
    bench = RegistryBench()
    for name, source in zip("wxyz", ("file", "http", "file", "file"), strict=True):
        bench.register(name, source=source)
    listed = []
    for instance in bench.registry.finding.own("file"):
        listed.append(instance.id)
        bench.registry.withdraw("orders", "y", bench.now)
    assert listed == ["w", "z"]


@pytest.mark.parametrize(
    ("op", "was_removed"), [(removal(-50), True), (removal(-150), False), (decision(-50), False)]
)
def test_only_a_later_removal_has_removed_a_permanent_instance(op, was_removed):
    bench = RegistryBench()
    bench.put("a", record(held_since=1))
    instance = bench.shown()
    bench.put("b", op)
    bench.put("c", decision(-60))
    assert bench.registry.finding.was_removed(instance) == was_removed
    bench.withdraw("b", op)
    bench.withdraw("c", decision(-60))
    bench.withdraw("a", record())
    assert bench.registry.finding.was_removed(instance)


def test_the_instance_of_an_absent_owner_can_be_deregistered():
    bench = RegistryBench()
    bench.put("a", record())
    bench.fail("a")
    assert (bench.shown(), bench.deregister().owner) == (None, "a")


def test_an_absent_owner_counts_only_the_instances_that_lookups_show_for_it():
    bench = RegistryBench()
    for name, ttl in (("plain", None), ("leased", 60), ("too", 60), ("moved", 60)):
        bench.put("a", record(ttl=ttl), id=name)
    bench.put("b", record(-50, ttl=60), id="moved")
    assert [bench.registry.instances_of(name) for name in "abc"] == [4, 1, 0]
    bench.fail("a")
    assert bench.registry.instances_of("a") == 2


@pytest.mark.parametrize(
    ("port", "is_alive", "is_shared"), [(80, True, True), (81, True, False), (80, False, False)]
)
@pytest.mark.parametrize("source", ["process", "http"])
def test_an_instance_is_shared_with_live_peers_that_have_its_address(
    source, port, is_alive, is_shared
):
    bench = RegistryBench()
    finding = bench.registry.finding
    assert not finding.goes_on(ONE)
    instance = bench.register(source=source)
    bench.put("a", record(port=port))
    if not is_alive:
        bench.fail("a")
    assert finding.goes_on(ONE) == is_shared
    expected = {"me", "a"} if is_shared and source == "process" else {"me"}
    assert finding.registrants([instance]) == expected
