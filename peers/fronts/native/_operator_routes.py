"""Routes for operators of a peer."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Annotated, Literal, NotRequired, TypedDict

from gossamer.peers.model import (
    REASON_LENGTH,
    BadInput,
    MaintenanceJson,
    PartedMemberJson,
    Selector,
    format_address,
    missing,
    one_name,
)
from gossamer.peers.model.api import Catalog, Operator
from gossamer.peers.system.http import (
    SECURING,
    Contract,
    HttpError,
    Parameter,
    Pending,
    Request,
    Response,
    Route,
    encode_json,
    json_response,
    read_flag,
)

from ._drain_impact import ImpactJson, measure_impact

FinishForget = Callable[[], Awaitable[str | None]]
"""Waits until live members hold the data of forgotten ones; returns a warning if they do not."""


class DroppedJson(TypedDict):
    """How many instances were dropped."""

    dropped: int


class ForgottenJson(TypedDict):
    """How many members were forgotten."""

    forgotten: int
    warning: NotRequired[Annotated[str, "Present if live members do not hold all their data yet."]]


class NamesJson(TypedDict):
    """Members by name."""

    members: list[str]


class PartedJson(TypedDict):
    """The result for each member that was asked to part."""

    members: list[PartedMemberJson]


class StateJson(TypedDict):
    """Whether the peer is in maintenance."""

    maintenance: MaintenanceJson | None


class BegunJson(StateJson, ImpactJson):
    """The peer's maintenance, and what it takes out of service."""


class MaintenanceWishJson(TypedDict, total=False):
    """Why the peer goes out of service."""

    reason: Annotated[str | None, ("maxLength", REASON_LENGTH)]


class AddressesJson(TypedDict):
    """Addresses of peers, as HOST:PORT."""

    addresses: list[str]


class LeavingJson(TypedDict):
    """The peer leaves."""

    leaving: Literal[True]


