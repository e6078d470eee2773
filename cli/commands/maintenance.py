"""`gossamer maintenance` and `gossamer instances`: all instances of a host, zone or member."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

import click

from gossamer.cli.common.click_classes import Command, CommandGroup
from gossamer.cli.common.client import PeerAt, PeerClient
from gossamer.cli.common.completion import suggest_every_member
from gossamer.cli.common.failures import NegativeAnswer, UserError
from gossamer.cli.common.options import SECONDS, Function, not_empty, peer_options
from gossamer.cli.common.output import Column, natural, note, number, print_json, say, show
from gossamer.peers.inputs import Json, routes

from .lookup import INSTANCE, note_doubt, text

# The peer reads every instance for these requests.
_TIMEOUT = 60.0
_PAGE = 500
_NAMED = 20


def _selector_options(function: Function) -> Function:
    for flag, metavar, description, complete in (
        ("--member", "NAME", "All instances registered at this member.", suggest_every_member),
        ("--zone", "ZONE", "All instances in this zone.", None),
        ("--host", "ADDRESS", "All instances with this IP address or host name.", None),
    ):
        function = click.option(
            flag,
            metavar=metavar,
            help=description,
            multiple=True,  # else click would silently keep only the last one
            callback=not_empty,
            shell_complete=complete,
        )(function)
    return function


def _one_selector(options: Mapping[str, tuple[str, ...]]) -> dict[str, str]:
    """Return the selector as a query parameter; empty if there is none."""
    given = [(kind, name) for kind, names in options.items() for name in names]
    if len(given) > 1:
        raise click.UsageError("Give only one --host, --zone or --member.")
    return dict(given)


def _label(selector: Mapping[str, str]) -> str:
    return " ".join(*selector.items())


@click.group(cls=CommandGroup, short_help="Drain a peer, host, zone or member, or put it back.")
def maintenance() -> None:
    """Take all instances of a host, zone or member out of service, or put them back.

    \b
    gossamer maintenance on --host 10.0.0.9 --reason "kernel update"
    gossamer maintenance off --host 10.0.0.9

    Call any peer; without a selector, it drains its own instances. Maintenance survives restarts,
    and 'gossamer info' shows it.
    """


@maintenance.command(short_help="Take instances out of service.")
@_selector_options
@click.option("--reason", metavar="R", help="Reason, shown in lookups.")
@click.option(
    "--expires", type=SECONDS, metavar="SECONDS", help="End the maintenance after this time."
)
@click.option("--force", is_flag=True, help="Drain even if a service is left with nothing UP.")
@peer_options
def on(
    reason: str | None,
    expires: float | None,
    force: bool,
    peer: PeerAt,
    as_json: bool,
    **options: tuple[str, ...],
) -> None:
    """Take the selected instances out of service, including those that register later."""
    client, selector = PeerClient(peer, timeout=_TIMEOUT), _one_selector(options)
    if selector:
        line = routes.BEGIN_DRAIN.with_query(**selector, force="true" if force else None)
        result = _ask_drains(client, line, {"reason": reason, "expires": expires})
    elif expires is not None:
        raise click.UsageError("--expires needs --host, --zone or --member.")
    else:
        result = client.ask(routes.BEGIN_MAINTENANCE, {"reason": reason})
    if as_json:
        print_json(result)
    elif selector:
        _show_drained(_label(selector), result)
    else:
        say(f"The peer at {peer.server.written} is out of service, with all its instances.")
        _note_neighbors(client)
    if selector and not as_json:
        note_doubt(client.ask(routes.INFO))


def _ask_drains(client: PeerClient, line: routes.RequestLine, body: Json | None = None) -> Json:
    try:
        return client.ask(line, body)
    except NegativeAnswer as error:
        if error.document.get("field"):
            raise
        raise UserError("This peer is too old for drains; call an upgraded one.") from None


def _show_drained(label: str, result: Json) -> None:
    say(f"Drained {label}: {number(result['instances'], 'instance')} out of service.")
    for service in sorted(result["services"], key=natural):
        warning = ", nothing is left UP" if service in result["emptied"] else ""
        say(f"  {service}: {result['services'][service]}{warning}")
    if not result["instances"]:
        note("No instance matches now; compare the name with 'gossamer instances'.")
    if outdated := result["outdated_members"]:
        note(f"Too old to obey the drain, so their callers ignore it: {_some(outdated)}.")


def _note_neighbors(client: PeerClient) -> None:
    """Warn if other members on the peer's host have instances, which stay in service."""
    with suppress(click.ClickException):
        info = client.ask(routes.INFO)
        host = info["address"].rpartition(":")[0]
        neighbors = [
            member["name"]
            for member in client.ask(routes.MEMBERS)["members"]
            if member["address"].startswith(f"{host}:") and member["instances"]
            if member["name"] != info["name"] and not member.get("maintenance")
        ]
        if neighbors:
            note(
                f"This does not cover other members on its host ({_some(neighbors)}); for all,"
                f" use --host {host.strip('[]')}."
            )


