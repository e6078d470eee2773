"""The metrics of the registry."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Protocol

from gossamer.gossip import Kind, Metric, Statistic, counter, family, gauge, measured

REGISTRY: tuple[Statistic, ...] = (
    gauge("instances", "instances", "Instances of all owners that lookups show."),
    gauge("instances_owned", "instances", "Instances that this peer owns."),
    gauge(
        "instances_unverified",
        "instances",
        "Instances that their owner cannot confirm to this peer, so that they may be out of date.",
    ),
    gauge("services", "services", "Services that have an instance."),
    gauge(
        "services_stale",
        "services",
        "Services with instances from a source that no peer can read at present.",
    ),
    gauge("leases", "leases", "This peer's own instances that need heartbeats."),
    counter("leases_expired", "leases", "Leases that expired without a heartbeat."),
    counter(
        "leases_forgotten",
        "leases",
        "Expired leases whose last values this peer dropped for later ones. An owner that"
        " continues such a lease behind a partition may keep older values.",
    ),
    counter(
        "lease_stalls",
        "stalls",
        "Times that leases were extended, because this process itself was stopped or starved.",
    ),
    *family(
        "gossamer_interventions_waiting",
        Kind.GAUGE,
        "interventions",
        "Pending overrides, removals and reports, which the instance's owner has not adopted yet.",
        "kind",
        {"overrides_waiting": "override", "reports_waiting": "report"},
    ),
    *family(
        "gossamer_interventions_dropped_total",
        Kind.COUNTER,
        "interventions",
        "Overrides, removals and reports that were dropped for later ones, because too many were"
        " pending.",
        "kind",
        {"overrides_dropped": "override", "reports_dropped": "report"},
    ),
    counter(
        "overrides_adopted",
        "overrides",
        "Overrides, removals and reports from other peers that this peer adopted as the owner.",
    ),
    counter(
        "repeats_forgotten",
        "decisions",
        "No-op decisions evicted by newer ones.",
    ),
    counter(
        "taken_over",
        "instances",
        "Instances that this peer took over from another owner: leased or permanent ones.",
        name="instances_taken_over",
    ),
    counter(
        "heartbeats_passed_on",
        "heartbeats",
        "Heartbeats that this peer forwarded to the instance's owner.",
    ),
    gauge(
        "contested",
        "instances",
        "Instances of this peer that another peer has registered as well.",
        name="instances_contested",
    ),
    gauge(
        "losses_accepted",
        "members",
        "Lost members whose loss an operator has accepted, at any peer.",
        name="members_given_up",
    ),
    gauge(
        "members_dead_unsettled",
        "members",
        "Dead members that need attention: their deaths are neither harmless nor accepted.",
    ),
    gauge(
        "peers_in_maintenance",
        "members",
        "Members that an operator has taken out of service with all their instances.",
        name="members_in_maintenance",
    ),
    counter(
        "given_up",
        "instances",
        "Times that another peer registered or took over an instance of this peer, which then"
        " stayed on standby.",
        name="instances_given_up",
    ),
    counter(
        "unpublished",
        "records",
        "Changes by this peer that did not fit into its owner state.",
        name="records_unpublished",
    ),
    counter(
        "refused_records", "records", "Damaged records of other peers.", name="records_refused"
    ),
    counter(
        "unknown_records",
        "records",
        "Records of families and forms that only later versions can read; they are replicated.",
        name="records_unknown",
    ),
    gauge(
        "refused_owners",
        "records",
        "Records that lookups ignore, because too many owners have registered the same instance.",
        name="records_beyond_owners",
    ),
    counter(
        "refused_writers",
        "interventions",
        "Remote operations that wait until later ones are withdrawn, because too many peers wrote"
        " one on the same instance.",
        name="interventions_beyond_writers",
    ),
    gauge(
        "unread_records",
        "records",
        "Backlog of received records that lookups do not show yet.",
        name="records_unread",
    ),
    gauge(
        "peers_preserved",
        "members",
        "Lost members whose instances self-preservation keeps in lookups.",
        name="members_preserved",
    ),
    gauge("instances_preserved", "instances", "Instances that self-preservation keeps."),
    gauge("subscriptions", "subscriptions", "Watches, and requests that wait for a change."),
)


class HasCounters(Protocol):
    """An object with counters."""

    def counts(self) -> Mapping[str, int]:
        """Return the counters by the keys of `REGISTRY`."""
        ...


def registry_metrics(parts: Iterable[HasCounters]) -> Iterator[Metric]:
    """Return the metrics of one registry; counters that several objects have are added up."""
    values = Counter[str]()
    for part in parts:
        values.update(part.counts())
    return measured(REGISTRY, values)
