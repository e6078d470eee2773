"""The option `--region`, and what commands say about a region that the peer does not know."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

import click

from gossamer.peers.inputs import Json, nearest, routes
from gossamer.peers.inputs.older_peers import says_given_up

from .client import PeerClient
from .completion import suggest_regions
from .failures import NegativeAnswer, UserError
from .options import not_empty
from .suggestions import suggest

Function = TypeVar("Function", bound=Callable[..., object])

# As in the model, whose import would take longer than the rest of a command.
ALL, FAILOVER = "*", "@failover"


def region_option(help: str) -> Callable[[Function], Function]:
    """Return a decorator that adds --region."""
    return click.option(
        "--region",
        metavar="NAME",
        callback=lambda ctx, param, text: not_empty(ctx, param, text and text.strip().lower()),
        shell_complete=suggest_regions,
        help=help,
    )


def ask_regions(client: PeerClient) -> Json:
    """Return the document of `/v1/regions`; raises `NegativeAnswer` if the peer is too old."""
    try:
        return client.ask(routes.REGIONS)
    except NegativeAnswer:
        raise NegativeAnswer(
            f"The peer at {client.authority} is too old for regions; upgrade it, or ask another"
            " with --http HOST:PORT."
        ) from None


def find_regions(client: PeerClient, region: str | None) -> list[Json]:
    """Return all regions if one is asked for; raises `NegativeAnswer` if the peer lacks it."""
    if region is None:
        return []
    try:
        document = ask_regions(client)
    except UserError:  # a token for keys alone may not list them; the peer checks the name too
        return []
    known: list[Json] = document["regions"]
    names = [each["name"] for each in known]
    if region in {ALL, FAILOVER, *names}:
        return known
    remedy = f"it knows none; see '{suggest('regions')}'."
    if names and _is_given_up(client, document, region):
        remedy = (
            f"it was lost and given up; it returns if its bridges do. See '{suggest('regions')}'."
        )
    elif names:
        meant = nearest(region, names)
        remedy = f"it knows {', '.join(names)}" + (
            f". Did you mean {meant}?" if meant else ", and '*' means all."
        )
    raise NegativeAnswer(f"This peer knows no region {region!r}; {remedy}", {"field": "region"})


def _is_given_up(client: PeerClient, regions: Json, region: str) -> bool:
    if "given_up" in regions:
        return region in regions["given_up"]
    with suppress(NegativeAnswer, UserError):  # it cannot be the name of a region
        return any(
            map(says_given_up, client.ask(routes.services(region=region)).get("reasons", ()))
        )
    return False
