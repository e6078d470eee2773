"""The command line of Gossamer, which starts with `main`."""

from gossamer._libraries import needs

from .common.garbage import delay_first_collection

delay_first_collection()

with needs("click"):
    from .entry_point import main as main  # importing click would trigger collections
