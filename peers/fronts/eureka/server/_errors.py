"""Refusals of requests from Eureka's clients: as HTTP errors, and in the log."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from gossamer.peers.model import (
    BadInput,
    Conflict,
    GossamerError,
    NotFound,
    TooLarge,
    Unavailable,
)
from gossamer.peers.system.http import HttpError, current_caller

_log = logging.getLogger("gossamer.http")

_STATUSES: tuple[tuple[type[GossamerError], int], ...] = (
    (NotFound, 404),
    (Conflict, 409),
    (TooLarge, 413),
    (Unavailable, 503),
    (BadInput, 400),
)


@contextmanager
def refusing() -> Iterator[None]:
    """Turn the registry's errors in the block into HTTP's."""
    try:
        yield
    except GossamerError as error:
        for kind, status in _STATUSES:
            if isinstance(error, kind):
                raise HttpError(status, str(error), error.field) from error
        raise HttpError(500, str(error), error.field) from error


def log_refusal(whom: str, error: Exception) -> None:
    """Log why a request is refused, since the client's own log has only the status."""
    extra = {
        "peer": current_caller().peer or None,
        "event": "Refused",
        "kind": ("Refused", "eureka"),
        "about": whom,
    }
    _log.warning("refused %s: %s", whom, error, extra=extra)
