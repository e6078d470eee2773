"""Compare-and-set across a partition that a real firewall makes with REJECT."""

from itertools import count

import pytest
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import eventually, everywhere, throughout

pytestmark = [*needs_namespaces(), pytest.mark.long]


@outside_ci
def test_evidence_gives_a_minority_no_quorum(lab):
    """The minority has two members, since evidence needs a relay as a witness."""
    hosts = lab.hosts(5)
    peers = [host.peer(f"p{n}", "--join", hosts[0].seed) for n, host in enumerate(hosts)]
    everywhere(peers, lambda peer: peer.is_calm(5), 60)
    throughout(lambda: all(len(peer.members("alive")) == 5 for peer in peers), 3)
    lab.cut(hosts[:2], hosts[2:], refuse=True)
    eventually(lambda: len(peers[0].members("dead")) == 3, 60)
    assert peers[0].logged("found its port closed")
    # The majority may refuse at first. A write at the end of that has an unknown result, so
    # each attempt needs a key of its own.
    attempts = (f"/v1/kv/attempt-{n}?cas=0" for n in count())
    eventually(lambda: peers[2].ask("PUT", next(attempts), {})[0] == 201, 60)
    eventually(lambda: peers[2].ask("PUT", "/v1/kv/leader?cas=0", {})[0] == 201, 60)
    throughout(lambda: peers[0].ask("PUT", "/v1/kv/leader?cas=0", {})[0] == 503, 10)
    lab.heal()
    eventually(lambda: peers[0].ask("PUT", "/v1/kv/leader?cas=0", {})[0] == 412, 60)
