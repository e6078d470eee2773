"""The traffic of probes during a partition."""

import pytest

from gossamer.gossip import Status
from gossamer.simulations import Mesh


@pytest.mark.long
def test_extra_probes_of_confirmed_suspects_use_no_relays():
    mesh = Mesh(1, trace=False, suspicion_multiplier=2, suspicion_max_multiplier=1)
    peers = mesh.settle(16)
    mesh.cut(peers[:8], peers[8:])
    uses_relays = {True: set(), False: set()}
    for _ in range(40):
        mesh.run_for(0.2)
        for peer in peers:
            for probe in peer.gossip.inside.prober.under_way:
                member = peer.gossip.members[probe.target]
                was_suspect = member.status is Status.SUSPECT and member.since < probe.began_at
                if was_suspect and probe.streamed:
                    uses_relays[probe.in_turn].add(bool(probe.relays))
    assert uses_relays == {True: {True}, False: {False}}
