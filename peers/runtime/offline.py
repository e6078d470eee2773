"""`GOSSAMER_OFFLINE`, the switch that keeps a program's unit tests out of its mesh.

It is no field of `PeerConfig`, since only `from_env` would read that. Once on, it stays on for the
process, because tests clear `os.environ`.
"""

import logging
import os

_VALUE_AT_IMPORT = os.environ.get("GOSSAMER_OFFLINE")
_is_on = False


def is_offline() -> bool:
    """Return whether the switch is on; raises `ConfigError` if its value is no boolean."""
    global _is_on  # noqa: PLW0603 - it applies to the whole process
    if _is_on:
        return True
    value = os.environ.get("GOSSAMER_OFFLINE") or _VALUE_AT_IMPORT
    if value and _is_true(value):
        _is_on = True
        # Not from `system.log`, which would load trio in an attached program.
        logging.getLogger("gossamer").warning(
            "GOSSAMER_OFFLINE is set: this program joins no mesh, nobody can look it up, and its"
            " clients send URLs unchanged"
        )
    return _is_on


def _is_true(value: str) -> bool:
    # Not at the top: an attached program needs no settings of a peer.
    from gossamer.peers.runtime.settings import parse_boolean, unquote

    return parse_boolean("offline", unquote(value) or "false")