class OperatorRoutes:
    """Joining, leaving, accepting a loss, and forgetting members."""

    def __init__(
        self, catalog: Catalog, operator: Operator, finish_forget: FinishForget | None
    ) -> None:
        self._catalog = catalog
        self._operator = operator
        self._finish_forget = finish_forget

    def routes(self) -> list[Route]:
        """Return the routes."""
        return [
            Route("POST", "/v1/accept-loss", self._accept_loss, Contract(answer=DroppedJson)),
            Route(
                "POST",
                "/v1/services/{service}/accept-loss",
                self._accept_loss,
                Contract(answer=DroppedJson, refusals={404: "The service has no instance."}),
            ),
            Route(
                "POST",
                "/v1/regions/{region}/accept-loss",
                self._give_up_region,
                Contract(
                    answer=DroppedJson,
                    refusals={404: "There is no such region.", 409: "The region is not lost."},
                ),
            ),
            Route(
                "PUT",
                "/v1/maintenance",
                self._begin_maintenance,
                Contract(query=SECURING, body=MaintenanceWishJson, answer=BegunJson),
            ),
            Route(
                "DELETE",
                "/v1/maintenance",
                self._end_maintenance,
                Contract(query=SECURING, answer=StateJson),
            ),
            Route(
                "DELETE",
                "/v1/members",
                self._forget_all,
                Contract(
                    query=(
                        Parameter("dead", "Forget those that are dead.", bool),
                        Parameter("never_heard", "Forget those that never responded.", bool),
                    ),
                    answer=ForgottenJson,
                ),
            ),
            Route(
                "DELETE",
                "/v1/members/{name}",
                self._forget,
                Contract(
                    answer=ForgottenJson,
                    refusals={404: "There is no such member.", 409: "The member is alive."},
                ),
            ),
            Route(
                "POST", "/v1/join", self._join, Contract(body=AddressesJson, answer=AddressesJson)
            ),
            Route(
                "POST",
                "/v1/part",
                self._part,
                Contract(
                    body=NamesJson,
                    answer=PartedJson,
                    refusals={404: "There is no such member.", 409: "No member would stay."},
                ),
            ),
            Route("POST", "/v1/leave", self._leave, Contract(answer=LeavingJson, statuses=(202,))),
        ]

    def _accept_loss(self, request: Request) -> Response:
        """Drop the preserved instances of lost peers, and stop reporting lost services."""
        service = request.parameters.get("service")
        if service is not None and not self._catalog.knows(service):
            lost = {lost.service for lost in self._operator.info().lost_services}
            if one_name(service) not in lost:
                raise missing(service, meant=self._catalog.lookup(service).meant)
        return json_response({"dropped": self._operator.accept_loss(service)})

    def _give_up_region(self, request: Request) -> Response:
        """Drop the instances and keys of a lost region."""
        dropped = self._operator.accept_loss(region=request.parameters["region"])
        return json_response({"dropped": dropped})

    def _begin_maintenance(self, request: Request) -> Pending:
        """Take the peer out of service with all its instances; this survives restarts."""
        reason = request.fields.get("reason")

        async def begin() -> Response:
            state = await self._set_maintenance(True, reason)
            own = Selector("member", self._operator.info().name)
            impact = await measure_impact(self._catalog, own, is_applied=True)
            return json_response(state | impact.to_json())

        return Pending(begin, abandoned=False)

    def _end_maintenance(self, _: Request) -> Pending:
        """Put the peer back into service."""

        async def end() -> Response:
            return json_response(await self._set_maintenance(False, None))

        return Pending(end, abandoned=False)

    async def _set_maintenance(self, enabled: bool, reason: str | None) -> dict[str, object]:
        await self._operator.set_maintenance(enabled, reason)
        state = self._operator.info().maintenance
        return {"maintenance": None if state is None else state.to_json()}

    def _forget(self, request: Request) -> Pending:
        """Make all peers forget a member that is gone."""
        return self._after_takeover(self._operator.forget(request.parameters["name"]))

    def _forget_all(self, request: Request) -> Pending:
        """Make all peers forget the members that are gone."""
        query = request.arguments
        dead, never_heard = (read_flag(query, each) for each in ("dead", "never_heard"))
        if not dead and not never_heard:
            raise HttpError(400, "Name a member, as in /v1/members/NAME, or add ?dead=true.")
        return self._after_takeover(self._operator.forget(dead=dead, never_heard=never_heard))

    def _after_takeover(self, forgotten: int) -> Pending:
        async def respond() -> Response:
            result: ForgottenJson = {"forgotten": forgotten}
            if self._finish_forget is not None and (warning := await self._finish_forget()):
                result["warning"] = warning
            return json_response(result)

        return Pending(respond, abandoned=False)

    def _join(self, request: Request) -> Pending:
        """Join through more seeds; return their addresses."""
        addresses = request.fields.get("addresses")
        if (
            not isinstance(addresses, list)
            or not addresses
            or not all(isinstance(each, str) for each in addresses)
        ):
            raise HttpError(400, 'addresses must be a list like ["10.0.0.7:7940"].', "addresses")
        # Resolving names takes time; the peer finishes even if the client goes away.
        return Pending(partial(self._join_all, addresses), abandoned=False)

    async def _join_all(self, addresses: list[str]) -> Response:
        try:
            joined = await self._operator.join(addresses)
        except BadInput as error:
            # The peer calls it `join`, as its configuration does.
            raise HttpError(400, str(error), "addresses") from error
        return json_response({"addresses": [format_address(each) for each in joined]})

    def _part(self, request: Request) -> Pending:
        """Move members to a separate mesh, and return the result for each."""
        members = request.fields.get("members")
        if not isinstance(members, list):
            raise HttpError(400, 'members must be a list like ["staging-1"].', "members")
        # The peer finishes even if the client goes away, which would else have to try again.
        return Pending(partial(self._part_all, members), abandoned=False)

    async def _part_all(self, members: list[str]) -> Response:
        found = await self._operator.part(members)
        return json_response({"members": [each.to_json() for each in found]})

    def _leave(self, _: Request) -> Response:
        """Leave the mesh gracefully, and stop the peer; a program that embeds it continues."""
        # `then` runs after the answer is sent: the server stops with the peer.
        return Response(202, encode_json({"leaving": True}), then=self._operator.request_leave)
