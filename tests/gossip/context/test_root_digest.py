"""The fingerprint of a peer's members and records."""

from virtual.cores import NOW, about, context


def test_equal_knowledge_has_equal_digests() -> None:
    """Two peers that list each other and have the same parts have equal digests."""
    a, b = context("a"), context("b")
    assert a.digest.value != b.digest.value
    for one, other in ((a, b), (b, a)):
        one.table.put(other.me.update(), NOW)
    assert a.digest.value == b.digest.value
    for one in (a, b):
        one.store.append(one.store.open("o", 7), [("k", b"v")])
    assert a.digest.value == b.digest.value


def test_members_and_parts_have_eight_bytes_each() -> None:
    """A changed part leaves the members' half of the root unchanged, and the reverse."""
    peer = context("a")
    before = peer.digest.value
    peer.store.append(peer.store.open("a", 7), [("k", b"v")])
    with_part = peer.digest.value
    assert (with_part[:8], with_part[8:] == before[8:]) == (before[:8], False)
    peer.table.put(about("b"), NOW)
    assert (peer.digest.value[8:], peer.digest.value[:8] == before[:8]) == (with_part[8:], False)


def test_this_peer_counts_while_it_has_not_left() -> None:
    """A peer's own epoch and incarnation are part of its digest until it has left."""
    peer = context("a")
    roots = {peer.digest.value}
    peer.me.incarnation = 1
    roots.add(peer.digest.value)
    peer.me.epoch += 1
    roots.add(peer.digest.value)
    peer.me.left = True
    assert peer.digest.value == bytes(16)
    assert len(roots) == 3
