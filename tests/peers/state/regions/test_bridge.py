"""Bridges copy what a region exports, and the copies of several bridges give one answer."""

from virtual.regions import Regions


def two_regions(**settings):
    world = Regions()
    eu, us = world.add("eu"), world.add("us", **settings)
    world.settle()
    return world, eu, us


def test_an_instance_comes_and_goes_in_the_other_region():
    world, eu, us = two_regions()
    world.register(us[2], "orders", "a")
    world.mesh.run_until(lambda: world.imported(eu[2], "us", "orders"), 0.1)
    world.act(us[2], lambda registry, now: registry.deregister("orders", "a", now))
    world.mesh.run_until(lambda: not world.imported(eu[2], "us", "orders"), 0.1)
