"""The command line of Gossamer, which starts with `main`."""

from .common.garbage import delay_first_collection

delay_first_collection()

from .entry_point import main as main  # noqa: E402 - importing click would trigger collections
