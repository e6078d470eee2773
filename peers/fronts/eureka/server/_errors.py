"""Refusals of requests from Eureka's clients, as HTTP errors."""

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
from gossamer.peers.system.http import HttpError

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
