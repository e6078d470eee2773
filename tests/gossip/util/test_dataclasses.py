"""Dataclasses that are cheap to import."""

import copy
import inspect
from dataclasses import FrozenInstanceError, dataclass, field, replace

import pytest

from gossamer.gossip.util import frozen, late_dataclass, slotted


@slotted
class Basket:
    """Has a value of each kind."""

    name: str
    size: int = 3
    eggs: list[str] = field(default_factory=list)


@frozen
class Point:
    """Can be in a set."""

    x: int
    y: int = 0


class Named(Point):
    """Calls the constructor of its base first."""

    def __init__(self, name: str, x: int) -> None:
        super().__init__(x)
        self.name = name


def test_an_object_has_its_values_and_defaults() -> None:
    """No two objects share a default list."""
    first, second = Basket("a", eggs=["egg"]), Basket(name="b")
    assert (first.name, first.size, first.eggs) == ("a", 3, ["egg"])
    assert (second.name, second.size, second.eggs) == ("b", 3, [])
    assert replace(second, name="c") == Basket("c")
    assert repr(second) == "Basket(name='b', size=3, eggs=[])"


def test_only_fixed_objects_have_a_hash() -> None:
    """Equal ones have the same, and lists must not be in a set."""
    assert len({Point(1), Point(1, 0), Point(2)}) == 2
    assert Basket.__hash__ is None


def test_a_subclass_may_call_the_constructor_first() -> None:
    """The constructor of the base fills in its defaults."""
    assert (Named("a", 5).x, Named("b", 6).name) == (5, "b")


@late_dataclass(frozen=True, slots=True, kw_only=True)
class Order:
    """Users get objects of this class."""

    item: str
    secret: str = field(default="", repr=False)
    notes: list[str] = field(default_factory=list, compare=False)

    def __post_init__(self) -> None:
        if not self.item:
            raise ValueError("an order needs an item")


@dataclass(frozen=True)
class Express(Order):
    """A program's own subclass."""

    hours: int = 1


def test_a_late_dataclass_is_a_fixed_dataclass() -> None:
    """It obeys the options of its fields, and refuses changes."""
    order = Order(item="tea", secret="s", notes=["hot"])
    assert repr(order) == "Order(item='tea', notes=['hot'])"
    assert order == Order(item="tea", secret="s") == copy.copy(order)
    assert len({order, replace(order, notes=[]), Order(item="tea")}) == 2
    assert order != replace(order, item="milk")
    with pytest.raises(FrozenInstanceError):
        order.item = "milk"  # type: ignore[misc]
    with pytest.raises(FrozenInstanceError):
        del order.item
    with pytest.raises(ValueError, match="needs an item"):
        Order(item="")


def test_a_program_may_derive_a_fixed_dataclass() -> None:
    """It has the fields of both."""
    assert Express(item="tea", hours=2) == replace(Express(item="tea"), hours=2)


def make_parcel() -> type:
    class Parcel:
        """Has a field with each option."""

        item: str
        size: int = 3
        notes: list[str] = field(default_factory=list, hash=False)
        to: str = field(kw_only=True)
        secret: str = field(default="", kw_only=True, repr=False, compare=False)

    return Parcel


def test_the_methods_are_those_that_dataclass_writes() -> None:
    """Users see the signature in `help`, and the rest in their own tests."""
    ours = late_dataclass(frozen=True, slots=True)(make_parcel())
    theirs = dataclass(frozen=True, slots=True)(make_parcel())
    assert str(inspect.signature(ours)) == str(inspect.signature(theirs))
    one, other = (kind("tea", notes=["hot"], to="a", secret="s") for kind in (ours, theirs))
    assert (repr(one), hash(one)) == (repr(other), hash(other))
    assert one == replace(one, secret="") != replace(one, notes=[])
    assert one != other
    with pytest.raises(TypeError, match=r"Parcel.__init__\(\) missing 1 required keyword-only"):
        ours("tea")


def test_a_field_without_a_default_must_come_first() -> None:
    """Otherwise it would get the default of the field before it."""

    class Wrong:
        size: int = 3
        name: str

    with pytest.raises(TypeError, match="without a default"):
        slotted(Wrong)
