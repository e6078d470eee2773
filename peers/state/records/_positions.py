"""The position of this peer in an order of all members, which says how long it waits to act.

The first positions are exact, so that the first peers act one after another.
Later ones are estimated from a few members: an exact one costs a hash for each member of the mesh.
"""

from collections.abc import Iterable

_EXACT = 32


def position(are_ahead: Iterable[bool], members: int) -> int:
    """Return how many members come before this peer; `are_ahead` says it for each of them."""
    ahead = 0
    for seen, is_ahead in enumerate(are_ahead, 1):
        ahead += is_ahead
        if ahead == _EXACT:
            return ahead * members // seen
    return ahead
