"""Dataclasses that are cheap to import: `slotted`, `frozen`, and `late_dataclass` for users.

`dataclass` writes and compiles the code of each method anew for each class, and twice as much if it
is frozen. A peer has over a hundred classes of events, messages and records, so this took a quarter
of its start. Here, `dataclass` writes a method when it is first used: most classes stand for rare
events, which a peer may never have. `slotted` and `frozen` also share the methods that compare and
print.

Users get objects of a `late_dataclass`, which `copy` and `pickle` support fully.
"""

from collections.abc import Callable
from dataclasses import MISSING, FrozenInstanceError, dataclass, field, fields, make_dataclass
from operator import attrgetter
from typing import TYPE_CHECKING, Any, TypeVar, dataclass_transform

__all__ = ("frozen", "late_dataclass", "slotted")

Made = TypeVar("Made")


def _is_equal(self: Any, other: Any) -> object:
    if type(self) is not type(other):
        return NotImplemented
    return self._values(self) == self._values(other)


def _show(self: Any) -> str:
    fields = ", ".join(f"{name}={getattr(self, name)!r}" for name in self.__slots__)
    return f"{type(self).__qualname__}({fields})"


class _Late:
    """A method that `dataclass` writes when it is first used, and that then replaces this one."""

    def __init__(self, kind: type[Any], name: str, *, is_fixed: bool = False) -> None:
        self._kind = kind
        self._name = name
        self._is_fixed = is_fixed

    def __get__(self, made: object, owner: type[Any] | None = None) -> Any:
        kind, name = self._kind, self._name
        namespace: dict[str, object] = {"__doc__": name}  # as in `_make`
        if hasattr(kind, "__post_init__"):
            # The constructor calls this method of the object if its class has one.
            namespace["__post_init__"] = None
        written = make_dataclass(
            kind.__name__,
            [(each.name, each.type, each) for each in fields(kind)],
            namespace=namespace,
            init=name == "__init__",
            repr=name == "__repr__",
            eq=name == "__eq__",
            unsafe_hash=name == "__hash__",
            frozen=self._is_fixed,
        )
        method = vars(written)[name]
        setattr(kind, name, method)
        return method.__get__(made, owner)


def _make(kind: type[Any], *, has_hash: bool) -> Any:
    # Without a text, `dataclass` would describe the constructor, which takes up to 4 ms.
    kind.__doc__ = kind.__doc__ or kind.__name__
    made: Any = dataclass(slots=True, init=False, eq=False, repr=False)(kind)
    made.__init__ = _Late(made, "__init__")
    made.__hash__ = _Late(made, "__hash__") if has_hash else None
    made.__eq__, made.__repr__ = _is_equal, _show
    made._values = attrgetter("__class__", *made.__slots__)
    return made


@dataclass_transform(field_specifiers=(field,))
def slotted(kind: type[Made]) -> type[Made]:
    """Make a class as `dataclass(slots=True)` does.

    It cannot inherit fields, and comparing and printing it ignores the options of its fields.
    """
    made: type[Made] = _make(kind, has_hash=False)
    return made


@dataclass_transform(field_specifiers=(field,), frozen_default=True)
def frozen(kind: type[Made]) -> type[Made]:
    """As `slotted`, for objects that never change, and so have a hash.

    Only type checkers refuse to change them: the check at run time would make creating an object
    take 2.5 times as long.
    """
    made: type[Made] = _make(kind, has_hash=True)
    return made


def _refuse_change(self: Any, name: str, *value: object) -> None:
    if name in self.__dataclass_fields__:
        raise FrozenInstanceError(f"cannot change field {name!r}: use dataclasses.replace")
    # A program's own subclass may have further attributes.
    change: Callable[..., None] = object.__setattr__ if value else object.__delattr__
    change(self, name, *value)


@dataclass(frozen=True, slots=True)
class _Fixed:
    """Has the method for `copy` and `pickle`, which is the same in all fixed dataclasses."""


def _set_state(self: Any, state: list[object]) -> None:
    """Restore an object; the pickle of an earlier version lacks the fields that were added."""
    for number, each in enumerate(fields(self)):
        if number < len(state) or each.default is not MISSING:
            value = state[number] if number < len(state) else each.default
            object.__setattr__(self, each.name, value)


def _late_dataclass(
    *, frozen: bool, slots: bool, kw_only: bool = False
) -> Callable[[type[Made]], type[Made]]:
    """Make a class as `dataclass(frozen=True, slots=True)` does; it cannot inherit fields."""
    assert (frozen, slots) == (True, True), "use dataclass for other classes"

    def make(kind: type[Made]) -> type[Made]:
        made: Any = dataclass(slots=True, init=False, eq=False, repr=False, kw_only=kw_only)(kind)
        for name in ("__init__", "__repr__", "__eq__", "__hash__"):
            setattr(made, name, _Late(made, name, is_fixed=True))
        made.__setattr__ = made.__delattr__ = _refuse_change
        made.__getstate__, made.__setstate__ = vars(_Fixed)["__getstate__"], _set_state
        # A program may derive a fixed dataclass of its own.
        made.__dataclass_params__.frozen = True
        fixed: type[Made] = made
        return fixed

    return make


# Type checkers know the rules for dataclasses only by this name.
if TYPE_CHECKING:
    from dataclasses import dataclass as late_dataclass
else:
    late_dataclass = _late_dataclass
