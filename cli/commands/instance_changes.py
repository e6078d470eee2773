"""The commands that change an instance, from `register` to `deregister`."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

from gossamer.cli.common.click_classes import Command
from gossamer.cli.common.client import PeerAt, PeerClient
from gossamer.cli.common.completion import (
    suggest_every_member,
    suggest_files,
    suggest_instances,
    suggest_services,
)
from gossamer.cli.common.failures import UserError
from gossamer.cli.common.missing_service import explaining
from gossamer.cli.common.options import (
    SECONDS,
    checks,
    instance_argument,
    namespace_option,
    not_empty,
    pairs,
    peer_options,
    ports_by_name,
    securing_options,
    service_argument,
)
from gossamer.cli.common.output import note, print_json, say
from gossamer.cli.common.regions import ALL, FAILOVER, find_regions, region_option
from gossamer.peers.inputs import Json, routes

if TYPE_CHECKING:
    from collections.abc import Mapping

    from gossamer.cli.common.client import PeerAt


stamp_option = click.option(
    "--stamp",
    metavar="STAMP",
    help="Change the instance only if it still has this stamp, from 'lookup --json'.",
)

STATUSES = ("UP", "OUT_OF_SERVICE", "DOWN", "STARTING")


def _read_port(ctx: click.Context, param: click.Parameter, text: str | None) -> int | str | None:
    return text if text in (None, "none") else click.INT(text, param, ctx)


@click.command(cls=Command, short_help="Register an instance of a service.")
@click.argument("service", required=False, callback=not_empty, shell_complete=suggest_services)
@click.option(
    "--port",
    metavar="N",
    callback=_read_port,
    help="Port on which the instance listens, or 'none' if nobody calls it.",
)
@click.option(
    "--file",
    metavar="FILE",
    shell_complete=suggest_files,
    help="Register all services of this TOML file instead, each a [[service]] table.",
)
@click.option(
    "--named-port",
    "ports",
    multiple=True,
    metavar="NAME=N",
    callback=ports_by_name,
    help="A further port with a name, such as grpc=9090; repeatable.",
)
@click.option(
    "--scheme", metavar="S", callback=not_empty, help="Scheme of its URLs.  [default: http]"
)
@click.option("--address", metavar="A", help="Its IP address or host name.  [default: the peer's]")
@click.option(
    "--region-address",
    metavar="HOST:PORT",
    callback=not_empty,
    help="Where other regions call it (docs/guides/run/regions.md).",
)
@click.option(
    "--id",
    metavar="ID",
    callback=not_empty,
    help="Its id.  If the id exists, you replace that registration.  [default: a new id]",
)
@click.option("--tag", "tags", multiple=True, metavar="T", help="Add a tag; repeatable.")
@click.option(
    "--meta",
    "metadata",
    multiple=True,
    metavar="K=V",
    callback=pairs,
    help="Add a pair of metadata; repeatable.",
)
@click.option(
    "--weight",
    type=int,
    metavar="N",
    help="Its share of the load, relative to the other instances.  [default: 1]",
)
@click.option("--zone", metavar="Z", help="Its zone.  [default: the peer's]")
@click.option(
    "--ttl",
    type=SECONDS,
    metavar="SECONDS",
    help="Remove the instance if this time passes without a heartbeat.  [default: never]",
)
@click.option(
    "--permanent",
    is_flag=True,
    help="Keep it until it is deregistered, also when this peer is gone: for a database or an"
    " outside API.",
)
@click.option(
    "--check",
    "checks",
    multiple=True,
    metavar="CHECK",
    callback=checks,
    help="Add a health check, such as http=/health, tcp, grpc or ttl=30s; repeatable"
    " (docs/guides/run/health.md).",
)
@securing_options
@stamp_option
@peer_options
@namespace_option
def register(
    service: str | None,
    port: int | str | None,
    file: str | None,
    ports: dict[str, int],
    scheme: str | None,
    address: str | None,
    region_address: str | None,
    id: str | None,
    tags: tuple[str, ...],
    metadata: dict[str, str],
    weight: int | None,
    zone: str | None,
    ttl: float | None,
    permanent: bool,
    checks: list[dict[str, Any]],
    securing: dict[str, object],
    stamp: str | None,
    peer: PeerAt,
    as_json: bool,
) -> None:
    """Register an instance of SERVICE, and print its id.

    \b
    gossamer register orders --port 8080
    gossamer register orders --port 8080 --id orders-1 --tag v2 --ttl 30
    gossamer register orders --port 8080 --check "http=/health interval=10s"
    gossamer register db --port 5432 --address db.internal --check tcp --permanent
    gossamer register --file services.toml
    """
    if file is not None:
        register_file(file, securing, peer, as_json=as_json, permanent=permanent)
        return
    if service is None or port is None:
        raise click.UsageError("Give SERVICE and --port N, or --file FILE.")
    if id is None and stamp is not None:
        raise click.UsageError("--stamp needs --id, the instance that has the stamp.")
    body = _given(
        port=port,
        ports=ports,
        scheme=scheme,
        address=address,
        region_address=region_address,
        tags=tags,
        metadata=metadata,
        weight=weight,
        zone=zone,
        ttl=ttl,
        permanent=permanent or None,
        checks=checks,
    )
    found = _register(PeerClient(peer), service, id, body, securing, stamp)
    if as_json:
        print_json(found)
    else:
        click.echo(str(found.get("id")))
    from gossamer.peers.model import has_dns_name

    if not has_dns_name(service):
        note("DNS cannot serve this name: it allows at most 63 bytes between two dots.")


@click.command(cls=Command, short_help="Renew the lease of an instance.")
@service_argument
@instance_argument
@peer_options
@namespace_option
def heartbeat(service: str, id: str, peer: PeerAt, as_json: bool) -> None:
    """Renew the lease of an instance that was registered with --ttl.

    You can send the heartbeat to any peer.
    """
    with explaining(service, PeerClient(peer)) as client:
        answer = client.ask(routes.heartbeat(service, id))
    _done(answer, as_json, service, id, "is renewed")


@click.command(cls=Command, short_help="Remove an instance.")
@service_argument
@instance_argument
@click.option(
    "--owner",
    metavar="NAME",
    shell_complete=suggest_every_member,
    help="Remove only the instance of this peer, if two peers have one with this id.",
)
@click.option(
    "--drain",
    type=SECONDS,
    metavar="SECONDS",
    help="Take it out of service first, and remove it when all peers have noticed, or after this"
    " time.",
)
@stamp_option
@peer_options
@namespace_option
def deregister(
    service: str,
    id: str,
    owner: str | None,
    drain: float | None,
    stamp: str | None,
    peer: PeerAt,
    as_json: bool,
) -> None:
    """Remove instance ID of SERVICE from the registry.

    \b
    gossamer deregister orders orders-1 --drain 10

    You can call any peer. If two peers have an instance with this id, and you call one of them, it
    removes its own.
    """
    with explaining(service, PeerClient(peer)) as client:
        answer = client.ask(routes.deregister(service, id, owner=owner, drain=drain), stamp=stamp)
    at = f" at {answer.get('owner')}" if owner is not None else ""
    what = "is deregistered" if drain is None else "is out of service, and will be removed"
    _done(answer, as_json, service, id, f"{what}{at}")


def _suggest_statuses(_ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    return [status for status in STATUSES if status.startswith(incomplete.upper())]


@click.command(cls=Command, short_help="Report the status of an instance, as its service does.")
@service_argument
@instance_argument
@click.argument("status", metavar="|".join(STATUSES), shell_complete=_suggest_statuses)
@click.option(
    "--check",
    metavar="NAME",
    callback=not_empty,
    help="Report the result of this ttl check instead: passing, warning or critical.",
)
@click.option("--output", metavar="TEXT", help="Explain the status; lookups show the text.")
@peer_options
@namespace_option
def report(
    service: str,
    id: str,
    status: str,
    check: str | None,
    output: str | None,
    peer: PeerAt,
    as_json: bool,
) -> None:
    """Report the status of instance ID of SERVICE, as the service itself sees it.

    \b
    gossamer report orders orders-1 DOWN --output "the database does not answer"
    gossamer report orders orders-1 UP
    gossamer report orders orders-1 passing --check heartbeat

    If an operator has set a status with 'gossamer status', lookups show that one.
    """
    body = _given(status=status.upper() if check is None else status.lower(), output=output)
    if check is not None:
        with explaining(service, PeerClient(peer)) as client:
            answer = client.ask(routes.report_check(service, id, check), body)
        _done(answer, as_json, service, id, f"is {status.lower()} by its check {check}")
        return
    with explaining(service, PeerClient(peer)) as client:
        answer = client.ask(routes.report(service, id), body)
    _done(answer, as_json, service, id, f"reports {status.upper()}")


@click.command(cls=Command, short_help="Override the status of an instance.")
@click.argument("service", required=False, callback=not_empty, shell_complete=suggest_services)
@click.argument("id", required=False, shell_complete=suggest_instances)
@click.argument(
    "status", required=False, metavar=f"[{'|'.join(STATUSES)}]", shell_complete=_suggest_statuses
)
@click.option(
    "--clear", is_flag=True, help="Remove the override, and show the status of the service again."
)
@click.option("--reason", metavar="R", help="Say why; lookups show the text.")
@click.option(
    "--expires",
    type=SECONDS,
    metavar="SECONDS",
    help="Remove the override after this time.",
)
@peer_options
@namespace_option
def status(
    service: str | None,
    id: str | None,
    status: str | None,
    clear: bool,
    reason: str | None,
    expires: float | None,
    peer: PeerAt,
    as_json: bool,
) -> None:
    """Set a status for instance ID of SERVICE, which hides its own one.

    \b
    gossamer status orders orders-1 OUT_OF_SERVICE --expires 1h
    gossamer status orders orders-1 --clear

    Without arguments, the command shows the state of the peer, as 'gossamer info' does.
    """
    if service is None and not clear:
        from .info import show_info

        show_info(PeerClient(peer), as_json=as_json)
        return
    if service and id and id.upper() in STATUSES and status is None and not clear:
        raise click.UsageError(f"Name the service first: gossamer status SERVICE {service} {id}.")
    if not service or not id:
        raise click.UsageError(
            "Give a service and the id of an instance; 'gossamer lookup SERVICE --all' lists them."
        )
    if clear == (status is not None):
        raise click.UsageError(
            f"Give either a status ({', '.join(STATUSES)}) or --clear, not both."
        )
    if clear and (reason is not None or expires is not None):
        raise click.UsageError("--clear takes neither --reason nor --expires; leave them out.")
    status = status and status.upper()
    if clear:
        with explaining(service, PeerClient(peer)) as client:
            answer = client.ask(routes.clear_status(service, id))
        _done(answer, as_json, service, id, "has its own status again")
        return
    body = _given(status=status, reason=reason, expires=expires)
    with explaining(service, PeerClient(peer)) as client:
        answer = client.ask(routes.set_status(service, id), body)
    _done(answer, as_json, service, id, f"is {status}")


@click.command(cls=Command, short_help="Take an instance out of service; running calls finish.")
@service_argument
@instance_argument
@click.option("--reason", metavar="R", help="Say why; lookups show the text.")
@peer_options
@namespace_option
def drain(service: str, id: str, reason: str | None, peer: PeerAt, as_json: bool) -> None:
    """Take instance ID of SERVICE out of service: it gets no new calls, and finishes the others.

    \b
    gossamer drain orders orders-1 --reason "disk swap"
    gossamer status orders orders-1 --clear              # back into service

    To remove the instance afterwards, use 'gossamer deregister --drain'. To drain all instances of
    a peer, use 'gossamer maintenance on'.
    """
    body = _given(status="OUT_OF_SERVICE", reason=reason)
    with explaining(service, PeerClient(peer)) as client:
        answer = client.ask(routes.set_status(service, id), body)
    _done(answer, as_json, service, id, "is OUT_OF_SERVICE")


@click.command("accept-loss", cls=Command, short_help="Remove the instances of lost peers.")
@click.argument("service", required=False, callback=not_empty, shell_complete=suggest_services)
@region_option("Give up this lost region, with its instances and keys.")
@peer_options
@namespace_option
def accept_loss(service: str | None, region: str | None, peer: PeerAt, as_json: bool) -> None:
    """Confirm that lost peers will not return, and remove their instances.

    When many peers disappear together, lookups still show their instances, marked as unverified:
    the network may have failed, and not the peers. This command ends that for SERVICE, or for all
    services. Without SERVICE, answers are also not degraded any more because of these peers.

    With --region, all peers of this mesh drop a lost region, until its bridges answer again.
    """
    client, line = PeerClient(peer), routes.accept_loss(service or None)
    if region is not None:
        if service or region in {ALL, FAILOVER}:
            raise click.UsageError("--region gives up one whole region; give only its name.")
        find_regions(client, region)
        line = routes.accept_loss_of_region(region)
    answer = client.ask(line)
    if as_json:
        print_json(answer)
        return
    say(f"Accepted; instances removed from the answers: {answer.get('dropped')}.")


def _given(**fields: Any) -> Json:
    """Return the fields that the user has given, for the body of a request."""
    return {name: value for name, value in fields.items() if value not in (None, (), [], {})}


def _register(
    client: PeerClient,
    service: str,
    id: str | None,
    body: Json,
    securing: Mapping[str, object],
    stamp: str | None = None,
) -> Json:
    line = routes.register(service, id, securing)
    return client.ask(line, body, stamp=None if id is None else stamp)


def _done(answer: Json, as_json: bool, service: str, id: str, what: str) -> None:
    if as_json:
        print_json(answer or {"service": service, "id": id})
        return
    say(f"{service} {id} {what}.")
    if answer.get("verified") is False and not answer.get("permanent"):
        note(f"Its peer {answer.get('owner')} does not answer; the change applies when it is back.")


# Fields that a service file may set, and the options that exclude a file.
_FIELDS = (
    "port", "address", "tags", "metadata", "weight", "zone", "ports", "scheme", "checks",
    "namespace", "region_address",
)  # fmt: skip
_OF_INSTANCES = ("service", "id", "ttl", "stamp", *_FIELDS)


def register_file(
    file: str, securing: Mapping[str, object], peer: PeerAt, *, as_json: bool, permanent: bool
) -> None:
    """Register the services of a file, and print their ids; with a mistake in it, register none."""
    from gossamer.peers import ConfigError
    from gossamer.peers.runtime.sources.files import read_services

    context = click.get_current_context()
    for parameter in context.command.params:
        name = str(parameter.name)
        if (
            name in _OF_INSTANCES
            and context.get_parameter_source(name) is ParameterSource.COMMANDLINE
        ):
            raise click.UsageError(f"--file defines the services completely: leave out {name}.")
    try:
        services = read_services(Path(file))
    except ConfigError as error:
        raise UserError(str(error)) from error
    client = PeerClient(peer)
    found = []
    for each in services:
        fields = asdict(each)
        names = (*_FIELDS, "status", "foreign")  # the files of Consul may have these too
        body = _given(**{name: fields[name] for name in names}, permanent=permanent or None)
        # The namespace in the file wins over the command's own.
        within = client.within(each.namespace or client.namespace)
        found.append(_register(within, each.service, each.id, body, securing))
    if as_json:
        print_json({"instances": found})
    else:
        for instance in found:
            click.echo(str(instance.get("id")))
