"""`peer.keys` of a peer in another thread; loaded on first use, with the code for encryption."""

from gossamer.peers.model.api import MESH_KEYS
from gossamer.peers.runtime.encryption import KeyActions

from ._proxies import ProxiedMethod, ThreadProxy


class RemoteKeys(ThreadProxy[KeyActions]):
    """`KeyActions` from any thread."""

    _operations = MESH_KEYS

    list = ProxiedMethod(KeyActions.list)
    add = ProxiedMethod(KeyActions.add)
    add_plain = ProxiedMethod(KeyActions.add_plain)
    use = ProxiedMethod(KeyActions.use)
    remove = ProxiedMethod(KeyActions.remove)
