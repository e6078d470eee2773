"""Which form of the envelope each receiver gets."""

import pytest
from samples.keys import key, ring, sealer
from virtual.cores import EPOCH, NOW, about, address_of, gossip

from gossamer.gossip.messages import Ping, encode_body
from gossamer.gossip.state import OWN_CAPABILITIES, Capability, Status, write_tail

CURRENT = write_tail(b"", capabilities=OWN_CAPABILITIES)
OLDER = write_tail(b"", capabilities=OWN_CAPABILITIES & ~Capability.RANDOM_NONCES)


def core_with(status, tail):
    core = gossip("me", seal=sealer(ring(key(1))))
    core.inside.context.table.put(about("a", status, tail=tail), NOW)
    return core


@pytest.mark.parametrize(
    ("status", "tail", "to_epoch", "form", "salts"),
    [
        (Status.ALIVE, CURRENT, EPOCH, 2, 1),
        (Status.ALIVE, OLDER, EPOCH, 1, 1),
        (Status.ALIVE, CURRENT, EPOCH + 1, 1, 3),
        (Status.ALIVE, CURRENT, 0, 1, 3),
        (Status.SUSPECT, CURRENT, EPOCH, 1, 3),
        (Status.DEAD, CURRENT, EPOCH, 1, 3),
    ],
)
def test_only_a_life_that_announces_form_2_gets_it(status, tail, to_epoch, form, salts):
    outbox = core_with(status, tail).inside.context.outbox
    outbox.datagrams.clear()
    for _ in range(3):
        outbox.send(address_of("a"), to_epoch, [], [])

    assert {data[3] for _, data in outbox.datagrams} == {form}
    assert len({data[25:33] for _, data in outbox.datagrams}) == salts


def test_so_does_a_member_behind_nat():
    core, outside = core_with(Status.ALIVE, CURRENT), ("192.0.2.9", 4711)
    ping = encode_body("a", EPOCH, [Ping(1, "me")], [])
    core.receive(sealer(ring(key(1)), seed=2).seal(ping, EPOCH), outside, NOW)

    sent = core.inside.context.outbox.datagrams
    assert [data[3] for address, data in sent if address == outside] == [2]
