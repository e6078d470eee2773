"""Which form of the envelope each receiver gets."""

import pytest
from samples.keys import key, ring, sealer
from virtual.cores import EPOCH, NOW, about, address_of, gossip

from gossamer.gossip.messages import Ping, encode_body
from gossamer.gossip.state import OWN_CAPABILITIES, Status, write_tail

CURRENT = write_tail(b"", capabilities=OWN_CAPABILITIES)


def core_with(status):
    core = gossip("me", seal=sealer(ring(key(1))))
    core.inside.context.table.put(about("a", status, tail=CURRENT), NOW)
    return core


@pytest.mark.parametrize(
    ("status", "to_epoch", "form", "salts"),
    [
        (Status.ALIVE, EPOCH, 2, 1),
        (Status.ALIVE, EPOCH + 1, 1, 3),
        (Status.ALIVE, 0, 1, 3),
        (Status.SUSPECT, EPOCH, 1, 3),
        (Status.DEAD, EPOCH, 1, 3),
    ],
)
def test_only_a_life_that_is_alive_gets_form_2(status, to_epoch, form, salts):
    outbox = core_with(status).inside.context.outbox
    outbox.datagrams.clear()
    for _ in range(3):
        outbox.send(address_of("a"), to_epoch, [], [])

    assert {data[3] for _, data in outbox.datagrams} == {form}
    assert len({data[25:33] for _, data in outbox.datagrams}) == salts


def test_so_does_a_member_behind_nat():
    core, outside = core_with(Status.ALIVE), ("192.0.2.9", 4711)
    ping = encode_body("a", EPOCH, [Ping(1, "me")], [])
    core.receive(sealer(ring(key(1)), seed=2).seal(ping, EPOCH), outside, NOW)

    sent = core.inside.context.outbox.datagrams
    assert [data[3] for address, data in sent if address == outside] == [2]
