"""Classes whose methods are written when they are first used."""

import copy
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
    """The first object is made as all later ones, and no two share a default list."""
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
    """The constructor that is written then belongs to the base."""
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
