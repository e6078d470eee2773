"""`gossamer simulate from-mesh`: asks running peers for their mesh, and prints it as a scenario."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

import click

from gossamer.cli.commands.lookup import note_doubt
from gossamer.cli.common.click_classes import Command
from gossamer.cli.common.client import PeerAt, PeerClient
from gossamer.cli.common.failures import NegativeAnswer, NoPeer, UserError
from gossamer.cli.common.options import several_peers
from gossamer.cli.common.output import natural, note
from gossamer.peers.system.inputs import Json, routes

from ._scenario_writer import Mesh, Peer, RoundTrip, Service, left_out, mesh_file


@click.command("from-mesh", cls=Command, short_help="Print your running mesh as a scenario.")
@several_peers(
    "Each peer knows only its own round trips: give a peer of each zone to have those between all"
    " zones."
)
def from_mesh(peers: Sequence[PeerAt]) -> None:
    """Print the members, zones, services and round trips of a running mesh as a scenario.

    \b
    gossamer simulate from-mesh > mine.toml
    gossamer simulate zone-loss --mesh mine.toml

    The file has comments, and is yours to change. Peers do not know which programs call a service,
    so the file has callers in every zone.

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
    services, down = _services(client, zones)
    return Mesh(
        profile=info["profile"],
        peers=[Peer(name, zones[name]) for name in sorted(zones, key=natural)],
        dead=sorted((m["name"] for m in listed["members"] if m["status"] == "dead"), key=natural),
        services=services,
        down=down,
        asked=[theirs["name"] for _, theirs, _ in answers],
        round_trips=[
            RoundTrip(theirs["zone"] or "", zones[member["name"]], member["rtt"])
            for _, theirs, found in answers
            for member in found["members"]
            if member["name"] in zones and member["rtt"] is not None
        ],
    )


def _runs(member: Json) -> bool:
    return member["status"] in ("alive", "suspect")


def _services(client: PeerClient, zones: dict[str, str]) -> tuple[list[Service], list[str]]:
    """Return the services of all namespaces, and the names of those without a usable instance."""
    try:
        listed = client.ask(routes.services("*"))
    except UserError:  # a peer that has no namespaces yet
        listed = client.ask(routes.services())
    found, down = [], []
    for name in sorted((each["name"] for each in listed["services"]), key=natural):
        namespace, _, short = name.rpartition("/")
        line = routes.lookup(short, namespace=namespace or None)
        try:
            instances = [one for one in client.ask(line)["instances"] if one["owner"] in zones]
        except NegativeAnswer:
            instances = []
        if not instances:
            down.append(name)
            continue
        places = Counter(
            one["zone"] if one["zone"] in zones.values() else zones[one["owner"]]
            for one in instances
        )
        owners = frozenset(one["owner"] for one in instances)
        found.append(Service(name, places, owners, len({one["address"] for one in instances})))
    return found, down
