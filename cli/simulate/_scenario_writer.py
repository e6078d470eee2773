"""Writes a running mesh as a scenario: a TOML file for people to read and change."""

from __future__ import annotations

import json
import re
import shlex
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from statistics import median
from textwrap import wrap
from typing import Final, NamedTuple

from gossamer.cli.common.failures import harmless
from gossamer.cli.common.output import natural, number
from gossamer.simulations.report import listed, many
from gossamer.simulations.scenario import (
    BRIDGE_LIMIT,
    SERVICE_LIMIT,
    ZONE_LIMIT,
    can_name_service,
    can_name_zone,
)

# Longer lists of names are shortened.
_NAMES: Final = 4
# With more zones, the callers of a service are "all" peers, and not a list of zones.
_ZONES_LISTED: Final = 5
# A path has a latency of its own if that differs by more than this factor, and by more than these
# milliseconds.
_ALIKE: Final = 1.5
_ALIKE_MS: Final = 2.0
# The 99th percentile of a latency is at least and at most this many times its median. A single slow
# answer does not make a slow network.
_SPREAD: Final = (1.2, 4.0)
# Of a region that does not say it: its bridges, and the least number of its peers.
_BRIDGES: Final = 2
_PEERS: Final = 3
_NO_ZONE: Final = "no-zone"
# In bytes: the longest name that replaces one, with room to make it unique.
_LONGEST_NAME: Final = 50
# In seconds: a round trip inside a zone.
_GUESS: Final = 0.001
# Lookups per second in the whole mesh; more would make a run slow. But each zone makes at least
# this many of each service, or the times of outages would be rough.
_LOOKUPS: Final = 5000
_ZONE_LOOKUPS: Final = 2
# The names of left-out services in a comment; more could make the file too large to read.
_COMMENTED: Final = 5000
_BARE_KEY: Final = re.compile(r"[A-Za-z0-9_-]+")


class Peer(NamedTuple):
    """A running member; its zone is empty if it has none."""

    name: str
    zone: str


class Service(NamedTuple):
    """A service with the number of its instances in each zone."""

    name: str
    instances: Mapping[str, int]
    owners: frozenset[str] = frozenset()
    """The peers with which its instances end."""
    addresses: int = 1
    """The number of different addresses of its instances."""
    failover: tuple[str, ...] = ()
    elsewhere: Mapping[str, int] = {}
    """The number of its instances in each other region; at most 1 unless it fails over."""

    @property
    def hosts(self) -> int:
        """The number of hosts that must fail to end it; several peers can share one."""
        return min(len(self.owners), self.addresses)


class RoundTrip(NamedTuple):
    """The seconds that a peer of one zone waited for the answer of a peer in `other`."""

    zone: str
    other: str
    seconds: float


class Region(NamedTuple):
    """A region, as the peers of the own one see it."""

    name: str
    bridges: int
    rtt: float | None = None
    owners: int = 0
    """The number of its peers that have one of the instances in `elsewhere`."""
    routed: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Mesh:
    """A running mesh, as some of its peers see it."""

    profile: str
    peers: Sequence[Peer]
    dead: Sequence[str]
    services: Sequence[Service]
    down: Sequence[str] = ()
    """Services without an instance that is UP at a running member."""
    asked: Sequence[str]
    """The peers that measured the round trips."""
    round_trips: Sequence[RoundTrip]
    regions: Sequence[Region] = ()
    """The own region, and then at least one other; or none."""
    estimates: Sequence[RoundTrip] = ()
    """Round trips from network coordinates; they count where none was measured."""
    has_groups: bool = False
    """Whether the mesh has no zones, and those here are groups of members near each other."""


def mesh_file(mesh: Mesh) -> str:
    """Return the text of the scenario."""
    sizes = Counter(peer.zone for peer in mesh.peers)
    zones = sorted(sizes, key=lambda zone: (not zone, natural(zone))) if any(sizes) else []
    if len(zones) > ZONE_LIMIT:
        zones = []
    regions = _named([each.name for each in mesh.regions], "region-", can_name_zone)
    taken = {name + end for name in regions.values() for end in ("", ".bridge", ".bridges")}
    names = _named(zones, "zone-", lambda name: can_name_zone(name) and name not in taken)
    own = next(iter(regions.values()), "")
    kept, rest = _choose(mesh.services)
    services = _named([each.name for each in kept], "my-", can_name_service)
    rate = _rate(len(kept), [sizes[zone] for zone in names] or [len(mesh.peers)])
    parts = [_heading(mesh, names), _peers(mesh, names, own), _regions(mesh, regions, names)]
    parts.append(_network(mesh, names))
    parts.append(_workload(kept, rest))
    for each in kept:
        name = services[each.name]
        if own:
            parts.append(_service_of_regions(each, name, mesh, names, regions))
        else:
            parts.append(_service(each, name, mesh, sizes, names))
        parts.append(_caller(name, names, rate, own))
    return "".join(f"{line}\n" for part in parts for line in part)


