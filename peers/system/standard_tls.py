"""TLS contexts that trust only the authorities that they are given.

truststore and pip-system-certs replace `ssl.SSLContext` with a subclass that adds the system's
authorities at each handshake. Users install them for outgoing connections, which therefore keep
`ssl.SSLContext`. Whatever decides who may connect to us uses `StandardContext`.
"""

import ssl
from typing import TYPE_CHECKING  # noqa: TID251

if TYPE_CHECKING:
    _Original = ssl.SSLContext
    _Native = ssl.SSLContext
else:
    _Original = next(base for base in ssl.SSLContext.__mro__ if base.__module__ == "ssl")
    _Native = _Original.__base__


class StandardContext(_Original):
    """The standard library's `SSLContext`, even if another library has replaced that name."""

    # The original's setters call `super(SSLContext, SSLContext)`, and recurse after a replacement.
    maximum_version = _Native.maximum_version
    minimum_version = _Native.minimum_version
    options = _Native.options
    verify_flags = _Native.verify_flags
    verify_mode = _Native.verify_mode
