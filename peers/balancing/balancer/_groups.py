"""Chooses a group of instances, for a client that balances within the group by itself."""

from typing import Any

from gossamer.gossip import show_value
from gossamer.peers.model import BadInput, Filter, Finder, Instance

from ._balancer import Balancer

Groups = list[list[Instance]]
"""The instances that get calls: one group, or two if there is a canary."""


class _PortFilter(Filter):
    """Also requires a named port. That must precede ranks, canaries, subsets and failover."""

    port: str

    @property
    def is_subset(self) -> bool:
        return True

    def select(self, instances: tuple[Instance, ...]) -> tuple[Instance, ...]:
        return tuple(
            instance for instance in super().select(instances) if self.port in instance.ports
        )

    def __str__(self) -> str:
        others = super().__str__()
        start = f"{others} and" if others else "with"
        return f"{start} a port named {self.port!r}"


class GroupBalancer(Balancer):
    """A balancer that learns no results, and so ejects nothing; for one thread at a time."""

    def __init__(self, peer: Finder, service: str, port: str | None, **selection: Any) -> None:
        """`port` names a port that instances must have; raises `BadInput`."""
        if port == "" or not isinstance(port, str | None):
            raise BadInput(
                "port", f"port must be the name of a port, such as 'grpc', not {show_value(port)}"
            )
        self._port = port
        self._pickers: object = None
        self._groups: Groups = []
        super().__init__(peer, service, policy="random", eject_after=0, slow_start=0, **selection)

    def choose_group(self) -> tuple[Instance, Groups]:
        """Return a random member of the next call's group, and all groups.

        The list of groups is the same object until the service changes. Raises `NoInstanceError`.
        """
        attempt, began = self.begin(None, ())
        self.end(attempt, began, None)
        if (pickers := self._pool.pickers) is not self._pickers:
            self._groups = [[target.instance for target in picker.targets] for picker in pickers]
            self._pickers = pickers
        return attempt.instance, self._groups

    def _narrow(self, given: Filter) -> Filter:
        if self._port is None:
            return given
        narrowed = _PortFilter(*given)
        narrowed.port = self._port
        return narrowed