def left_out(mesh: Mesh) -> list[str]:
    """Return the parts of the mesh that its scenario lacks, in words."""
    _, rest = _choose(mesh.services)
    no_room = f"beyond the limit of {SERVICE_LIMIT:,}"
    kinds = (
        (
            [each.name for each in rest if _is_fragile(each)],
            "service",
            f" {no_room} that one fault could end, since each is in one zone or on one host",
        ),
        (
            [each.name for each in rest if not _is_fragile(each)],
            "service",
            f" {no_room}, each in several zones",
        ),
        (mesh.down, "service", " with no instance UP"),
        (mesh.dead, "dead member", ""),
    )
    said = [
        f"{many(len(names), noun)}{why} ({harmless(listed(names))})"
        for names, noun, why in kinds
        if names
    ]
    if (zones := len({peer.zone for peer in mesh.peers})) > ZONE_LIMIT:
        said.append(f"all {zones} zones, since a scenario can have {ZONE_LIMIT}")
    if others := [each.name for each in mesh.regions[1:]]:
        said.append(
            f"the real size of {listed(others)}, the zones and callers there, and the services"
            " that are only there"
        )
    return said


def _choose(services: Sequence[Service]) -> tuple[list[Service], list[Service]]:
    """Return the services for the file, and the rest; those that fail most easily come first."""
    ranked = sorted(
        services,
        key=lambda each: (
            not _is_fragile(each),
            len(each.instances),
            each.hosts,
            len(each.owners),
            sum(each.instances.values()),
        ),
    )
    return ranked[:SERVICE_LIMIT], ranked[SERVICE_LIMIT:]


def _is_fragile(service: Service) -> bool:
    return len(service.instances) == 1 or len(service.owners) == 1


# The lookups of a service per second at each peer.
def _rate(services: int, zones: Sequence[int]) -> float:
    affordable = _LOOKUPS / max(1, services * sum(zones))
    return float(f"{min(1.0, max(affordable, _ZONE_LOOKUPS / min(zones))):.2g}")


def _heading(mesh: Mesh, names: Mapping[str, str]) -> Iterator[str]:
    where = f" in {number(len(names), 'zone')}" if names else ""
    yield f"# Your mesh: {number(len(mesh.peers), 'peer')}{where}, as {mesh.asked[0]} sees it."
    if mesh.has_groups:
        yield "# The zones are estimated: your mesh has none, so members near each other form one."
    yield "#"
    if mesh.regions:
        yield "# What happens if a service stops here, and the nearest region is lost?"
        yield "#   gossamer simulate region-loss --mesh mine.toml"
    elif len(names) > 1:
        yield "# What happens if a zone goes away?"
        change = shlex.quote(f"zone={next(iter(names.values()))}")
        yield f"#   gossamer simulate zone-loss --mesh mine.toml --set {change}"
    else:
        yield "# What happens if a tenth of the peers crash?"
        yield "#   gossamer simulate crash --mesh mine.toml"
    yield "# You can also add events to this file, and run it: see docs/reference/scenarios.md."
    yield ""
    if parts := left_out(mesh):
        yield "# Each run with this file says this in its verdict."
        yield f"left_out = {_text('; '.join(parts))}"
        yield ""


def _peers(mesh: Mesh, names: Mapping[str, str], region: str) -> Iterator[str]:
    yield f"peers = {len(mesh.peers) + sum(map(_size, mesh.regions[1:]))}"
    if mesh.profile != "lan":
        yield f"profile = {_text(mesh.profile)}"
    first = 0
    for zone, name in names.items():
        inside = [peer.name for peer in mesh.peers if peer.zone == zone]
        last = first + len(inside) - 1
        yield ""
        yield f"# p{first}{f' to p{last}' if inside[1:] else ''}: {_listed(inside)}"
        yield "[[zone]]"
        remark = "  # estimated" if zone and mesh.has_groups else _renamed(zone, name)
        yield f"name = {_text(name)}{remark}"
        yield f"share = {len(inside)}"
        if region:
            yield f"region = {_text(region)}"
        first = last + 1


def _size(region: Region) -> int:
    return max(_PEERS, region.owners + (region.bridges or _BRIDGES))


