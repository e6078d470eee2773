"""The metrics of membership."""

from gossamer.gossip.state import Status
from gossamer.gossip.util import Kind, Statistic, family, gauge

MEMBERS = (
    *(
        gauge(
            f"members_{status.label}",
            "members",
            "Members that this peer lists, itself included, by status.",
            name="members",
            labels=(("status", status.label),),
            in_info=False,
        )
        for status in Status
    ),
    gauge("suspicions", "members", "Members that are currently suspect."),
    gauge(
        "doubts",
        "accusations",
        "Accusations from one large batch, whose members still have time to refute them.",
    ),
    gauge("removals", "members", "Members that wait to be removed, on behalf of an operator."),
    *family(
        "gossamer_tombstones",
        Kind.GAUGE,
        "tombstones",
        "Tombstones of members and owner states, which old updates must not bring back.",
        "kind",
        {"member_tombstones": "member"},
    ),
)

LIFELINES = gauge(
    "lifelines", "streams", "Idle streams to and from members, whose end starts a probe."
)

ROUND_TRIPS = Statistic(
    "probe_round_trips",
    "gossamer_probe_round_trip_seconds",
    Kind.HISTOGRAM,
    "seconds",
    "Round-trip time of direct probes.",
    in_info=False,
)
# From a rack to another continent, and beyond to what load makes of it.
ROUND_TRIP_BOUNDS = (
    0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
)  # fmt: skip
