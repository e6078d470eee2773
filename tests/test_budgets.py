"""Ceilings for what makes the code hard to inherit. They may only fall.

When a test fails, simplify what you added. When you get below a ceiling, lower it.
"""

import ast
from functools import cache
from pathlib import Path

import pytest

pytestmark = pytest.mark.long

_ROOT = Path(__file__).parents[1]

MAX_DENSE_FUNCTIONS = 47
MAX_LARGE_CLASSES = 24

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
        (f"{path.relative_to(_ROOT)}:{node.lineno} {node.name}", node)
        for folder in ("gossip", "peers", "cli", "simulations")
        for path in sorted((_ROOT / folder).rglob("*.py"))
        for node in _nested_definitions(ast.parse(path.read_bytes()))
    ]


def _reaching(limit, kind, measure):
    sizes = ((place, measure(node)) for place, node in _definitions() if isinstance(node, kind))
    return [f"{place}: {size}" for place, size in sizes if size >= limit]


def test_dense_functions():
    dense = _reaching(_DENSE_BRANCHES, _FUNCTIONS, _branches)
    assert len(dense) <= MAX_DENSE_FUNCTIONS, "\n".join(dense)


def test_classes_with_many_attributes():
    large = _reaching(_LARGE_ATTRIBUTES, ast.ClassDef, _attributes)
    assert len(large) <= MAX_LARGE_CLASSES, "\n".join(large)
