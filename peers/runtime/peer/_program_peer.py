"""The `Peer` that a program on trio gets, whose plain names are in the program's namespace."""

from operator import attrgetter

from gossamer.peers.model.balancer_hooks import Hooks
from gossamer.peers.runtime.plain_names import follows_own_namespace

from ._peer import Peer


@follows_own_namespace(attrgetter("_literal"))
class ProgramPeer(Peer):
    """Shares all state with a peer, which its fronts go on calling with literal names."""

    __slots__ = ("_literal",)
    _literal: Peer

    def __init__(self, peer: Peer) -> None:
        self.__dict__ = peer.__dict__
        self._literal = peer

    @property
    def _balancer_hooks(self) -> Hooks:
        return self._literal._balancer_hooks
