"""Keeps a running peer from loading the files of another release.

A peer imports most features on first use. If its installation was replaced meanwhile, old and new
code would mix, with any result. So such an import is refused: the feature is unavailable, all else
keeps working, and the peer reports that it needs a restart.
"""

import logging
import sys
import time
from pathlib import Path

from gossamer.peers.model import FailingComponent

_log = logging.getLogger("gossamer")


class _Installation:
    """A finder of modules that finds none, but can refuse those of Gossamer."""

    def __init__(self) -> None:
        # This file has the version, so every installer replaces it.
        self._marker = Path(sys.modules["gossamer"].__file__ or "")
        self._identity: object = None
        self._is_guarded = False
        self.trouble: FailingComponent | None = None

    def guard(self) -> None:
        """Refuse imports once the files change; only for a process that a peer has to itself."""
        if not self._is_guarded:
            self._identity, self._is_guarded = self._identify(), True
            sys.meta_path.insert(0, self)

    def find_spec(self, name: str, *_: object, **__: object) -> None:
        """As a finder of `sys.meta_path`."""
        if name.startswith("gossamer."):
            self.require(name)

    def require(self, name: str) -> None:
        """Raise `ImportError` if a module or another file of the package must not be read now."""
        if self._is_guarded and self._identify() != self._identity:
            error = ImportError(f"the files of Gossamer have changed before {name} was loaded")
            self.explain(error)
            raise error

    def explain(self, error: BaseException | None) -> str | None:
        """Report an error that a restart would cure, and return a message; None for any other."""
        if not (self._is_guarded and isinstance(error, ImportError)):
            return None
        reason = (
            "this peer cannot load some of its code, since its installation has changed: restart it"
        )
        if self.trouble is None:
            _log.error("%s (%s)", reason, error)
            self.trouble = FailingComponent("installation", True, 1, time.time(), reason)
        return reason

    def _identify(self) -> object:
        try:
            status = self._marker.stat()
        except OSError:
            return None
        return status.st_ino, status.st_mtime_ns, status.st_size


installation = _Installation()
