"""The outcome of calls in sentences."""

from dataclasses import replace

from samples.reports import partition_report

from gossamer.simulations.report import Outage, Reach, reach_findings


def reach(service: str, zone: str, unreached: float = 0.0, **changes: float | None) -> Reach:
    """Return a row of 1,000 calls."""
    found = Reach(
        service=service,
        zone=zone,
        calls=1000,
        first=1 - unreached,
        retried=0.0,
        unreached=unreached,
        outage=0.0,
        told_after=None,
    )
    return replace(found, **changes)


def findings(*rows: Reach) -> list[str]:
    return reach_findings(replace(partition_report(4), reach=list(rows)))


def test_the_worst_outcome_comes_first_and_equal_ones_are_joined() -> None:
    """An outage has its duration, and the time until answers were doubtful."""
    assert findings(
        reach("orders", "dublin"),
        reach("orders", "frankfurt"),
        reach("payments", "dublin", 2 / 3, outage=39.97, told_after=8.1),
        reach("payments", "frankfurt"),
    ) == [
        "payments, called from dublin: unreachable for 40 s; lookups warned after 8 s",
        "All other calls reached an instance",
    ]


def test_a_mesh_without_zones_names_services_alone() -> None:
    """Of many services, a sentence names a few."""
    rows = [reach(f"s{number}", "") for number in range(9)]
    assert findings(*rows) == ["s0, s1, s2 and 6 more: every call reached an instance"]


def test_several_outages_and_single_failures_are_told_apart() -> None:
    """Only an outage of several calls is called one."""
    missed = "a, called from x: 50 % of the calls reached no instance"
    assert findings(
        reach("a", "x", 0.5, outage=5.0),
        reach("b", "x", 0.001, outage=3.0),
        reach("c", "x", retried=0.034),
    ) == [
        f"{missed}, for up to 5 s at a time; lookups gave no warning",
        "b, called from x: 1 of 1,000 calls reached no instance",
        "All other calls reached an instance, 3 % of them on a retry",
    ]


def test_a_service_without_callers_hides_those_of_the_workload() -> None:
    """You forgot `[[caller]]`, and have no question about services that you did not name."""
    report = replace(partition_report(4), reach=[reach("service-4", "x", 0.5, outage=5.0)])
    assert len(reach_findings(report)) == 1
    assert reach_findings(replace(report, uncalled=["shop"])) == []


def away(service: str, zone: str, *times: tuple[float, float]) -> Reach:
    """Return a row with outages, each as its beginning and its seconds."""
    outages = [Outage(at=at, seconds=seconds, told_after=2.0) for at, seconds in times]
    lasted = [seconds for _, seconds in times]
    return replace(reach(service, zone, sum(lasted) / 60, outage=max(lasted)), outages=outages)


def test_every_outage_is_named() -> None:
    """Each has its duration and its beginning."""
    [said] = findings(away("db", "", (2, 30), (38, 20)))
    assert said == (
        "db: unreachable 2 times, for 30 s (from second 2) and for 20 s (from second 38);"
        " lookups warned after 2 s"
    )


def test_a_warning_that_ended_before_its_outage_is_named() -> None:
    row = away("db", "", (2, 50))
    [said] = findings(replace(row, outages=[replace(row.outages[0], untold_for=40.2)]))
    assert said.endswith("; lookups warned after 2 s, then not for 40 s")


def test_a_sentence_has_one_list_of_zones() -> None:
    """Services that failed for other callers get a sentence of their own."""
    zones = ("lyon", "oslo", "porto")
    homes = {"auth": "lyon", "booking": "lyon", "records": "porto"}
    rows = [
        reach(service, zone) if zone == home else away(service, zone, (10, 30))
        for service, home in homes.items()
        for zone in zones
    ]
    assert [each.partition(":")[0] for each in findings(*rows)] == [
        "auth and booking, called from oslo and porto",
        "records, called from lyon and oslo",
        "All other calls reached an instance",
    ]


def test_outages_that_differ_by_chance_are_one() -> None:
    """An outage at another time is another one."""
    rows = away("a", "", (10, 30)), away("b", "", (12, 28)), away("c", "", (45, 10))
    assert [each.partition(";")[0] for each in findings(*rows)] == [
        "a and b: unreachable for 28 to 30 s (from second 10)",
        "c: unreachable for 10 s (from second 45)",
    ]


def test_brief_outages_that_retries_bridged_share_a_sentence() -> None:
    """With hundreds of services, they would hide those that lost calls."""
    rows = away("a", "", (10, 2)), away("b", "", (12, 1), (30, 4))
    [said] = findings(*(replace(each, unreached=0.0, retried=0.1) for each in rows))
    assert said.startswith("a and b: unreachable for 1 to 4 s at a time, until a retry reached one")
