"""Lists the small changes of a source file that `tests/mutation.py` tries."""

import ast
import re
from collections.abc import Iterator, Mapping
from copy import copy
from typing import NamedTuple

_COMPARISONS = {
    ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE, ast.GtE: ast.Gt,
    ast.Eq: ast.NotEq, ast.NotEq: ast.Eq, ast.Is: ast.IsNot, ast.IsNot: ast.Is,
    ast.In: ast.NotIn, ast.NotIn: ast.In,
}  # fmt: skip
_OPPOSITE_CALLS = {"min": "max", "max": "min", "any": "all", "all": "any"}
_TIMER = re.compile(r"(?i)\bnow\b|_at\b|clock|deadline|expir|monotonic|since|sleep|time|until")


class Mutation(NamedTuple):
    """A replacement of one expression or statement."""

    function: str
    line: int
    start: int
    """The offset in the encoded source, like `end`."""
    end: int
    before: str
    after: str
    statement_line: int
    """The first line of the innermost statement that contains the change."""
    is_recovery: bool
    """Whether it is in an `except` block, or its code mentions time."""

    def apply(self, source: bytes) -> bytes:
        return source[: self.start] + self.after.encode() + source[self.end :]


def mutations(source: bytes) -> Iterator[Mutation]:
    """Yield the mutations of all function bodies, in the order of the source."""
    offsets = [0]
    for line in source.splitlines(keepends=True):
        offsets.append(offsets[-1] + len(line))
    for name, function in _functions(ast.parse(source), ""):
        for parent, statement, is_in_handler in _nodes(function):
            for node, replacement in _replacements(parent):
                start = offsets[node.lineno - 1] + node.col_offset
                end = offsets[node.end_lineno - 1] + node.end_col_offset
                before = ast.unparse(node)
                after = ast.unparse(replacement)
                after = f"({after})" if isinstance(node, ast.expr) else after
                is_recovery = is_in_handler or bool(_TIMER.search(before))
                yield Mutation(
                    name, node.lineno, start, end, before, after, statement.lineno, is_recovery
                )


def with_probes(source: bytes, probes: Mapping[int, str]) -> bytes:
    """Return the source with a probe before each statement that begins at one of these lines."""

    class Inserter(ast.NodeTransformer):
        def visit(self, node: ast.AST) -> ast.AST | list[ast.AST]:
            self.generic_visit(node)
            if isinstance(node, ast.stmt) and node.lineno in probes:
                return [*ast.parse(probes[node.lineno]).body, node]
            return node

    return ast.unparse(Inserter().visit(ast.parse(source))).encode()


def _nodes(function: ast.AST) -> Iterator[tuple[ast.AST, ast.stmt, bool]]:
    """Yield each node of the body, its statement, and whether it is in an `except` block."""
    for outermost in function.body:
        pending = [(outermost, outermost, False)]
        while pending:
            node, statement, is_in_handler = pending.pop(0)
            statement = node if isinstance(node, ast.stmt) else statement
            is_in_handler = is_in_handler or isinstance(node, ast.ExceptHandler)
            yield node, statement, is_in_handler
            pending += [(child, statement, is_in_handler) for child in ast.iter_child_nodes(node)]


def _functions(scope: ast.AST, prefix: str) -> Iterator[tuple[str, ast.AST]]:
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            yield from _functions(node, f"{prefix}{node.name}.")
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield f"{prefix}{node.name}", node


def _with(node: ast.AST, **fields: object) -> ast.AST:
    changed = copy(node)
    vars(changed).update(fields)
    return changed


def _replacements(node: ast.AST) -> Iterator[tuple[ast.AST, ast.AST]]:
    match node:
        case ast.Compare(ops=operators):
            for at, operator in enumerate(operators):
                swapped = _COMPARISONS[type(operator)]()
                yield node, _with(node, ops=[*operators[:at], swapped, *operators[at + 1 :]])
        case ast.BoolOp(values=operands):
            for at in range(len(operands)):
                yield node, _with(node, values=operands[:at] + operands[at + 1 :])
        case ast.BinOp(left, ast.Add() | ast.Sub()):
            yield node, left
        case ast.UnaryOp(ast.Not(), operand):
            yield node, operand
        case ast.Call(ast.Name(name) as function) if name in _OPPOSITE_CALLS:
            yield function, ast.Name(_OPPOSITE_CALLS[name])
        case ast.Constant(bool(value)):
            yield node, ast.Constant(not value)
        case ast.If(test) | ast.IfExp(test):
            yield test, ast.Constant(False)
        case (
            ast.Expr(ast.Call() | ast.Await())
            | ast.Assign([ast.Attribute() | ast.Subscript()])
            | ast.AugAssign()
            | ast.Delete()
        ):
            yield node, ast.Pass()
