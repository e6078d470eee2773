"""The background threads of an attached program."""

import threading
from collections.abc import Callable
from contextlib import suppress


class DaemonThread(threading.Thread):
    """A thread that may end in a forked process, as those of gevent do."""

    def __init__(self, name: str, target: Callable[..., object], *args: object) -> None:
        super().__init__(target=target, args=args, name=name, daemon=True)

    # It is private. After a fork, `threading` has forgotten this thread, and would print an error.
    def _delete(self) -> None:
        with suppress(KeyError):
            super()._delete()  # type: ignore[misc]
