"""Limits the file descriptors of this process."""

import os
import resource
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def descriptor_limit(limit: int) -> Iterator[None]:
    """Lower the limit of open descriptors; descriptors above it stay open."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


@contextmanager
def no_descriptors() -> Iterator[None]:
    """Refuse any further descriptor to this process; it can reuse one that it closes."""
    # The system assigns the lowest free number, if that is below the limit.
    free = os.open(os.devnull, os.O_RDONLY)
    os.close(free)
    with descriptor_limit(free):
        yield
