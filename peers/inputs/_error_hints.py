"""Makes errors name what the user probably meant ("did you mean")."""

from collections.abc import Collection, Iterable


def suggest(name: str, known: Collection[str]) -> str:
    """Return the end of an error about an unknown name: the one that was meant, or all of them."""
    near = nearest(name, known)
    return f"expected one of {', '.join(known)}" if near is None else f"did you mean {near}?"


def nearest(name: str, known: Iterable[str]) -> str | None:
    """Return the known name that a user probably meant, or None."""
    from difflib import get_close_matches  # loaded only after a mistake

    return next(iter(get_close_matches(name, known, n=1)), None)
