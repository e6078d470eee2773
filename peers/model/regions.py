"""Regions as users see them; only peers that know a region import this."""

from typing import Self

from gossamer.gossip import Reason, late_dataclass, set_module

from ._documents import RegionJson, RegionStatus
from ._instance import read_reasons, show_reasons


@late_dataclass(frozen=True, slots=True)
class RegionInfo:
    """A region, as the peer saw it at one moment."""

    name: str
    status: RegionStatus = "up"
    rtt: float | None = None
    """Round-trip time between its bridges and ours, in seconds; 0 for the local region."""
    age: float | None = None
    """Seconds since its copy was last confirmed current; 0 while confirmations arrive on time."""
    services: int = 0
    instances: int = 0
    bridges: tuple[str, ...] = ()
    """The names of its reachable bridges."""
    own: bool = False
    """Whether it is the region of the responding peer."""
    reasons: tuple[Reason, ...] = ()
    """What is wrong with it, such as `region-lost`."""
    left_out: tuple[str, ...] = ()
    """The first names of the services and keys that did not fit."""
    left_out_count: int = 0
    failed_over: tuple[str, ...] = ()
    """The services whose calls go there, although local instances are meant to serve them."""

    @classmethod
    def from_json(cls, shown: RegionJson) -> Self:
        """Read the document that `to_json` returns."""
        return cls(
            shown["name"],
            shown["status"],
            shown["rtt"],
            shown["age"],
            shown["services"],
            shown["instances"],
            tuple(shown["bridges"]),
            shown["own"],
            read_reasons(shown),
            tuple(shown.get("left_out", ())),
            shown.get("left_out_count", 0),
            tuple(shown.get("failed_over", ())),
        )

    def to_json(self) -> RegionJson:
        """Return the JSON document that `/v1/regions` and `--json` show."""
        shown: RegionJson = {
            "name": self.name,
            "status": self.status,
            "rtt": self.rtt,
            "age": self.age,
            "services": self.services,
            "instances": self.instances,
            "bridges": list(self.bridges),
            "own": self.own,
            "reasons": show_reasons(self.reasons)["reasons"],
        }
        if self.left_out or self.left_out_count:
            shown["left_out"], shown["left_out_count"] = list(self.left_out), self.left_out_count
        if self.failed_over:
            shown["failed_over"] = list(self.failed_over)
        return shown


set_module("gossamer", RegionInfo)
