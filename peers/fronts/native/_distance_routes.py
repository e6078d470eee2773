"""Round trips that the network coordinates estimate, and lookups in their order."""

import trio

from gossamer.peers.model import (
    Canary,
    DistancesJson,
    Lookup,
    MemberDistanceJson,
    MemberInfo,
    RttJson,
    one_name,
)
from gossamer.peers.model.api import Catalog, compose, the_command
from gossamer.peers.system.http import (
    Answer,
    Contract,
    HttpError,
    Parameter,
    Pending,
    Request,
    Response,
    Route,
    encode_json,
    json_response,
    reading_any,
    shorten,
)

from ._lookup_json import EncodedLookup

_FROM = Parameter("from", "The name of a member; without it, this peer.")
_TO = Parameter("to", "The name of a member; without it, this peer.")
_NO_MEMBER = {404: "There is no such member."}
_NO_ESTIMATE = {404: "There is no such member, or it has no coordinate."}
# Members that are estimated in one slice, which takes 1 to 2 ms.
_SLICE = 200


def _show(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds, 6)


class DistanceRoutes:
    """The routes that estimate round trips."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog

    def routes(self) -> list[Route]:
        """Return the routes."""
        one = Contract(query=(_FROM, _TO), answer=RttJson, refusals=_NO_ESTIMATE)
        every = Contract(query=(_FROM,), answer=DistancesJson, refusals=_NO_MEMBER)
        return [
            Route("GET", "/v1/rtt", self._rtt, one, scope=reading_any),
            Route("GET", "/v1/distances", self._distances, every, scope=reading_any),
        ]

    def _member(self, request: Request, field: str) -> MemberInfo:
        name = one_name(request.arguments.get(field) or self._catalog.distances().name)
        for member in self._catalog.each_member([name]):
            return member
        text = compose(f"there is no member {shorten(name)!r}; see '", the_command("members"), "'.")
        raise HttpError(404, text, field)

    def _rtt(self, request: Request) -> Response:
        """Return the estimated round-trip time between two members, in seconds."""
        one, other = self._member(request, "from"), self._member(request, "to")
        if (rtt := self._catalog.rtt(one.name, other.name)) is not None:
            return json_response({"from": one.name, "to": other.name, "rtt": _show(rtt)})
        own = self._catalog.distances().name
        # This peer has a coordinate as soon as another member has answered it.
        is_known = one.name in self._catalog.coordinates() and other.name != own
        field, member = ("to", other) if is_known else ("from", one)
        raise HttpError(404, _why_not(member), field)

    def _distances(self, request: Request) -> Answer:
        """Return the estimated round-trip times from a member to live members and regions."""
        catalog, origin = self._catalog, self._member(request, "from").name

        async def encode() -> Response:
            members: list[MemberDistanceJson] = []
            for name, host in catalog.distances().hosts.items():
                rtt = _show(catalog.rtt(name, origin))
                members.append({"name": name, "host": host, "rtt": rtt})
                if len(members) % _SLICE == 0:
                    await trio.lowlevel.checkpoint()
            regions = {each.name: _show(each.rtt) for each in catalog.regions() if not each.own}
            return json_response(
                {"name": origin, "members": members, "region": catalog.region, "regions": regions}
            )

        return Pending(encode, abandoned=False)


def _why_not(member: MemberInfo) -> str:
    if member.status not in {"alive", "suspect"}:
        return f"member {member.name} has no coordinate, since its status is {member.status}."
    return (
        f"member {member.name} has no coordinate here yet; it comes with the response to a probe,"
        " so try again in a while."
    )


def nearest_first(
    catalog: Catalog, found: Lookup, answer: EncodedLookup, canary: Canary | None
) -> bytes:
    """Return the body of an answer in the order of the present estimates, with each one's `rtt`."""
    pieces = answer.pieces
    listed = [instance for instance, _ in pieces.values()]
    ranked = catalog.distances().rank(listed, found.filter.near, canary)
    instances = [
        b'%b,"rtt":%b}' % (pieces[id(each)][1][:-1], encode_json(_show(rtt)))
        for each, rtt in ranked
    ]
    frame = Lookup(found.service, reasons=answer.reasons).to_json()
    head, tail = encode_json(frame).rsplit(b"[]", 1)
    return b"%b[%b]%b" % (head, b",".join(instances), tail)
