"""The read-only mappings in results, which all callers share.

They are dicts, since `json`, `dataclasses.asdict` and web frameworks refuse other mappings.
Every copy of one is a plain dict, so no pickle names its class.
"""

from collections.abc import Iterable, Mapping
from typing import Any, NoReturn


class ReadOnlyDict(dict[str, Any]):
    """A dict that refuses changes; `read_only` makes one."""

    __slots__ = ()

    def __new__(cls, *items: Any, **named: Any) -> Any:
        """Return a plain dict: `asdict` copies a dict by calling its class."""
        return dict(*items, **named)

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)

    def _refuse(self, *_: object, **__: object) -> NoReturn:
        raise TypeError("this dict is read-only: change its copy() instead")

    __setitem__ = __delitem__ = __ior__ = _refuse
    clear = pop = popitem = setdefault = update = _refuse


_EMPTY = dict.__new__(ReadOnlyDict)


def read_only[Value](
    items: Mapping[str, Value] | Iterable[tuple[str, Value]] = (),
) -> Mapping[str, Value]:
    """Return a read-only dict of these items."""
    if not items:
        return _EMPTY
    mapping = dict.__new__(ReadOnlyDict)
    dict.update(mapping, items)
    return mapping