def _regions(mesh: Mesh, names: Mapping[str, str], zones: Mapping[str, str]) -> Iterator[str]:
    for region in mesh.regions:
        is_own = region is mesh.regions[0]
        bridges = min(region.bridges or _BRIDGES, BRIDGE_LIMIT)
        yield ""
        if is_own:
            yield "# Your region. That it exports all services, and is routed, is a guess."
        else:
            yield "# Your peers see only its bridges and what it exports: its size is a guess."
        yield "[[region]]"
        yield f"name = {_text(names[region.name])}{_renamed(region.name, names[region.name])}"
        if not (is_own and zones):
            yield f"share = {len(mesh.peers) if is_own else _size(region)}"
        count = min(bridges, len(mesh.peers)) if is_own else bridges
        yield f"bridges = {count}{'' if region.bridges else '  # a guess: none is reached now'}"
        yield f"routed = {json.dumps(region.routed)}"
    ways = {each.name: max(0.001, each.rtt * 500) for each in mesh.regions[1:] if each.rtt}
    if ways and mesh.regions[2:]:
        yield ""
        yield "# Links that your bridges have not measured: as slow as the slowest that they have."
        yield "[[link]]"
        yield f'latency = {{ kind = "constant", low_ms = {max(ways.values()):.3g} }}'
    for name, way in ways.items():
        yield ""
        yield "# Half of the round trip between the bridges; they do not measure loss."
        yield "[[link]]"
        yield f"regions = [{_text(names[mesh.regions[0].name])}, {_text(names[name])}]"
        yield f'latency = {{ kind = "constant", low_ms = {way:.3g} }}'


def _workload(kept: Sequence[Service], rest: Sequence[Service]) -> Iterator[str]:
    yield ""
    if rest:
        yield "# These services are left out. Their instances only add load; nobody calls them."
        names = ", ".join(harmless(each.name) for each in rest[:_COMMENTED])
        names += ", ..." if rest[_COMMENTED:] else ""
        yield from (f"#   {line}" for line in wrap(names, 96, break_on_hyphens=False))
    else:
        yield "# No other services than those below."
    yield "[workload]"
    if rest:
        yield f"services = {len(rest)}"
    yield f"instances = {sum(sum(each.instances.values()) for each in rest)}"
    yield "lookups = 0"
    if kept:
        yield ""
        yield "# Peers do not know the callers of a service. Here each peer looks it up. Name"
        yield "# others with peers = …, and another rate than once a second with lookups = …"


def _service(
    service: Service, name: str, mesh: Mesh, sizes: Mapping[str, int], names: Mapping[str, str]
) -> Iterator[str]:
    yield ""
    yield "[[service]]"
    yield f"name = {_text(name)}{_renamed(service.name, name)}"
    yield _instances(service, sizes, names)
    yield from _place(service, mesh, names)


# Instances would be spread, and then survive the crash of their one host.
def _place(service: Service, mesh: Mesh, names: Mapping[str, str]) -> Iterator[str]:
    if len(service.owners) == 1 and (len(service.instances) == 1 or not names):
        [owner] = service.owners
        near = [peer.name for peer in mesh.peers if not names or peer.zone in service.instances]
        if owner in near:
            yield f"place = {near.index(owner)}  # only at {harmless(owner)}"


def _service_of_regions(
    service: Service, name: str, mesh: Mesh, zones: Mapping[str, str], regions: Mapping[str, str]
) -> Iterator[str]:
    own = next(iter(regions.values()))
    counts = Counter[str]()
    for zone, count in service.instances.items():
        counts[zones.get(zone, own)] += count
    counts.update({regions[region]: count for region, count in service.elsewhere.items()})
    yield ""
    yield "[[service]]"
    yield f"name = {_text(name)}{_renamed(service.name, name)}"
    yield f"instances = {{ {', '.join(f'{_key(at)} = {n}' for at, n in counts.items())} }}"
    if service.elsewhere and not service.failover:
        yield "# It has no rule failover, so one instance stands for all in another region."
    if not (service.elsewhere and service.failover):
        yield from _place(service, mesh, zones)
    if service.failover == ("nearest",):
        yield 'failover = "nearest"'
    elif known := [_text(regions[each]) for each in service.failover if each in regions]:
        yield f"failover = [{', '.join(known)}]"


def _caller(name: str, names: Mapping[str, str], rate: float, region: str) -> Iterator[str]:
    yield ""
    yield "[[caller]]"
    yield f"service = {_text(name)}"
    if region:
        yield f"peers = {_text(region)}"
    elif 1 < len(names) <= _ZONES_LISTED:
        yield f"peers = [{', '.join(map(_text, names.values()))}]"
    if rate < 1:
        yield f"lookups = {rate}"


