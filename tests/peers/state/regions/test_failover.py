"""Which region serves a service with the traffic rule `failover`, and when that changes."""

from math import inf

import pytest
from virtual.regions import Regions

from gossamer.peers import Registration


class Shop(Regions):
    """Three regions of one bridge each; the callers are in eu, and the others have `orders`."""

    def __init__(self, rule: str, **of_us) -> None:
        super().__init__()
        self.eu = self.add("eu", 1, 1)[0]
        self.add("ap", 1, 1)
        self.add("us", 1, 1, **of_us)
        self.settle()
        self.set_rule(rule)
        self.failover = self._of[self.eu].regions.failover
        self.up("ap", "us", "eu")
        self.mesh.run_for(2.5)

    def set_rule(self, rule: str) -> None:
        value = rule if rule == "none" else f'failover = "{rule}"'
        self.store(self.eu).put("gossamer/failover/orders", value, now=self.eu.now, by="test")
        self.eu.drain()

    def up(self, *regions: str, status: str = "UP") -> None:
        wanted = Registration(service="orders", id="a", port=80, status=status)
        for each in regions:
            self.act(self.peers[each][0], lambda registry, now: registry.register(wanted, now))

    def down(self, *regions: str) -> None:
        self.up(*regions, status="DOWN")

    def serving(self) -> list[str]:
        return [each.region or "eu" for each in self.failover.lookup("orders")]

    def seconds_until(self, region: str) -> float:
        began = self.mesh.now
        self.mesh.run_until(lambda: self.serving() == [region], 100, step=0.05)
        return self.mesh.now - began

    def set_distances(self, **milliseconds: int) -> None:
        directory = self._of[self.eu].regions.started
        directory.distance = milliseconds.get


def test_while_the_own_region_serves_the_answer_is_the_plain_one():
    shop = Shop("us")
    assert shop.failover.lookup("orders") == shop[shop.eu].lookup("orders")
    assert shop.failover.lookup("other") == shop[shop.eu].lookup("other")
    assert shop.failover.deadline == inf


def test_calls_leave_at_once_in_the_order_of_the_rule():
    shop = Shop("mars,us,ap")
    shop.down("eu")
    assert shop.serving() == ["us"]
    assert not shop.failover.lookup("orders").degraded
    assert shop.failover.lookup("orders") is shop.failover.lookup("orders")
    assert not shop[shop.eu].lookup("orders")
    shop.down("us")
    assert shop.seconds_until("ap") < 0.2


def test_a_reader_before_the_deciding_turn_finds_the_other_region():
    shop = Shop("us")
    shop[shop.eu].deregister("orders", "a", shop.eu.now)
    assert shop.serving() == ["us"]


def test_a_region_outside_the_rule_is_not_used():
    shop = Shop("us")
    shop.down("eu", "us")
    shop.mesh.run_for(0.2)
    assert shop.serving() == []


def test_a_region_that_is_not_routed_is_passed_over():
    shop = Shop("us,ap", routed=False)
    shop.down("eu")
    assert shop.serving() == ["ap"]


@pytest.mark.long
def test_the_hold_grows_while_instances_come_and_go():
    shop, holds = Shop("us"), []
    for calm in (0, 0, 0, 121):
        shop.mesh.run_for(calm)
        shop.down("eu")
        shop.up("eu")
        holds.append(shop.seconds_until("eu"))
    assert holds == pytest.approx([2, 4, 8, 2], abs=0.06)


def test_an_instance_that_goes_within_the_hold_gets_no_calls():
    shop = Shop("us")
    for _ in range(5):
        shop.down("eu")
        shop.up("eu")
        shop.mesh.run_for(1.5)
        assert shop.serving() == ["us"]


def test_the_hold_ends_when_the_other_region_has_nothing():
    shop = Shop("us")
    shop.down("eu")
    shop.up("eu")
    shop.down("us")
    assert shop.seconds_until("eu") < 0.2


def test_a_lost_region_comes_last_and_returns_after_the_hold():
    shop = Shop("us,ap")
    shop.down("eu")
    shop.cut_off("us")
    shop.seconds_until("ap")
    shop.down("ap")
    assert shop.seconds_until("us") < 0.2
    assert [each.code for each in shop.failover.lookup("orders").reasons] == ["region-lost"]
    shop.up("ap")
    assert shop.seconds_until("ap") < 0.2
    shop.mesh.heal()
    shop.settle()
    assert shop.serving() == ["ap"]
    shop.seconds_until("us")


@pytest.mark.parametrize(("ap", "later"), [(90, "us"), (70, "ap")])
def test_nearest_moves_only_to_a_region_that_is_clearly_nearer(ap: int, later: str):
    shop = Shop("nearest")
    shop.set_distances(ap=ap, us=100)
    shop.down("ap")
    shop.mesh.run_for(0.2)
    shop.down("eu")
    shop.up("ap")
    shop.mesh.run_for(5)
    assert shop.serving() == [later]


def test_a_new_rule_holds_at_once():
    shop = Shop("us,ap")
    shop.down("eu")
    shop.set_rule("ap,us")
    assert shop.serving() == ["ap"]
    shop.set_rule("none")
    assert shop.serving() == []


def test_subscribers_hear_each_change_with_a_higher_index():
    shop, heard = Shop("us"), []
    subscription = shop._of[shop.eu].regions.subscribe_failover(
        shop[shop.eu], "orders", heard.append
    )
    steps = [
        lambda: shop.down("eu"),
        lambda: shop.register(shop.peers["us"][0], "orders", "b"),
        lambda: shop.up("eu"),
        lambda: shop.seconds_until("eu"),
        lambda: shop.down("eu"),
        lambda: shop.set_rule("none"),
    ]
    for step in steps:
        before = subscription.index
        heard.clear()
        step()
        shop.mesh.run_for(0.2)
        assert set(heard) == {"orders"}
        assert shop.failover.lookup("orders").index == subscription.index > before


@pytest.mark.long
@pytest.mark.parametrize("rule", ["nearest", "ap,us"])
def test_calls_leave_a_region_without_a_direct_path(rule):
    shop = Shop(rule)
    shop.down("eu")
    shop.seconds_until("ap")
    shop.mesh.cut([shop.outer[shop.eu]], [shop.outer[shop.peers["ap"][0]]])
    assert shop.seconds_until("us") < 12
