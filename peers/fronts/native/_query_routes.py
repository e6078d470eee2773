"""The route that asks members; its body is the payload."""

from functools import partial
from typing import Annotated

from gossamer.peers.model import QueryResultJson, read_duration, split_name
from gossamer.peers.model.api import Operator
from gossamer.peers.system.http import (
    Contract,
    Parameter,
    Pending,
    Request,
    Response,
    Route,
    json_response,
    require_reading,
)

_SECONDS = Annotated[float, ("minimum", 0.001), ("maximum", 60)]


def query_route(operator: Operator) -> Route:
    """Return the route."""

    def query(request: Request) -> Pending:
        """Query members; return their responses when all have replied, or after the timeout."""
        given = request.arguments
        if "service" in given:  # the result shows who owns it
            require_reading(split_name(given["service"])[0])
        ask = partial(
            operator.query,
            request.parameters["name"],
            request.body,
            timeout=read_duration(given.get("timeout", "2")),  # type: ignore[arg-type]
            members=given.every("member") or None,
            zone=given.get("zone"),
            service=given.get("service"),
        )

        async def wait() -> Response:
            return json_response((await ask()).to_json())

        return Pending(wait, abandoned=False)

    contract = Contract(
        query=(
            Parameter("timeout", "Timeout in seconds; 2 by default.", _SECONDS),
            Parameter("member", "Ask only members with this name or pattern.", repeated=True),
            Parameter("zone", "Ask only members in this zone."),
            Parameter("service", "Ask only the owners of its instances; give the full name."),
        ),
        body=bytes,
        answer=QueryResultJson,
        refusals={404: "No member matches the filters."},
    )
    return Route("POST", "/v1/queries/{name}", query, contract)
