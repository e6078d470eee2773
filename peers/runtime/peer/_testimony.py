"""Carries the mark of a witness to the owner of its instance, which decides.

A peer that reads a gateway's log asks the owner with a query. No interface accepts the name of that
query, so only peers can send it. Its mark expires soon, since the reader may lose its way there.
"""

import json
from contextlib import suppress

from gossamer.peers.model import GossamerError, Instance
from gossamer.peers.model.failing import DEFAULT_EXPIRES, Mark, read_mark
from gossamer.peers.model.queries import Query
from gossamer.peers.model.witnesses import Witness
from gossamer.peers.state.records import InstanceKey

from ._peer import Peer

LOG_QUERY = "gossamer/failing"
RENEW_AFTER = DEFAULT_EXPIRES * 0.4
"""The seconds after which a witness repeats its mark; one repeat may be lost."""
_QUERY_TIMEOUT = 1.0


def give_mark(
    peer: Peer,
    witness: Witness,
    subject: InstanceKey,
    mark: Mark | None,
    seconds: float = DEFAULT_EXPIRES,
    seen_by: str | None = None,
) -> None:
    """Set or end the mark of a witness, if this peer still owns the instance."""
    with suppress(GossamerError), peer._life.acting(by_itself=True) as now:
        peer._registry.set_failing(
            *subject, mark, seconds, now=now, witness=witness, seen_by=seen_by
        )


async def tell_owner(peer: Peer, instance: Instance, mark: Mark | None) -> None:
    """Send the mark of a gateway's log to the owner, unless that is gone."""
    if instance.owner == peer.name or instance.owner in peer._gossip.members:
        payload = json.dumps([instance.service, instance.id, mark], ensure_ascii=False)
        with suppress(GossamerError):
            await peer._queries.ask(LOG_QUERY, payload, _QUERY_TIMEOUT, {instance.owner: ""})


async def hear_log(peer: Peer, query: Query) -> None:
    """Handle the query of `tell_owner`."""
    service, name, said, *_ = json.loads(query.payload)
    mark = None
    if said is not None:
        reason, tentative, requests, *_ = said
        mark, _ = read_mark(reason, None, tentative, requests)
    give_mark(peer, "log", (service, name), mark, seen_by=query.sender)
