"""A peer for programs that do not run on trio: with threads, and on asyncio."""

from gossamer.gossip import set_module
from gossamer.peers.model import WaitTimeout as WaitTimeout

from ._blocking import (
    ThreadedEventWatch as ThreadedEventWatch,
    ThreadedPeer as ThreadedPeer,
    ThreadedWatch as ThreadedWatch,
    await_start as await_start,
    blocking_view as blocking_view,
    end as end,
    run_in_thread as run_in_thread,
    start_peer as start_peer,
    start_peer_in as start_peer_in,
)
from ._peer_methods import PeerMethods as PeerMethods
from ._proxies import (
    AsyncioProxy as AsyncioProxy,
    BlockingProxy as BlockingProxy,
    ProxiedAsyncMethod as ProxiedAsyncMethod,
    ProxiedMethod as ProxiedMethod,
    ProxiedProperty as ProxiedProperty,
    ThreadProxy as ThreadProxy,
)
from ._thread import PeerThread as PeerThread, close_when_reloading as close_when_reloading
from ._thread_bridge import ThreadBridge as ThreadBridge

set_module("gossamer", ThreadedPeer)
