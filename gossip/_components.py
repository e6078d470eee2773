"""Builds the components of one peer's protocol, each from those before it.

A component calls later ones through signals (context/_context.py).
"""

from collections.abc import Iterator

from ._inbound_datagrams import InboundDatagrams
from .admission import (
    EarlierMesh,
    Handshake,
    Invitations,
    MeshAdmission,
    MeshIds,
    Seeds,
    SplitOrders,
)
from .context import Context, SequenceNumbers
from .dissemination import Broadcaster
from .join import JoinDiagnosis, Joining, JoinRefusal, MeshMerge, PartitionHealing, SplitCoordinator
from .membership import (
    ClockSkewMonitor,
    GracefulLeave,
    LocalMember,
    Membership,
    NameClaims,
    Overload,
    PingResponder,
    ProbeOrder,
    Prober,
    Relays,
)
from .paths import OutOfReach, PathFaults, SelfReachability
from .replication import AbsentOwners, HeartbeatForwarder, LocalState, Replicas, WriteAcks
from .sync import AntiEntropy, ContactPings, Exchanges, Fetches, MissingParts, SyncContext
from .util import PROTOCOL, Kind, Metric, Statistic, measured

_STATISTICS = (
    Statistic(
        "timers",
        "gossamer_timers",
        Kind.GAUGE,
        "timers",
        "Running timers of the protocol.",
    ),
    Statistic(
        "health",
        "gossamer_health_score",
        Kind.GAUGE,
        "points",
        "Lifeguard's local health score: 0 is healthy, and more makes this peer more patient.",
        in_info=False,
    ),
    Statistic(
        "joined",
        "gossamer_joined",
        Kind.GAUGE,
        "bool",
        "Whether this peer has met another, or has begun a mesh (1), or not (0).",
        in_info=False,
    ),
    Statistic(
        "isolated",
        "gossamer_isolated",
        Kind.GAUGE,
        "bool",
        "Whether most recent probes failed, so that this peer accuses no member (1), or not (0).",
        in_info=False,
    ),
    Statistic(
        "path_faults",
        "gossamer_path_faults",
        Kind.GAUGE,
        "members",
        "Living members with a path fault: some packets to or from them are lost.",
    ),
    Statistic(
        "missing_parts",
        "gossamer_missing_parts",
        Kind.GAUGE,
        "members",
        "Members whose latest registrations this peer could not fetch for 30 s or more.",
    ),
)


class Components:
    """All components of one peer's protocol."""

    def __init__(
        self, context: Context, mesh_ids: MeshIds, earlier_mesh: EarlierMesh | None, now: float
    ) -> None:
        self.context, rng = context, context.rng
        self.clock_watch = ClockSkewMonitor(context)
        self.planner = ProbeOrder(rng)
        self.spread = Broadcaster(context)
        self.own_life = LocalMember(context, self.spread)
        self.reach = SelfReachability(context, renew=self.own_life.renew)
        self.overload = Overload(context, self.own_life)
        self.out_of_reach = OutOfReach(context)
        sequence = SequenceNumbers(rng)
        self.absent_owners = AbsentOwners()
        self.membership = Membership(
            context, self.spread, self.planner, self.own_life, left_by=self.absent_owners.epoch
        )
        self.paths = PathFaults(context, self.spread, sequence, probe_soon=self.planner.hasten)
        self.relays = Relays(context, self.spread, sequence)
        self.responder = PingResponder(context, self.spread, self.membership, self.paths)
        self.prober = Prober(
            context, self.spread, self.membership, self.planner, self.paths, sequence
        )  # fmt: skip
        self.own_part = LocalState(context, self.spread, overtaken=self.own_life.overtaken)
        self.replicas = Replicas(context, self.spread, self.own_part, self.absent_owners, now)
        self.claims = NameClaims(context, self.spread, sequence)
        self.gate = Handshake(context, self.claims)
        self.mesh_ids = mesh_ids
        self.seeds = Seeds(context, earlier_mesh)
        self.border = MeshAdmission(context, self.gate, self.mesh_ids, self.seeds)
        self.invitations = Invitations(context, self.mesh_ids, self.seeds, now)
        self.orders = SplitOrders(context, mesh_ids, self.seeds)
        knowledge = SyncContext(
            self.gate, self.border, self.invitations, self.spread, self.membership, self.own_part,
            self.replicas, self.orders,
        )  # fmt: skip
        self.exchanges = Exchanges(context, knowledge, now)
        self.contacts = ContactPings(context, self.spread, self.seeds)
        self.fetches = Fetches(context, self.exchanges)
        self.missing = MissingParts(
            context, self.replicas, self.exchanges, self.fetches, self.paths
        )  # fmt: skip
        self.repair = AntiEntropy(
            context, self.spread, self.replicas, self.exchanges, self.contacts, now
        )  # fmt: skip
        self.merging = MeshMerge(context, self.mesh_ids, self.exchanges, now)
        self.joining = Joining(
            context, self.exchanges, self.seeds, self.mesh_ids, self.invitations, now,
            restarted=earlier_mesh is not None,
        )  # fmt: skip
        self.exclusion = JoinRefusal(
            context, self.own_life, self.exchanges, self.joining, self.seeds
        )  # fmt: skip
        self.search = JoinDiagnosis(
            context, self.exchanges, self.seeds, self.contacts, self.joining
        )
        self.healing = PartitionHealing(
            context, self.membership, self.exchanges, self.seeds, self.border, self.joining,
            self.contacts, self.repair, now,
        )  # fmt: skip
        self.receipts = WriteAcks(context, self.spread)
        self.renewals = HeartbeatForwarder(context, self.spread, sequence)
        self.departure = GracefulLeave(
            context, self.spread, is_meeting=lambda: bool(self.exchanges)
        )
        self.partings = SplitCoordinator(context, self.gate, mesh_ids, self.orders)
        self.listener = InboundDatagrams(
            context, self.partings, self.spread, self.membership, self.responder, self.prober,
            self.relays, self.contacts, self.healing, self.repair, self.replicas, self.receipts,
            self.renewals,
        )  # fmt: skip
        self.prober.start(now)

    def metrics(self) -> Iterator[Metric]:
        """Return all metrics of the protocol."""
        context = self.context
        yield from measured(PROTOCOL, context.counters)
        yield from self.membership.metrics()
        yield from self.replicas.metrics()
        yield from self.spread.metrics()
        yield from self.prober.metrics()
        yield from measured(
            _STATISTICS,
            {
                "timers": len(context.timers),
                "health": context.health.score,
                "joined": int(self.joining.joined and not context.me.aside),
                "isolated": int(context.isolation.isolated),
                "path_faults": len(self.paths.faults),
                "missing_parts": self.missing.count,
            },
        )
