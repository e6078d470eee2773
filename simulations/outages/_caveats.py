"""What a search says beside its findings: weaknesses of the file, and what no run judges."""

from collections.abc import Iterator, Sequence

from gossamer.simulations.report import listed, percent

from ._faults import GRAY_LOSS, guessed_regions
from ._trials import MAX_LEASE, Trial, TrialPlanner


def warnings(planner: TrialPlanner) -> Iterator[str]:
    """Yield the weaknesses that the file shows without a run, such as single points of failure."""
    layout = planner.layout
    yield from layout.lookalikes()
    by_owner: dict[str, list[str]] = {}
    for service, owner in planner.single_owners().items():
        by_owner.setdefault(owner, []).append(service)
    for owner, services in by_owner.items():
        yield (
            f"all leases of {listed(services)} depend on {owner}: give the programs a second peer,"
            " and name it as fallback"
        )
    if guessed := list(dict.fromkeys(planner.guessed_fallback)):
        yield f"the file has no fallback for the leases of {listed(guessed)}, so none was assumed"
    seeds = sorted(layout.seeds)
    for kind, places in (("in zone", layout.zones), ("on the host", layout.hosts)):
        shared = {places[seed] for seed in seeds}
        if len(shared) == 1 and len(set(places)) > 1:
            yield (
                f"all seeds ({listed([layout.names[seed] for seed in seeds])}) are {kind}"
                f" {shared.pop()}: while it is lost, a new peer or one without a disk cannot join"
            )
            break


def blind_spots(planner: TrialPlanner, singles: Sequence[Trial]) -> Iterator[str]:
    """Yield all that a search with these single faults neither tries nor judges."""
    mesh, layout = planner.mesh, planner.layout
    unnamed = [item for item in mesh.services if item.external and not item.host]
    zones = {host.zone for host in layout.peerless_hosts.values()}
    unjudged = [trial.text for trial in singles if not trial.callers and not trial.faults[0].gray]
    for text, names in (
        ("calls in faults that hit every caller ({})", unjudged),
        ("calls of {}: no [[caller]]", planner.uncalled),
        (
            "single hosts of the external instances of {}: the file names no host",
            [item.name for item in unnamed],
        ),
        (
            "faults of the zones of the external instances of {}: the file names no zone",
            [item.name for item in mesh.services if mesh.zones and not layout.is_located(item)],
        ),
        (f"leases of {{}} beyond {MAX_LEASE} s: they were cut to that", planner.shortened_leases),
        (
            "single links to zones without a peer, and cutting those off ({})",
            sorted(layout.peerless.intersection(zones)),
        ),
        ("single hosts in {}: no [[member]] there", guessed_regions(mesh, layout)),
        ("the file's own {}", planner.ignored),
    ):
        if names:
            yield text.format(listed([*dict.fromkeys(names)]))
    if not planner.has_writes:
        yield "lost writes: the mesh has no keys or permanent instances"
    if any(0 < len(trial.callers) < len(planner.called) for trial in singles):
        yield "in each run, most services that have no instance at the fault"
    yield from _limits_of_any_search(planner)


def _limits_of_any_search(planner: TrialPlanner) -> Iterator[str]:
    mesh, layout = planner.mesh, planner.layout
    yield "cuts of single hosts, and of several zones or regions from the others"
    if len(mesh.zones) > len(mesh.regions) > 0:
        yield "single links between zones of different regions"
    yield "the calls that the faulty hosts make themselves, also under packet loss"
    yield "more than one caller in each zone; slow hosts, lost disks, one-way links"
    yield f"packet loss other than {percent(GRAY_LOSS)}; delays; pauses"
    yield "applications that fail or hang"
    unmarked = "" if layout.seeds else " (the file marks none)"
    yield f"joins and restarts while the seeds are lost{unmarked}; the recovery after a fault"
    if planner.needs:
        yield "the moments after a crash or cut in which an instance still calls a dead one"
    yield "dependencies between services that the file does not give as needs"
    yield "the capacity of the remaining instances; compare-and-set"
