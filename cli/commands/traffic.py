"""`gossamer traffic` and `gossamer canary`: rules that the callers of a service follow."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import click

from gossamer.cli.common.click_classes import Command
from gossamer.cli.common.client import PeerAt, PeerClient
from gossamer.cli.common.completion import suggest_services
from gossamer.cli.common.failures import NegativeAnswer, UserError
from gossamer.cli.common.missing_service import mistyped_service
from gossamer.cli.common.options import (
    named_namespace,
    namespace_option,
    not_empty,
    peer_options,
    service_argument,
)
from gossamer.cli.common.output import Column, Row, moment, natural, note, print_json, say, show
from gossamer.peers.system.inputs import routes

if TYPE_CHECKING:
    from gossamer.peers.model import Canary

_NONE = "none"
_OTHERS = (
    "These do not follow traffic rules: DNS, HAProxy, clients of Eureka, Consul and Nacos, and"
    " peers of earlier versions."
)


@click.command(cls=Command, short_help="Show or set the traffic rules of services.")
@click.argument("service", required=False, callback=not_empty, shell_complete=suggest_services)
@click.argument(
    "none", required=False, type=click.Choice([_NONE], case_sensitive=False), metavar="[none]"
)
@click.option("--timeout", metavar="T", help="Time until a request fails, such as 2s; or 'none'.")
@click.option(
    "--retries", metavar="N", help="How often a request is sent to another instance; or 'none'."
)
@peer_options
@namespace_option
def traffic(
    service: str | None,
    none: str | None,
    timeout: str | None,
    retries: str | None,
    peer: PeerAt,
    as_json: bool,
) -> None:
    """Show the traffic rules of all services, or set those of SERVICE.

    \b
    gossamer traffic
    gossamer traffic orders --timeout 2s --retries 1
    gossamer traffic orders none

    Envoy, gRPC, gossamer.balance and the HTTP clients in Python follow them, at all peers.
    The last command undoes all rules of a service, also those of 'gossamer canary'.
    """
    given = {"timeout": timeout, "retries": retries}
    changes = {name: value for name, value in given.items() if value is not None}
    if none is not None and changes:
        raise click.UsageError("Give either 'none' or new rules, not both.")
    if service is None and changes:
        raise click.UsageError("Name the service whose rules you set.")
    if service is not None and (none is not None or changes):
        _write(peer, service, changes, as_json=as_json)
    else:
        _show(peer, service, as_json=as_json)


@click.command(cls=Command, short_help="Send a share of the requests to a new version.")
@service_argument
@click.argument("version", callback=not_empty)
@click.argument("share", required=False)
@peer_options
@namespace_option
def canary(service: str, version: str, share: str | None, peer: PeerAt, as_json: bool) -> None:
    """Send a share of the requests for SERVICE to its instances of a new VERSION.

    \b
    gossamer canary orders v2 5%
    gossamer canary orders none

    Instances have the version v2 by the tag v2, or by version=v2 in their metadata. All others get
    the rest of the requests. With 'none', all instances count alike again.
    """
    if (share is None) is not (version == _NONE):
        raise click.UsageError("Give a version with its share, as in 'v2 5%', or 'none'.")
    value = _NONE if share is None else f"{version} {share}"
    _write(peer, service, {"canary": value}, as_json=as_json)


def _key(name: str) -> str:
    return f"gossamer/traffic/{name}"


def _write(peer: PeerAt, service: str, changes: Mapping[str, str], *, as_json: bool) -> None:
    """Change some rules of a service, or undo all if none is given."""
    from gossamer.peers.model import BadInput, Traffic, full_name, means_rules

    client, name = PeerClient(peer), full_name(service, named_namespace(peer))
    rules, condition = Traffic(), dict[str, Any]()
    if changes:
        found = client.ask(routes.kv_details(_key(name))).get("items", [])
        before: Row = next(iter(found), {})
        condition = {"stamp": before.get("stamp"), "is_new": not found}
        value = str(before.get("value") or "").encode()
        if not means_rules(value):
            raise UserError(
                f"The key {before['key']} has a value that is no rule: delete it first."
            )
        try:
            rules = Traffic.read(value).change(changes)
        except BadInput as error:
            raise UserError(f"{error}.") from None
    written = client.ask(routes.kv_put(_key(name)), str(rules).encode(), **condition)
    if as_json:
        print_json(written)
        return
    say(f"{name}: {_describe(str(rules))}")
    if rules:
        note(_OTHERS)
    with suppress(UserError):  # the token may allow no lookups
        _note_missing(client, service, rules.canary)


def _note_missing(client: PeerClient, service: str, canary: Canary | None) -> None:
    """Say so if a rule has no effect yet, since a name may have a slip."""
    from gossamer.peers.model import Instance

    try:
        instances = client.ask(routes.lookup(service)).get("instances", [])
    except NegativeAnswer:
        instances = []
    if not instances:
        better = mistyped_service(service, client)
        note(f"{service} has no instance that is UP." if better is None else better.message)
    elif canary is not None and not any(map(canary.has, map(Instance.from_json, instances))):
        version = canary.version
        note(f"No instance is {version}, by its tags or 'version': the others get all requests.")


def _describe(value: str) -> str:
    """Return the value of a key on one line."""
    lines = [line for line in value.splitlines() if line.strip()]
    return ", ".join(lines) if lines != [_NONE] else "no traffic rules"


def _show(peer: PeerAt, service: str | None, *, as_json: bool) -> None:
    from gossamer.peers.model import (
        ALL_NAMESPACES,
        TRAFFIC_KEYS,
        full_name,
        means_rules,
        split_name,
    )

    found = PeerClient(peer).ask(routes.kv_items(_key("")))
    wanted = None if service is None else full_name(service, named_namespace(peer))
    rows = [
        {**each, "service": each["key"].removeprefix(TRAFFIC_KEYS)}
        for each in found.get("items", [])
        if means_rules(str(each.get("value")).encode())
    ]
    if wanted is not None:
        rows = [each for each in rows if each["service"] == wanted]
    elif peer.namespace != ALL_NAMESPACES:
        rows = [each for each in rows if split_name(each["service"])[0] == peer.namespace]
    if as_json:
        print_json({**found, "items": rows})
        return
    rows = [each for each in rows if str(each.get("value")).strip() != _NONE]
    if not rows and wanted is not None:
        raise NegativeAnswer(f"{wanted} has no traffic rules.")
    if not rows:
        note("No service has traffic rules.")
        return
    show(_RULES, sorted(rows, key=lambda each: natural(each["service"])))


_RULES = (
    Column("SERVICE", lambda row: str(row["service"])),
    Column("RULES", lambda row: _describe(str(row.get("value")))),
    Column("BY", lambda row: str(row.get("by"))),
    Column("WRITTEN", lambda row: moment(str(row["written_at"]))),
)
