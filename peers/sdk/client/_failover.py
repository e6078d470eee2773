"""Chooses the peer for each request, and reads its answer; free of I/O.

The peer that answered last comes first, so that instances with a lease stay at one owner. The
client tries the next peer of the list if nothing was sent, after a 503 (that peer is full or
leaves, and has changed nothing), and, for requests that may be repeated, if the answer was lost.
A read also goes on if the peer is not ready; its answer counts only if no other peer is ready.
A question about regions also goes on if the peer is too old for it.
A change that was made but could not be secured is a 503 too: this one raises.
"""

import json
from collections.abc import Generator, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from gossamer.gossip import set_module
from gossamer.peers.inputs import Server, read_server, split_addresses
from gossamer.peers.model import (
    BadInput,
    Changed,
    Conflict,
    GossamerError,
    IdTaken,
    NotFound,
    TooLarge,
    Unavailable,
    is_starting,
)

from ._requests import ApiRequest, Reply, Result, without_regions

if TYPE_CHECKING:
    import httpx


class Unreachable(Unavailable):
    """No peer could be reached; nothing was changed."""


class NoAnswer(GossamerError):
    """A peer received a request and did not answer; it may have made the change."""


class AccessDenied(GossamerError):
    """The peer requires another token or certificate for this; nothing was changed."""


_KINDS: Mapping[int, type[GossamerError]] = {
    401: AccessDenied,
    403: AccessDenied,
    404: NotFound,
    409: Conflict,
    412: Changed,
    413: TooLarge,
    429: Unavailable,
    503: Unavailable,
}


def refusal(status: int, said: Mapping[str, Any]) -> GossamerError:
    """Return the error that a peer has raised, from its status and document."""
    sentence, field = str(said["error"]), said.get("field")
    if status == 409 and "owner" in said:
        return IdTaken(sentence, owner=said["owner"], address=said["address"])
    if field == "region" and sentence.startswith("There is no parameter"):
        return without_regions()
    if status == 400:
        return BadInput(field or "", sentence)
    return _KINDS.get(status, GossamerError)(sentence, field=field)


# In seconds: how long an answer may take after the peer has waited.
_AFTER_WAITING = 10.0
_DEFAULT = "127.0.0.1:8761"
# The fields of a 503 for a change that was made, but could not be secured as requested, and for a
# compare-and-set that may have been made.
MADE = {"durable", "replicas", "cas"}


class Failure(NamedTuple):
    """A request without a readable answer."""

    why: str
    was_sent: bool


class PeerFailover:
    """The peers of a client, the preferred one first."""

    def __init__(self, written: str | Iterable[str] | None) -> None:
        """Raise `BadInput` for a text that is no address."""
        if isinstance(written, str | bytes) or not isinstance(written, Iterable | None):
            written = [written]  # a wrong type is refused below
        texts: list[str] = []
        for each in tuple(written or ()) or (_DEFAULT,):
            if not isinstance(each, str):
                raise BadInput("peers", f"peers must be texts such as {_DEFAULT!r}, not {each!r}")
            texts += split_addresses(each) or [each]
        # Replaced as a whole, because threads may share a client.
        self._servers = tuple(map(_read, texts))

    def in_order(self) -> Sequence[Server]:
        """Return the peers in the order in which to try them."""
        return self._servers

    def prefer(self, server: Server) -> None:
        """Try this peer first from now on, and then those behind it in the list."""
        servers = self._servers
        at = servers.index(server)
        self._servers = servers[at:] + servers[:at]

    def pass_over(self, server: Server) -> None:
        """Try this peer last from now on, if it is the first."""
        servers = self._servers
        if servers[0] == server:
            self._servers = servers[1:] + servers[:1]

    def attempt(self, question: ApiRequest[Result]) -> Generator[Server, Reply | Failure, Result]:
        """Yield each peer to try, and receive the outcome; return the result or raise the error."""
        servers = self.in_order()
        if question.is_personal and len(servers) > 1:
            raise BadInput(
                "peers", "this operation is for one peer: make a client with its address alone"
            )
        failures = []
        refused: GossamerError | None = None
        early: Reply | None = None
        for server in servers:
            outcome = yield server
            if isinstance(outcome, Failure):
                failures.append(f"{server.written} ({outcome.why})")
                if outcome.was_sent and not question.is_repeatable:
                    raise NoAnswer(
                        f"{failures[-1]} may have made the change, but its answer was lost: read"
                        " the present state before you repeat it"
                    )
                continue
            try:
                if question.line.method == "GET" and outcome.status < 500 and _is_early(outcome):
                    early = early or outcome
                    continue
                result = read_reply(question, outcome)
            except (KeyError, TypeError, ValueError, AttributeError):
                failures.append(f"{server.written} (not a Gossamer peer, or of another version)")
                continue
            except GossamerError as error:
                if (outcome.status != 503 or error.field in MADE) and error.field != "release":
                    raise
                refused = error
                continue
            self.prefer(server)
            return result
        if early is not None:
            return read_reply(question, early)
        raise refused or Unreachable(
            f"no peer answers at {', '.join(failures)}: start one, or give the address of another"
        )


def _is_early(reply: Reply) -> bool:
    """Return whether a reply is from a peer that is not ready; those with keys have a header."""
    codes = [each["code"] for each in reply.document.get("reasons", ())]
    return is_starting(codes or reply.headers.get("x-gossamer-reasons", "").split(", "))


def read_reply(question: ApiRequest[Result], reply: Reply) -> Result:
    """Return the result in a reply, or raise the error in it."""
    # A lookup of an unknown service is an empty result, as with an embedded peer.
    is_empty = reply.status == 404 and "instances" in reply.document
    if reply.status >= 400 and not is_empty and reply.status not in question.accepts:
        raise refusal(reply.status, reply.document)
    return question.read(reply)


def _read(text: str) -> Server:
    try:
        return read_server(text)
    except ValueError as error:
        raise BadInput("peers", f"{text!r} {error}") from None


# Translates between questions and replies, and httpx.


def request_of(question: ApiRequest[Any], server: Server) -> dict[str, Any]:
    """Return the arguments of a request of httpx."""
    return {
        "method": question.line.method,
        "url": server.url + question.line.target,
        "headers": question.headers,
        "content" if isinstance(question.body, bytes) else "json": question.body,
        **({"timeout": question.waits + _AFTER_WAITING} if question.waits else {}),
    }


def reply_of(response: "httpx.Response") -> Reply | Failure:
    """Return a reply from a response whose body was read."""
    try:
        document = json.loads(response.content) if response.content else {}
    except (ValueError, RecursionError):
        return Failure("not a Gossamer peer", was_sent=True)
    return Reply(response.status_code, response.headers, document)


def failure_of(error: "httpx.RequestError") -> Failure:
    """Return the failure for an error of httpx."""
    import httpx

    never_sent = httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout
    late = isinstance(error, httpx.TimeoutException)
    why = "no answer in time" if late else str(error) or "it closed the connection"
    return Failure(why, was_sent=not isinstance(error, never_sent))


set_module("gossamer.client", AccessDenied, NoAnswer, Unreachable)
