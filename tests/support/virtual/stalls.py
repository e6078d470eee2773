"""Simulated peers that stall again and again, as beside a thread that holds the GIL."""

from gossamer.gossip import Doubt, DoubtChanged


def keep_stalling(mesh, peer, stall, calm, rng, *, jitter=0.0):
    """Pause a peer for up to `stall` seconds, let it run for about `calm`, and so on.

    The first stall begins at a random moment. `jitter` shortens each duration by up to this share.
    """

    def later(seconds, action):
        mesh.clock.call_at(mesh.now + seconds, lambda _: peer.running and action(), None)

    def pause():
        peer.pause()
        later(stall * (1 - jitter * rng.random()), resume)

    def resume():
        peer.resume()
        later(calm * (1 - jitter * rng.random()), pause)

    later((stall + calm) * rng.random(), pause)


def avoids(peer, member):
    """Return whether callers at a peer avoid the instances of a member."""
    if not peer.gossip.members[member.name].status.living:
        return True
    doubts = (event for _, event in reversed(peer.history) if isinstance(event, DoubtChanged))
    return bool(next((each.doubt for each in doubts if each.name == member.name), Doubt.NONE))
