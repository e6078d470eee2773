"""Makes errors name what the user wrote, or probably meant ("did you mean")."""

import re
from collections.abc import Collection, Iterable, Mapping

# Names of settings in a sentence: after "the setting", as its first word, or before an address.
_SETTING = r"the setting (\w+)"
_NAMED = r"the setting (\w+)|(?:^|(?<=; also, ))(\w+)(?= )|(?<= and )(\w+)(?= \S+:\d)"


def rename_settings(sentence: str, names: Mapping[str, str], *, everywhere: bool = True) -> str:
    """Replace the names of settings in a sentence by what the user wrote: a flag or a variable.

    Without `everywhere`, only after "the setting", for sentences that other peers may have sent.
    """
    pattern = _NAMED if everywhere else _SETTING
    return re.sub(pattern, lambda found: names.get(found[found.lastindex or 0], found[0]), sentence)


def suggest(name: str, known: Collection[str]) -> str:
    """Return the end of an error about an unknown name: the one that was meant, or all of them."""
    near = nearest(name, known)
    return f"expected one of {', '.join(known)}" if near is None else f"did you mean {near}?"


def nearest(name: str, known: Iterable[str]) -> str | None:
    """Return the known name that a user probably meant, or None."""
    from difflib import get_close_matches  # loaded only after a mistake

    return next(iter(get_close_matches(name, known, n=1)), None)
