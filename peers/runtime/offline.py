"""`GOSSAMER_OFFLINE`, the switch that keeps a program's unit tests out of its mesh.

It is no field of `PeerConfig`, since only `from_env` would read that. Once on, it stays on for the
process, because tests clear `os.environ`.

Without the variable and the setting `gossamer_offline`, pytest's own process is offline until the
end of its run.
"""

import logging
import os
import sys

OFFLINE_TEST = (
    "this test is offline: register the service in the test, or set gossamer_offline = false in"
    " pytest's settings"
)
"""The remedy for a service that a test misses, while `is_offline_by_default`."""

_VALUE_AT_IMPORT = os.environ.get("GOSSAMER_OFFLINE")
_PLUGIN = "gossamer.pytest_plugin"
_is_on = False


def is_offline() -> bool:
    """Return whether the switch is on; raises `ConfigError` if its value is no boolean.

    Ask only where the result makes a difference: pytest then reports that the run went offline.
    """
    global _is_on  # noqa: PLW0603 - it applies to the whole process
    if _is_on:
        return True
    value = os.environ.get("GOSSAMER_OFFLINE") or _VALUE_AT_IMPORT
    if not value and is_offline_by_default():
        sys.modules[_PLUGIN]._run.went_offline = True
        return True
    if value and _is_true(value):
        _is_on = True
        # Not from `system.log`, which would load trio in an attached program.
        logging.getLogger("gossamer").warning(
            "GOSSAMER_OFFLINE is set: this program joins no mesh, nobody can look it up, and its"
            " clients send URLs unchanged"
        )
    return _is_on


def is_offline_by_default() -> bool:
    """Return whether pytest runs, and has started with neither its setting nor the variable."""
    plugin = sys.modules.get(_PLUGIN)
    return plugin is not None and plugin._run.is_offline_by_default


def _is_true(value: str) -> bool:
    # Not at the top: an attached program needs no settings of a peer.
    from gossamer.peers.runtime.settings import parse_boolean, unquote

    return parse_boolean("offline", unquote(value) or "false")