def _some(names: list[str]) -> str:
    more = f" and {len(names) - _NAMED} more" if len(names) > _NAMED else ""
    return ", ".join(names[:_NAMED]) + more


@maintenance.command(short_help="Put instances back into service.")
@_selector_options
@peer_options
def off(peer: PeerAt, as_json: bool, **options: tuple[str, ...]) -> None:
    """End the maintenance with the same selector; other drains and overrides stay."""
    client, selector = PeerClient(peer), _one_selector(options)
    if selector:
        result = _ask_drains(client, routes.END_DRAIN.with_query(**selector))
        message = f"Ended the drain of {_label(selector)}."
    else:
        result = client.ask(routes.END_MAINTENANCE)
        message = f"The peer at {peer.server.written} is in service."
    if as_json:
        print_json(result)
        return
    say(message)
    if drains := client.ask(routes.INFO).get("drains"):
        labels = [f"{drain['kind']} {drain['name']}" for drain in drains]
        note(f"Still drained: {_some(labels)}.")


@click.command(cls=Command, short_help="List the instances of a host, zone or member.")
@_selector_options
@peer_options
def instances(peer: PeerAt, as_json: bool, **options: tuple[str, ...]) -> None:
    """List instances of any status, in all readable namespaces.

    \b
    gossamer instances --host 10.0.0.9

    Use a selector to preview 'gossamer maintenance on'.
    """
    from gossamer.peers.model import BadInput, Instance, Selector, selectors_of

    try:
        selectors = {Selector.read(*pair) for pair in _one_selector(options).items()}
    except BadInput as error:
        raise UserError(str(error)) from None
    filters = {selector.kind: selector.name for selector in selectors}
    if "host" in filters:
        filters = {"q": f"address:{filters['host']}"}
    result = _search(PeerClient(peer, timeout=_TIMEOUT), filters)
    # A search also matches parts of names.
    result["instances"] = [
        row for row in result["instances"] if selectors <= {*selectors_of(Instance.from_json(row))}
    ]
    if as_json:
        print_json(result)
        return
    if result["instances"]:
        show((Column("SERVICE", text("service")), *INSTANCE), result["instances"])
    else:
        note("No instance matches.")
    note_doubt(result)


def _search(client: PeerClient, filters: Mapping[str, str]) -> Json:
    """Return all pages of a search."""
    line = routes.INSTANCES.with_query(namespace="*", sort="service", limit=_PAGE, **filters)
    rows: dict[tuple[str, str], Json] = {}
    offset = 0
    while True:
        page = client.ask(line.with_query(offset=offset))
        rows |= {(row["service"], row["id"]): row for row in page["instances"]}
        offset += len(page["instances"])
        if offset >= page["found"] or not page["instances"]:
            doubt = {"degraded": page["degraded"], "reasons": page["reasons"]}
            return {"instances": list(rows.values()), **doubt}
