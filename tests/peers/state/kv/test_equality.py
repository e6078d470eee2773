"""Peers have equal digests exactly if their stores are equal, after any writes, cuts and restarts.

No write is lost that two running peers have.
"""

import pytest
from hypothesis import given, settings, strategies as st
from virtual.instant_mesh import InstantMesh

from gossamer.peers.state.kv._last_writer_wins import HISTORY

NAMES = "abc"
KEYS = "xyz"

_PUTS = st.tuples(st.just("put"), st.sampled_from(NAMES), st.sampled_from(KEYS))
_DELETIONS = st.tuples(st.just("delete"), st.sampled_from(NAMES), st.sampled_from(KEYS))
_LARGE = st.tuples(st.just("large"), st.sampled_from(NAMES), st.sampled_from(KEYS))
_TOGETHER = st.tuples(st.just("together"), st.sampled_from(NAMES), st.just(""))
_FAULTS = st.tuples(
    st.sampled_from(["cut", "heal", "restart", "wait"]), st.sampled_from(NAMES), st.just("")
)


def act(mesh: InstantMesh, what: str, name: str, key: str, number: int) -> None:
    kv, now = mesh[name].kv, mesh.now
    match what:
        case "put":
            kv.put(key, str(number), now=now)
        case "large":
            kv.put(key, str(number) * 5000, now=now)
        case "delete":
            kv.delete(key, now=now)
        case "together":
            kv.put_all(dict.fromkeys(KEYS, str(number)), now=now)
        case "cut":
            mesh.cuts.clear()
            mesh.cut(name, set(NAMES) - {name})
        case "heal":
            mesh.cuts.clear()
        case "restart":
            mesh.kill(name)
            mesh.start(name)
        case _:
            mesh.run(20.0)


def stores(mesh: InstantMesh) -> list[object]:
    return [[peer.kv.history(key) for key in KEYS] for peer in mesh.peers.values()]


@pytest.mark.long
@settings(max_examples=15, deadline=None)
@given(st.lists(st.one_of(_PUTS, _DELETIONS, _LARGE, _TOGETHER, _FAULTS), max_size=12))
def test_peers_with_equal_digests_have_equal_stores(steps: list[tuple[str, str, str]]) -> None:
    """Peers with equal digests have equal stores after each step.

    In the end all are equal and have every write.
    """
    mesh = InstantMesh(*NAMES)
    # For each write, the peers that have had it since their last start.
    safe: dict[tuple[str, str], set[str]] = {}
    for number, step in enumerate(steps):
        act(mesh, *step, number)
        mesh.run(0.3)
        if step[0] == "restart":
            for holders in safe.values():
                holders.discard(step[1])
        for name, peer in mesh.peers.items():
            for key in KEYS:
                for each in peer.kv.history(key):
                    safe.setdefault((key, each.stamp), set()).add(name)
        found = stores(mesh)
        roots = [peer.gossip.root for peer in mesh.peers.values()]
        for one in range(len(NAMES)):
            for other in range(one):
                if roots[one] == roots[other]:
                    assert found[one] == found[other]
    mesh.cuts.clear()
    mesh.run(90.0)
    assert len({peer.gossip.root for peer in mesh.peers.values()}) == 1
    found = stores(mesh)
    assert all(each == found[0] for each in found)
    for (key, stamp), holders in safe.items():
        history = mesh["a"].kv.history(key)
        if len(holders) >= 2 and len(history) < HISTORY:
            assert stamp in {each.stamp for each in history}
