"""The ports at which a sidecar's Envoy listens, and those that its instance publishes."""

from __future__ import annotations

import os
import socket
from collections.abc import Collection, Mapping, Sequence
from typing import Any

import click

from gossamer.cli.common.failures import UserError
from gossamer.cli.envoy.parts import Address
from gossamer.cli.envoy.program_ports import NamedPort
from gossamer.cli.envoy.tcp import Upstream
from gossamer.cli.envoy.upstream_option import refuse_shared_ports
from gossamer.peers.model import (
    PROGRAM_PORTS,
    BadInput,
    check_ports,
    format_address,
    show_program_ports,
)


def find_port(host: str, port: int, flag: str) -> int:
    """Return the port, or a free one for 0; raises `UserError` if it is in use."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        is_dual = host == "::" and socket.has_dualstack_ipv6()
        with socket.create_server((host, port), family=family, dualstack_ipv6=is_dual) as found:
            free: int = found.getsockname()[1]
            return free
    except OSError as error:
        where, why = format_address((host, port)), os.strerror(error.errno or 0)
        raise UserError(
            f"Envoy cannot listen at {where} ({why}); choose another address with {flag}."
        ) from None


def check_further_ports(
    port: int | None,
    named: Mapping[str, int],
    fixed: Mapping[str, int],
    upstreams: Sequence[Upstream],
    others: Mapping[str, Address | None],
) -> None:
    """Refuse `--inbound-port` (`fixed`) and `--upstream` unless Envoy can listen there.

    `port` and `named` are the program's ports, and `others` the addresses of further flags.
    """
    for flag, given in (("--named-port", named), ("--inbound-port", fixed)):
        try:
            check_ports(given)
        except BadInput as error:
            raise click.UsageError(f"{flag}: {str(error).removeprefix('ports: ')}.") from None
    taken = [(flag, at) for flag, at in others.items() if at is not None]
    for name, number in fixed.items():
        if named.get(name, port) == port:
            raise click.UsageError(
                f"--inbound-port {name} needs --named-port {name}=N, with another port than --port."
            )
        if other := next((flag for flag, at in taken if at[1] == number), None):
            raise click.UsageError(
                f"--inbound-port {name} and {other} both need port {number}; choose another one."
            )
        taken.append((f"--inbound-port {name}", ("0.0.0.0", number)))
    # Envoy would take the port before the program, and send its own calls in a circle.
    own = {f"--named-port {name}": number for name, number in named.items()}
    own |= {} if port is None else {"--port": port}
    for flag, at in others.items():
        for of_program, number in own.items():
            if at == ("127.0.0.1", number):
                raise click.UsageError(
                    f"{flag} and {of_program} both need port {number}; choose another one."
                )
    taken += [(flag, ("127.0.0.1", number)) for flag, number in own.items()]
    refuse_shared_ports(upstreams, taken)
    for each in upstreams:
        find_port(*each.at, f"--upstream {each.service}=PORT")


def open_named_ports(
    inbound: Address,
    port: int,
    named: Mapping[str, int],
    fixed: Mapping[str, int],
    avoided: Collection[int],
) -> list[NamedPort]:
    """Choose where Envoy listens for each named port; a name of the main port needs no place."""
    host = inbound[0]
    taken = {inbound[1], port, *named.values(), *fixed.values(), *avoided}
    found = []
    for name, own in named.items():
        if own == port:
            continue
        flag = f"--inbound-port {name}=N"
        if fixed.get(name) in {port, *named.values()} and host in {"127.0.0.1", "0.0.0.0", "::"}:
            raise UserError(f"The program needs port {fixed[name]}; choose another with {flag}.")
        number = find_port(host, fixed.get(name, 0), flag)
        while name not in fixed and number in taken:
            number = find_port(host, 0, flag)
        taken.add(number)
        found.append(NamedPort(name, own, (host, number)))
    return found


def publish_ports(
    fields: Mapping[str, Any], inbound: Address, named: Sequence[NamedPort]
) -> dict[str, Any]:
    """Return the fields of the instance with Envoy's ports in place of the program's."""
    found = {**fields, "port": inbound[1]}
    if own := fields.get("ports"):
        found["ports"] = dict.fromkeys(own, inbound[1]) | {each.name: each.at[1] for each in named}
        shown = show_program_ports(fields["port"], own)
        found["metadata"] = {**fields.get("metadata", {}), PROGRAM_PORTS: shown}
    return found
