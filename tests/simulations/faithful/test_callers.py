"""Named services of a scenario, and the lookups of their callers."""

from typing import Any

import pytest

from gossamer.simulations.faithful import run_faithful
from gossamer.simulations.faithful._workload import Workload as Services
from gossamer.simulations.faithful._world import World
from gossamer.simulations.report import SimulationReport
from gossamer.simulations.scenario import (
    CrashAction,
    Event,
    Expectation,
    NamedService,
    Scenario,
    ServiceCaller,
    WorkloadSettings,
    Zone,
)

NONE = WorkloadSettings(instances=0, lookups=0)
SHOP = NamedService(name="shop", instances=2, peers=("p0", "p1"))
DEATH = Event(at=2, action=CrashAction(who=("p1",), host=True))


def plan(*events: Event, **changes: Any) -> Scenario:
    values: dict[str, Any] = {
        "name": "test",
        "summary": "",
        "peers": 8,
        "duration": 10.0,
        "workload": NONE,
        "services": (SHOP,),
        **changes,
    }
    return Scenario(events=events, **values)


def run(*events: Event, **changes: Any) -> SimulationReport:
    return run_faithful(plan(*events, **changes), "asked for")


def prepared(scenario: Scenario) -> tuple[World, Services]:
    """Return a mesh with its services, before the scenario begins."""
    world = World(scenario, None)
    world.add_converged_peers(scenario.peers)
    services = Services(world, scenario)
    services.prepare()
    return world, services


@pytest.mark.long
def test_an_expectation_can_be_about_one_service() -> None:
    """It limits the answers to the callers of its service, and no others."""
    wanted = Expectation(measure="wrong_for", service="shop", at_most=30)

    report = run(DEATH, callers=(ServiceCaller(service="shop"),), expectations=(wanted,))

    [told] = report.services
    [checked] = report.expectations
    assert checked.measured == told.lookups.wrong_for.max
    assert checked.met


@pytest.mark.long
def test_only_callers_of_a_service_count_for_it() -> None:
    """All peers list the dead instance, but the service's totals count only its two callers."""
    callers = (ServiceCaller(service="shop", peers=("p2", "p3"), lookups=10),)

    report = run(DEATH, callers=callers, workload=WorkloadSettings(instances=4, lookups=5))

    [told] = report.services
    assert report.lookups is not None
    assert 100 < told.lookups.made < 300 < report.lookups.made
    assert told.lookups.wrong_for.count == 2
    assert report.lookups.wrong_for.count > 2


@pytest.mark.long
def test_each_event_has_the_services_too() -> None:
    """The lookups before and after a crash add up to the total."""
    report = run(DEATH, callers=(ServiceCaller(service="shop", lookups=2),))

    start, crash = (each.services for each in report.events)
    assert not start[0].lookups.wrong
    assert crash[0].lookups.wrong == report.services[0].lookups.wrong > 0


@pytest.mark.long
def test_a_service_without_callers_has_no_totals() -> None:
    """The report omits such a service: no lookups is not the same as no wrong ones."""
    report = run()

    assert report.services == []
    assert report.lookups is not None
    assert report.lookups.made == 0


@pytest.mark.parametrize(
    ("service", "owners"),
    [
        (NamedService(name="s"), [0, 1, 2, 3, 4, 5, 6, 7]),
        (NamedService(name="s", peers=("b",)), [4, 5, 6, 7]),
        (NamedService(name="s", peers=("h1",)), [2, 3]),
        (NamedService(name="s", peers=("a",), instances=2), [0, 2]),
        (NamedService(name="s", peers=("p1", "p6"), instances=5), [1, 1, 1, 6, 6]),
    ],
)
def test_instances_are_spread_over_their_peers(service: NamedService, owners: list[int]) -> None:
    """The instances are spread over a zone, a host or single peers as evenly as possible."""
    zones = (Zone(name="a"), Zone(name="b"))
    scenario = plan(services=(service,), zones=zones, hosts=4)

    world, _ = prepared(scenario)

    assert sorted(world.truth.up("s").values()) == owners


def test_services_end_and_return_with_their_peers() -> None:
    """A crash ends a peer's instances, and the restarted peer registers them again."""
    world, _ = prepared(plan())

    world.crash(0)
    assert list(world.truth.up("shop").values()) == [1]
    world.start(0)
    assert sorted(world.truth.up("shop").values()) == [0, 1]


def test_the_workload_leaves_named_services_alone() -> None:
    """The workload changes and deregisters only its own instances, never the user's."""
    busy = WorkloadSettings(services=1, instances=8, deregistrations=20, changes=20, lookups=0)
    world, services = prepared(plan(workload=busy))
    assert len(world.truth.up("service-1")) == 8

    services.schedule_until(world.now + 10)
    world.mesh.run_for(10)

    assert world.truth.services() == ["shop"]
    assert len(world.truth.up("shop")) == 2


@pytest.mark.long
def test_the_same_seed_asks_the_same() -> None:
    """The random choice of callers depends only on the seed, and the digest includes it."""
    callers = (ServiceCaller(service="shop", peers=("25%",), lookups=3),)
    first = run(DEATH, callers=callers)

    assert run(DEATH, callers=callers).digest == first.digest
    assert run(DEATH, callers=callers, seed=2).digest != first.digest
    assert run(DEATH, callers=(*callers, *callers)).digest != first.digest


@pytest.mark.long
def test_a_service_with_instances_in_two_zones_is_one_service() -> None:
    """The report has one row for each of its calling zones."""
    shops = tuple(NamedService(name="shop", instances=1, peers=(zone,)) for zone in ("a", "b"))
    zones = (Zone(name="a"), Zone(name="b"))

    report = run(services=shops, zones=zones, callers=(ServiceCaller(service="shop"),))

    assert [(each.service, each.zone) for each in report.reach] == [("shop", "a"), ("shop", "b")]
