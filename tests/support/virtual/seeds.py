"""How many seeds a test of a simulated mesh uses: few in `make test`, all in a soak."""

import os

SOAK = "GOSSAMER_SOAK" in os.environ


def trial_seeds(count: int, quick: int = 1) -> range:
    """Return a test's seeds: all `count` of them in a soak, else only the first `quick` ones."""
    return range(count if SOAK else quick)
