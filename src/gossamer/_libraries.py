"""Tells users how to install a missing extra."""

from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def needs_extra(module: str, extra: str) -> Iterator[None]:
    """Name the extra to install, if an import in the block finds no module."""
    try:
        yield
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(
            f"{module} needs {error.name}: {install_advice(extra)}", name=error.name
        ) from error


def install_advice(extra: str) -> str:
    """Return how to install an extra, as the end of a sentence.

    It has no command with our name, which an installer would look up on PyPI, where it is not ours.
    """
    return (
        f"reinstall Gossamer with the extra {extra!r}, from its checkout or from Git;"
        " docs/start/install.md has the commands"
    )
