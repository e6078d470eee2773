"""Whole peers of an earlier release, on the network of a town."""

from importlib import import_module
from random import Random

from virtual.whole_peers import Town

from .versions import importable_version


def earlier_town(town, nursery, release):
    """Return a town whose peers run `release` in `nursery`, and join those of `town`."""
    mesh = import_module(f"{importable_version(release)}.testing").MemoryMesh
    return Town(mesh(town.network, nursery, rng=Random(1), wall=town._mesh._wall, settings={}))