def _instances(service: Service, sizes: Mapping[str, int], names: Mapping[str, str]) -> str:
    found = service.instances
    if found == sizes and sum(sizes.values()) > 1 and len(service.owners) != 1:
        return "# An instance at each peer."
    if not names:
        return f"instances = {sum(found.values())}"
    counts = (f"{_key(names[zone])} = {found[zone]}" for zone in names if zone in found)
    return f"instances = {{ {', '.join(counts)} }}"


# The network


class _Latency(NamedTuple):
    """The median and the 99th percentile of the time one way, in milliseconds."""

    low: float
    high: float

    @classmethod
    def of(cls, round_trips: Iterable[float]) -> _Latency:
        ways = [seconds * 500 for seconds in round_trips]
        middle = max(median(ways), 0.001)
        least, most = (middle * factor for factor in _SPREAD)
        return cls(middle, min(max(*ways, least), most))

    def is_like(self, other: _Latency) -> bool:
        low, high = sorted((self.low, other.low))
        return high < low * _ALIKE or high - low < _ALIKE_MS

    def __str__(self) -> str:
        low, high = (f"{value:.3g}" for value in self)
        return f'{{ kind = "lognormal", low_ms = {low}, high_ms = {high} }}'


def _by_zones(round_trips: Iterable[RoundTrip]) -> dict[tuple[str, str], list[float]]:
    found: dict[tuple[str, str], list[float]] = {}
    for zone, other, seconds in round_trips:
        one, two = sorted((zone, other), key=natural)
        found.setdefault((one, two), []).append(seconds)
    return found


def _network(mesh: Mesh, names: Mapping[str, str]) -> Iterator[str]:
    """Yield the usual latency between two zones, and the paths with another one."""
    measured, estimated = _by_zones(mesh.round_trips), _by_zones(mesh.estimates)
    estimated = {pair: each for pair, each in estimated.items() if pair not in measured}
    measured |= estimated
    if not measured:
        return
    ways = {pair: _Latency.of(each) for pair, each in measured.items()}
    inside = [s for (one, two), each in measured.items() if one == two for s in each]
    between = sorted(way for (one, two), way in ways.items() if one != two)
    usual = _Latency.of(chain(*measured.values()))
    if names and between:
        usual = between[(len(between) - 1) // 2]
    shared = [zone for zone in names if sum(peer.zone == zone for peer in mesh.peers) > 1]
    yield ""
    yield f"# The time of a packet: half of the round trips that {_listed(mesh.asked)} measured."
    if estimated:
        yield "# For the other paths, it is estimated from the network coordinates."
    if len(names.keys() - {zone for zone, _, _ in mesh.round_trips}) > 1:
        yield "# To have all paths measured, ask a peer of each zone: from-mesh --http … --http …"
    if shared and not inside:
        yield "# The time inside a zone is a guess: no peer measured it."
    yield "[network]"
    yield f"latency = {usual}"
    paths = {(zone, zone): _Latency.of(inside or [_GUESS]) for zone in shared} | ways
    others = {pair: latency for pair, latency in paths.items() if not latency.is_like(usual)}
    if names and others:
        yield "path = ["
        for (one, two), latency in others.items():
            pair = f"{_text(names[one])}, {_text(names[two])}"
            remark = "  # estimated" if (one, two) in estimated else ""
            yield f"  {{ zones = [{pair}], latency = {latency} }},{remark}"
        yield "]"


# Names


def _named(names: Iterable[str], prefix: str, fits: Callable[[str], bool]) -> dict[str, str]:
    """Return a name for each that a scenario can have: the same one, if possible."""
    found = {name: name for name in names if fits(name)}
    for name in names:
        if name not in found:
            new = name.replace("/", ".")
            if not fits(new) or len(new.encode()) > _LONGEST_NAME:
                new = f"{prefix}{new}".encode()[:_LONGEST_NAME].decode("utf-8", "ignore").strip()
            new = new if name else _NO_ZONE
            # Hundreds of long names can have the same beginning.
            tries = chain((new, f"{new}-"), (f"{new}-{count}" for count in range(2, 10**6)))
            taken = set(found.values())
            found[name] = next(each for each in tries if each not in taken)
    return {name: found[name] for name in names}


def _renamed(name: str, written: str) -> str:
    if name == written:
        return ""
    return f"  # in your mesh: {harmless(name)}" if name else "  # peers without a zone"


def _listed(names: Sequence[str]) -> str:
    shown = [harmless(name) for name in names]
    if len(shown) <= _NAMES:
        return ", ".join(shown)
    return f"{', '.join(shown[: _NAMES - 1])}, …, {shown[-1]}"


def _text(value: str) -> str:
    # JSON's escapes are also TOML's, but JSON leaves the character DEL as it is.
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")


def _key(name: str) -> str:
    return name if _BARE_KEY.fullmatch(name) else _text(name)
