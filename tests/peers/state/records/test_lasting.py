"""Which changes of a part are lasting."""

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import Registration
from gossamer.peers.state.records import has_lasting


def _register(peer, now, **fields):
    peer.registry.register(Registration(service="db", **{"id": "new", "port": 1} | fields), now)


PERMANENT = {"address": "10.9.9.9", "permanent": True}
CHANGES = {
    "a key": (True, lambda peer, now: peer.kv.put("new", "1", now=now)),
    "a large key": (True, lambda peer, now: peer.kv.put("new", "x" * 9000, now=now)),
    "a deleted key": (True, lambda peer, now: peer.kv.delete("old", now=now)),
    "a permanent instance": (True, lambda peer, now: _register(peer, now, **PERMANENT)),
    "its removal": (True, lambda peer, now: peer.registry.deregister("db", "kept", now)),
    "a decision": (True, lambda peer, now: peer.registry.deregister("orders", "one", now)),
    "an instance": (False, _register),
    "a lease": (False, lambda peer, now: _register(peer, now, ttl=30)),
    "a large instance": (False, lambda peer, now: _register(peer, now, id="x" * 300)),
    "a late item": (False, lambda peer, now: _register(peer, now, region_address="10.1.1.1:80")),
    "a deregistration": (False, lambda peer, now: peer.registry.deregister("db", "own", now)),
}


@pytest.mark.parametrize("change", CHANGES)
def test_only_what_no_program_writes_again_is_lasting(change):
    mesh = InstantMesh("a", "b")
    peer = mesh["a"]
    mesh["b"].register()
    peer.kv.put("old", "1", now=mesh.now)
    _register(peer, mesh.now, id="own")
    _register(peer, mesh.now, id="kept", **PERMANENT)
    mesh.run(1)
    before = dict(peer.gossip.parts["a"].records)
    is_lasting, make = CHANGES[change]
    make(peer, mesh.now)
    after = peer.gossip.parts["a"].records
    changed = [
        (key, after.get(key)) for key in {*before, *after} if before.get(key) != after.get(key)
    ]
    assert changed
    assert has_lasting(changed) == is_lasting


def test_a_damaged_instance_is_not_lasting():
    assert not has_lasting([("i\ndb\none", b"\x98\xff")])
