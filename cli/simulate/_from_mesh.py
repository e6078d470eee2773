"""`gossamer simulate from-mesh`: asks running peers for their mesh, and prints it as a scenario."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial

import click

from gossamer.cli.commands.lookup import note_doubt
from gossamer.cli.common.click_classes import Command
from gossamer.cli.common.client import PeerAt, PeerClient
from gossamer.cli.common.failures import NegativeAnswer, NoPeer, UserError
from gossamer.cli.common.options import several_peers
from gossamer.cli.common.output import natural, note
from gossamer.peers.inputs import Json, routes
from gossamer.simulations.scenario import REGION_LIMIT, ZONE_LIMIT

from ._scenario_writer import Mesh, Peer, Region, RoundTrip, Service, left_out, mesh_file

# Without zones, a group of members ends where the round trips from its first one become this many
# times as long, and longer than these seconds.
_GAP, _GROUP_LEAST = 2.0, 0.005
# The members of a zone from which round trips are estimated.
_ORIGINS = 3

_Estimates = Callable[[str], Mapping[str, float]]


@click.command("from-mesh", cls=Command, short_help="Print your running mesh as a scenario.")
@several_peers(
    "Each peer measures only its own round trips, and estimates the others: give a peer of each"
    " zone to have all measured."
)
def from_mesh(peers: Sequence[PeerAt]) -> None:
    """Print the members, zones, services and round trips of a running mesh as a scenario.

    \b
    gossamer simulate from-mesh > mine.toml
    gossamer simulate zone-loss --mesh mine.toml

    The file has comments, and is yours to change. Peers do not know which programs call a service,
    so the file has callers in every zone.

    In a mesh without zones, members that are near each other become the zones of the file.

    With regions, ask peers of one region. The file has the others as these see them: their bridges,
    their round trips, and their instances of your services.

    A scenario has room for 1,000 services. Those that live in one zone or on one host are kept
    first. Whatever is left out is said on stderr, and by each run with the file.
    """
    mesh = _ask(peers)
    click.echo(mesh_file(mesh), nl=False)
    for part in left_out(mesh):
        note(f"Left out: {part}.")


def _ask(peers: Sequence[PeerAt]) -> Mesh:
    """Ask each peer for its members and round trips, and the first that answers for services."""
    answers = []
    failure: NoPeer | None = None
    for each in peers:
        client = PeerClient(each)
        try:
            answers.append((client, client.ask(routes.INFO), client.ask(routes.MEMBERS)))
        except NoPeer as error:
            failure = error
            if len(peers) > 1:
                note(error.format_message())
    if not answers:
        assert failure is not None
        raise failure
    client, info, listed = answers[0]
    note_doubt(listed)
    for other, theirs, _ in answers[1:]:
        if (theirs["cluster"], theirs["mesh"]) != (info["cluster"], info["mesh"]):
            raise UserError(
                f"The peers at {client.authority} and {other.authority} are in different meshes;"
                " write a scenario for each."
            )
    running = {each["name"]: each for each in listed["members"] if _runs(each)}
    zones = {name: each["zone"] or "" for name, each in running.items()}
    estimates = cache(partial(_estimates, client))
    groups = {} if any(zones.values()) else _groups(sorted(zones, key=natural), info, estimates)
    zones |= groups
    regions = _regions(client)
    abroad = _Abroad(client, regions)
    services, down = _services(client, zones, abroad)
    return Mesh(
        profile=info["profile"],
        peers=[Peer(name, zones[name]) for name in sorted(zones, key=natural)],
        dead=sorted((m["name"] for m in listed["members"] if m["status"] == "dead"), key=natural),
        services=services,
        down=down,
        regions=[abroad.describe(each) for each in regions],
        asked=[theirs["name"] for _, theirs, _ in answers],
        round_trips=[
            RoundTrip(zones.get(theirs["name"], ""), zones[member["name"]], member["rtt"])
            for _, theirs, found in answers
            for member in found["members"]
            if member["name"] in zones and member["rtt"] is not None
        ],
        estimates=[*_between(zones, estimates(info["name"]), estimates)],
        has_groups=bool(groups),
    )


def _estimates(client: PeerClient, origin: str) -> dict[str, float]:
    """Return the round trips from a member to those others that have an estimate."""
    try:
        found = client.ask(routes.distances(origin))["members"]
    except NegativeAnswer:  # a peer before 0.11.0, or the member is gone
        return {}
    return {x["name"]: x["rtt"] for x in found if x["rtt"] is not None and x["name"] != origin}


def _groups(names: Sequence[str], asked: Json, estimates: _Estimates) -> dict[str, str]:
    """Return a zone for each member that has an estimate; none if the members form no groups."""
    own = asked["name"]
    # A member before 0.11.0 has a round trip only to the asked peer: so that one gathers its
    # group first, and such a member begins none.
    known = [own, *(each for each in names if each in estimates(own))]
    groups: dict[str, str] = {}
    count = 0
    for first in known:
        if first in groups or (row := estimates(first)).keys() <= {own}:
            continue
        if (count := count + 1) > ZONE_LIMIT:
            return {}
        zone = groups[first] = f"near-{first}"
        last = 0.0
        for rtt, name in sorted((row[x], x) for x in known if x in row and x not in groups):
            if rtt > max(_GAP * last, _GROUP_LEAST):
                break
            groups[name], last = zone, rtt
    return groups if 1 < count < len(groups) else {}


def _between(
    zones: Mapping[str, str], known: Mapping[str, float], estimates: _Estimates
) -> Iterator[RoundTrip]:
    """Yield estimates from a few of the `known` members of each zone to all members."""
    if not 1 < len(set(zones.values())) <= ZONE_LIMIT:
        return
    origins = Counter[str]()
    for origin, zone in zones.items():
        if origin in known and origins[zone] < _ORIGINS and (row := estimates(origin)):
            origins[zone] += 1
            yield from (RoundTrip(zone, zones[x], rtt) for x, rtt in row.items() if x in zones)


def _runs(member: Json) -> bool:
    return member["status"] in ("alive", "suspect")


def _regions(client: PeerClient) -> list[Json]:
    """Return the own region and then the others, the nearest first; none if there is no other."""
    try:
        found: list[Json] = client.ask(routes.REGIONS)["regions"]
    except (UserError, NegativeAnswer):  # a peer before 0.10.0
        return []
    if len(found) < 2 or not found[0]["own"]:
        return []
    found[1:] = sorted(found[1:], key=lambda each: (not each["rtt"], each["rtt"] or 0))
    if found[REGION_LIMIT:]:
        note(f"Left out: all but the nearest {REGION_LIMIT} of {len(found)} regions.")
    return found[:REGION_LIMIT]


class _Abroad:
    """The rules `failover`, and what the instances of their services show of other regions."""

    def __init__(self, client: PeerClient, regions: Sequence[Json]) -> None:
        self._client = client
        self._found: dict[str, list[Json]] = {each["name"]: [] for each in regions[1:]}
        self.rules = self._read_rules() if regions else {}

    def rule(self, name: str) -> tuple[str, ...]:
        """Return a service's own failover rule, or else the default."""
        from gossamer.peers.model import default_for

        return self.rules.get(name, self.rules.get(default_for(name), ()))

    def instances(self, name: str) -> Mapping[str, int]:
        """Return the number of instances in each other region.

        Without a rule one stands for all, which is enough to try whether a rule would help.
        """
        if not self._found:
            return {}
        found = [
            each
            for each in _instances(self._client, name, "*")
            if each.get("region") in self._found
        ]
        if not self.rule(name):
            found = [*{x["region"]: x for x in sorted(found, key=_is_routed)}.values()]
        for each in found:
            self._found[each["region"]].append(each)
        return Counter(each["region"] for each in found)

    def describe(self, region: Json) -> Region:
        """Return a region of `/v1/regions`; call this after `instances`."""
        found = self._found.get(region["name"], [])
        routed = not found or any(map(_is_routed, found))
        owners = len({each["owner"] for each in found})
        return Region(region["name"], len(region["bridges"]), region["rtt"], owners, routed)

    def _read_rules(self) -> dict[str, tuple[str, ...]]:
        from gossamer.peers.model import FAILOVER_KEYS, BadInput, Traffic

        rules = {}
        try:
            items = self._client.ask(routes.kv_items(FAILOVER_KEYS)).get("items", [])
        except NegativeAnswer:
            items = []
        except UserError as error:
            note(f"The file has no rules for fail-over: {error.format_message()}")
            items = []
        for item in items:
            with suppress(BadInput):
                value = str(item.get("value") or "").encode()
                rule = Traffic.read(value, key=item["key"]).failover or ()
                rules[item["key"].removeprefix(FAILOVER_KEYS)] = rule
        return rules


