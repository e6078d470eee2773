"""Ceilings for what makes the code hard to inherit. They may only fall.

When a test fails, simplify what you added. When you get below a ceiling, lower it.
They take seconds, but lack the mark `long`, so that `make test` checks them before each commit.
"""

import ast
from functools import cache
from pathlib import Path

_ROOT = Path(__file__).parents[1]

MAX_DENSE_FUNCTIONS = 47
# The classes with 20 or more attributes, and how many each may have.
LARGE_CLASSES = {
    "gossip/_inbound_datagrams.py InboundDatagrams": 24,
    "gossip/context/_exchange.py Exchange": 23,
    "gossip/context/_mesh_clock.py MeshClock": 20,
    "gossip/dissemination/_tree_broadcast.py Broadcaster": 23,
    "gossip/membership/_prober.py Prober": 28,
    "gossip/sync/_push_pull.py SyncExchange": 36,
    "peers/fronts/xds/_client_streams.py XdsClient": 31,
    "peers/runtime/peer/_driver.py Driver": 20,
    "peers/runtime/peer/_lifecycle.py Lifecycle": 28,
    "peers/runtime/sources/_remote_reconciler.py RemoteReconciler": 25,
    "peers/runtime/storage/_disk_writer.py DiskWriter": 25,
    "peers/sdk/client/_peer_connection.py PeerConnection": 29,
    "peers/sdk/contrib/reconciler.py Reconciler": 26,
    "peers/state/kv/_keyspace.py Keyspace": 28,
    "peers/state/regions/bridge.py Bridge": 23,
    "peers/state/regions/directory.py Directory": 26,
    "peers/state/registry/_registry.py Registry": 25,
    "peers/state/registry/lookups/_lookup_index.py LookupIndex": 21,
    "peers/state/registry/view/_view.py RegistryView": 24,
    "simulations/faithful/_world.py World": 40,
    "simulations/network/_fabric.py Fabric": 21,
}
# These only connect objects, and have an attribute for each.
_WIRING = {"gossip/_components.py Components", "peers/state/registry/_wiring.py RegistryObjects"}

_DENSE_BRANCHES = 20
_LARGE_ATTRIBUTES = 20
_FUNCTIONS = ast.FunctionDef | ast.AsyncFunctionDef


def _branches(function):
    """Return the cyclomatic complexity; unlike ruff, count the branches inside expressions too."""
    count = 1
    for node in ast.walk(function):
        match node:
            case ast.BoolOp(values=operands):
                count += len(operands) - 1
            case ast.comprehension(ifs=conditions):
                count += 1 + len(conditions)
            case ast.If() | ast.IfExp() | ast.match_case() | ast.ExceptHandler() | ast.Assert():
                count += 1
            case ast.For() | ast.AsyncFor() | ast.While():
                count += 1
    return count


def _attributes(definition):
    """Return the number of attributes that the methods of a class set."""
    names = set()
    for node in ast.walk(definition):
        match node:
            case ast.Attribute(ast.Name("self"), name, ast.Store()):
                names.add(name)
    return len(names)


def _nested_definitions(node):
    """Yield the functions and classes in a node; expressions have none, and are most of a tree."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, _FUNCTIONS | ast.ClassDef):
            yield child
        if not isinstance(child, ast.expr):
            yield from _nested_definitions(child)


@cache
def _definitions():
    return [
        (f"{path.relative_to(_ROOT)} {node.name}", node)
        for folder in ("gossip", "peers", "cli", "simulations")
        for path in sorted((_ROOT / folder).rglob("*.py"))
        for node in _nested_definitions(ast.parse(path.read_bytes()))
    ]


def _reaching(limit, kind, measure):
    sizes = ((place, measure(node)) for place, node in _definitions() if isinstance(node, kind))
    return [(place, size) for place, size in sizes if size >= limit]


def test_dense_functions():
    dense = _reaching(_DENSE_BRANCHES, _FUNCTIONS, _branches)
    assert len(dense) <= MAX_DENSE_FUNCTIONS, "\n".join(f"{at}: {size}" for at, size in dense)


def test_no_class_becomes_large_and_no_large_one_grows():
    grown = [
        f"{place}: {size} attributes, at most {ceiling}"
        for place, size in _reaching(_LARGE_ATTRIBUTES, ast.ClassDef, _attributes)
        if place not in _WIRING
        and size > (ceiling := LARGE_CLASSES.get(place, _LARGE_ATTRIBUTES - 1))
    ]
    assert not grown, "\n".join(grown)


def test_each_exception_is_still_a_large_class():
    large = dict(_reaching(_LARGE_ATTRIBUTES, ast.ClassDef, _attributes))
    assert not {*LARGE_CLASSES, *_WIRING} - large.keys()
