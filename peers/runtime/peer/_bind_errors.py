"""Turns a failure to bind a socket into an error that names the setting to change."""

import errno

from gossamer.gossip import compose, the_setting
from gossamer.peers.inputs.windows import PORT_TAKEN
from gossamer.peers.model import ConfigError, format_address
from gossamer.peers.system.process import RAISE


def is_taken(error: Exception) -> bool:
    """Whether binding has failed because another socket uses the port."""
    return isinstance(error, OSError) and error.errno in PORT_TAKEN


def bind_error(field: str, host: str, port: int, error: Exception) -> ConfigError:
    """Return the error for an address that cannot be bound, which names the setting to change."""
    code = error.errno if isinstance(error, OSError) else None
    match code:
        case _ if code in PORT_TAKEN:
            reason = f"port {port} is taken on {host}"
        case errno.EADDRNOTAVAIL:
            reason = f"{host} is not an address of this host"
        case errno.EACCES | errno.EPERM:
            reason = f"port {port} on {host} needs more permissions"
        case errno.EMFILE | errno.ENFILE:
            return ConfigError(field, f"no file descriptor is left for {field}: {RAISE}")
        case _:
            cause = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
            reason = f"{field} {format_address((host, port))} cannot be used ({cause})"
    refusal = ConfigError(field, compose(f"{reason}: choose another with ", the_setting(field)))
    refusal.is_in_use = is_taken(error)
    return refusal