def _is_routed(instance: Json) -> bool:
    return bool(instance.get("routed", True))


def _instances(client: PeerClient, name: str, region: str | None = None) -> list[Json]:
    namespace, _, short = name.rpartition("/")
    line = routes.lookup(short, namespace=namespace or None).with_query(region=region)
    try:
        return list(client.ask(line)["instances"])
    except NegativeAnswer:
        return []


def _services(
    client: PeerClient, zones: dict[str, str], abroad: _Abroad
) -> tuple[list[Service], list[str]]:
    """Return the services of all namespaces, and the names of those without a usable instance."""
    try:
        listed = client.ask(routes.services("*"))
    except UserError:  # a peer that has no namespaces yet
        listed = client.ask(routes.services())
    found, down = [], []
    for name in sorted(
        {*(each["name"] for each in listed["services"]), *abroad.rules}, key=natural
    ):
        instances = [one for one in _instances(client, name) if one["owner"] in zones]
        elsewhere = abroad.instances(name)
        if not (instances or (elsewhere and abroad.rule(name))):
            down.append(name)
            continue
        places = Counter(
            one["zone"] if one["zone"] in zones.values() else zones[one["owner"]]
            for one in instances
        )
        owners = frozenset(one["owner"] for one in instances)
        addresses = len({one["address"] for one in instances})
        found.append(Service(name, places, owners, addresses, abroad.rule(name), elsewhere))
    return found, down
