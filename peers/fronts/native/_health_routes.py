"""Probes for the supervisors of a peer's process, and the mount of a port that has only these."""

from collections.abc import Callable
from dataclasses import replace
from typing import Annotated, Literal, NotRequired, TypedDict

from gossamer.peers.model import LATE_OWNERS, ReasonJson, join_reasons, show_reasons
from gossamer.peers.model.api import Catalog, Condition
from gossamer.peers.system.http import (
    Contract,
    HttpError,
    Parameter,
    Remedies,
    Request,
    Response,
    Route,
    json_response,
    read_flag,
)

from ._shared import error_response


class LiveJson(TypedDict):
    """The peer answers."""

    status: Literal["live"]


class ReadyJson(TypedDict):
    """The peer has joined; the other fields are present only while something is wrong."""

    status: Literal["ready"]
    degraded: NotRequired[bool]
    reasons: NotRequired[list[ReasonJson]]
    awaits_instances: NotRequired[
        Annotated[bool, "True if `missing-part` concerns only instances, and no keys."]
    ]
    failing: NotRequired[list[str]]


_SOURCES = Parameter(
    "sources",
    "Whether to wait also until each source has registered its first list, and each web helper's"
    " server is listed in a mesh.",
    bool,
)
_JOINED = Parameter(
    "joined", "Whether data from disk is not enough, and the peer must have joined.", bool
)


class HealthRoutes:
    """Liveness and readiness; they need no token."""

    def __init__(self, condition: Callable[[], Condition]) -> None:
        self._condition = condition

    def routes(self) -> list[Route]:
        """Return the routes."""
        live = Contract(answer=LiveJson, is_strict=False)
        ready = Contract(query=(_SOURCES, _JOINED), answer=ReadyJson, is_strict=False)
        return [
            Route("GET", "/health/live", self._live, live, is_open=True),
            Route("GET", "/health/ready", self._ready, ready, is_open=True),
        ]

    def _live(self, _: Request) -> Response:
        """Return 200 while the peer runs, and 503 if it is stuck and needs a restart."""
        if stuck := self._condition().stuck:
            raise HttpError(503, f"{' and '.join(stuck)} cannot make progress: restart this peer")
        return json_response({"status": "live"})

    def _ready(self, request: Request) -> Response:
        """Return whether the peer has joined the mesh, is not leaving, and all its servers run.

        A degraded peer is ready too: another peer would have no better data, and peers that
        start in order wait for it.
        """
        waits_for_sources = read_flag(request.arguments, "sources")
        needs_join = read_flag(request.arguments, "joined")
        condition = self._condition()
        if condition.leaving:
            raise HttpError(503, "The peer is leaving; use another one.")
        if not (condition.joined if needs_join else condition.answers):
            why = join_reasons(condition.reasons)
            doubt = show_reasons(condition.reasons)
            raise HttpError(503, why or "this peer has not joined the mesh yet", document=doubt)
        if waits_for_sources and condition.awaited_sources:
            names = " and ".join(condition.awaited_sources)
            raise HttpError(503, f"the source {names} has not registered its first list yet")
        if waits_for_sources and condition.awaits_helper:
            why = join_reasons(condition.reasons) or "its instance is not UP"
            doubt = show_reasons(condition.reasons)
            raise HttpError(503, f"the server is not listed in a mesh yet: {why}", document=doubt)
        found: ReadyJson = {"status": "ready"}
        if condition.degraded:
            found = {**found, **show_reasons(condition.reasons)}
        if LATE_OWNERS in condition.reasons:
            found["awaits_instances"] = True
        if condition.failing:
            found["failing"] = [each.name for each in condition.failing]
        if condition.silent:
            what = " and ".join(condition.silent)
            shown = {name: value for name, value in found.items() if name != "status"}
            raise HttpError(
                503, f"{what} cannot respond: see 'failing' in this peer's info", document=shown
            )
        return json_response(found)


class ProbesMount:
    """The health routes alone, for a port that anyone may reach."""

    name = "probes"
    prefixes = ("/health", "/")
    skips_empty = False
    remedies = Remedies(unknown_path="this port has only /health/live, /health/ready and /metrics")

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes."""
        return HealthRoutes(lambda: _without_details(catalog.condition())).routes()

    def refuse(self, error: HttpError) -> Response:
        """Return an error in the form that all native errors have."""
        return error_response(error)


def _without_details(condition: Condition) -> Condition:
    """Return a condition whose reasons have only their codes: texts name peers and addresses."""
    reasons = tuple(reason._replace(text=reason.code) for reason in condition.reasons)
    return replace(condition, reasons=reasons)
