"""Keeps Python's garbage collector out of short commands.

Imports create many objects and hardly any garbage, so searching them is wasted CPU time.
"""

import atexit
import gc

# More new objects than a short command creates.
_FIRST_THRESHOLD = 50_000


def delay_first_collection() -> None:
    """Delay the first collection, and restore the usual threshold when it begins."""
    usual = gc.get_threshold()[0]

    def restore(*_: object) -> None:
        gc.callbacks.remove(restore)
        if gc.get_threshold()[0] == _FIRST_THRESHOLD:  # a command may have set its own
            gc.set_threshold(usual)

    gc.set_threshold(_FIRST_THRESHOLD)
    gc.callbacks.append(restore)


def skip_last_collection() -> None:
    """Leave the remaining objects to the operating system when the process exits."""
    atexit.register(gc.freeze)
