"""Tells the crash of a container from a stop, by its `die` event or by its details."""

from gossamer.peers.model import NORMAL_EXIT_CODES

_NORMAL = frozenset(map(str, NORMAL_EXIT_CODES))
# Without the event of a stop, SIGKILL may be that of a stop that has timed out.
_MAYBE_STOPPED = _NORMAL | {"137"}


def is_crash_event(attributes: object) -> bool:
    """Whether a `die` event that follows no stop signal reports a crash."""
    match attributes:
        case {"containerExitCode": code}:  # Podman need not announce a stop by an event
            return str(code) not in _MAYBE_STOPPED
        case {"exitCode": code}:
            return str(code) not in _NORMAL
    return False


def has_ended(container: object) -> bool:
    """Whether the details of a container say that its process has exited."""
    match container:
        case {"State": {"Status": "exited" | "stopped" | "restarting" | "dead"}}:
            return True
    return False


def has_crashed(container: object) -> bool:
    """Whether the details of a container report a crash, if its events were missed."""
    match container:
        case {"State": {"ExitCode": code, **state}} if has_ended(container):
            return state.get("OOMKilled") is True or str(code) not in _MAYBE_STOPPED
    return False
