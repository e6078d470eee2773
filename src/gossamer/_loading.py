"""Imports a peer's code without the garbage collector, which would take a tenth of the time.

Nearly all objects that an import creates live as long as the process, yet the collector would
examine each of them in all three generations. The program's own settings of it do not change.
"""

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def without_collections() -> Iterator[None]:
    """Pause the collector, and then move the new objects to its oldest generation."""
    if not gc.isenabled():
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        # `unfreeze` would also release the objects that the program has frozen.
        if not gc.get_freeze_count():
            gc.freeze()
            gc.unfreeze()
        gc.enable()
