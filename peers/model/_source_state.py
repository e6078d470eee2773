"""What peers tell each other about their remote sources, such as the Kubernetes API."""

from typing import NamedTuple


class SourceState(NamedTuple):
    """The state of one source at one peer."""

    group: str = ""
    """The same at all peers that read the same list, its replicas; empty if there are no others."""
    version: int = 0
    """The version of the list that the peer has registered; 0 if it is unknown."""
    is_current: bool = False
    """Whether the peer follows the changes of the list."""
    origin: str = ""
    """The same at all peers that read one API, even if they name or select its entries differently;
    empty if there are no others."""


class SourceReplica(NamedTuple):
    """Another peer that reads the same list."""

    peer: str
    version: int
    is_current: bool
    is_live: bool
    is_listed: bool
    """Whether lookups may still show its instances."""
