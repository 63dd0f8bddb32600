"""Finds the small mistakes that could be made in the functions of a file.

A mistake makes a condition constant, exchanges an operator for a similar one, or leaves out a call
or an assignment. Assertions, exceptions, formatted strings and traces are left as they are.
"""

from __future__ import annotations

import ast
import copy
import importlib.util
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

SIMILAR_COMPARISONS: dict[type[ast.cmpop], type[ast.cmpop]] = {
    ast.Lt: ast.LtE,
    ast.LtE: ast.Lt,
    ast.Gt: ast.GtE,
    ast.GtE: ast.Gt,
    ast.Eq: ast.NotEq,
    ast.NotEq: ast.Eq,
}
SIMILAR_OPERATORS: dict[type[ast.operator], type[ast.operator]] = {
    ast.Add: ast.Sub,
    ast.Sub: ast.Add,
}
SIMILAR_FUNCTIONS = {"min": "max", "max": "min", "any": "all", "all": "any"}

Function = ast.FunctionDef | ast.AsyncFunctionDef
Code = ast.expr | ast.stmt


@dataclass(frozen=True, slots=True)
class SourceFile:
    path: Path
    """The path from the current directory, which is also where the module is imported from."""
    lines: list[bytes]
    """The lines are in UTF-8, because the columns of `ast` count its bytes."""
    tree: ast.Module

    @classmethod
    def read(cls, path: Path) -> SourceFile:
        source = path.read_bytes()
        tree = ast.parse(source, str(path))
        return cls(path, importlib.util.decode_source(source).encode().splitlines(), tree)


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Mistake:
    file: SourceFile
    function: str
    original: Code
    replacement: Code

    @property
    def place(self) -> str:
        return f"{self.file.path}:{self.original.lineno}"

    @property
    def line_numbers(self) -> range:
        assert self.original.end_lineno is not None
        return range(self.original.lineno, self.original.end_lineno + 1)

    def diff(self) -> list[str]:
        """Return the lines of the original with a minus, and the changed line with a plus."""
        lines = [self.file.lines[number - 1] for number in self.line_numbers]
        before = lines[0][: self.original.col_offset].decode()
        after = lines[-1][self.original.end_col_offset :].decode()
        changed = before + ast.unparse(self.replacement) + after
        return [*(f"-{line.decode()}" for line in lines), f"+{changed}"]


def mistakes_in(file: SourceFile) -> Iterator[Mistake]:
    for name, function in _functions_in(file.tree.body, prefix=""):
        for original, replacement in _changes_in(function):
            yield Mistake(file=file, function=name, original=original, replacement=replacement)


def _functions_in(body: list[ast.stmt], prefix: str) -> Iterator[tuple[str, Function]]:
    for statement in body:
        if isinstance(statement, Function):
            yield prefix + statement.name, statement
        elif isinstance(statement, ast.ClassDef):
            yield from _functions_in(statement.body, prefix=f"{prefix}{statement.name}.")


def _changes_in(function: Function) -> Iterator[tuple[Code, Code]]:
    for statement in function.body:
        for node in _walk(statement):
            for condition, value in _constant_conditions(node):
                if not _is_covered_by_its_operands(condition, value):
                    yield condition, ast.Constant(value)
            if isinstance(node, ast.expr):
                for similar in _similar_expressions(node):
                    yield node, similar
            elif isinstance(node, ast.stmt) and _can_be_left_out(node, function):
                yield node, ast.Pass()


def _walk(node: ast.AST) -> Iterator[ast.AST]:
    if isinstance(node, ast.Assert | ast.Raise | ast.JoinedStr | ast.pattern) or _is_trace(node):
        return
    yield node
    for child in ast.iter_child_nodes(node):
        yield from _walk(child)


def _is_trace(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and "trace" in ast.unparse(node.func).rpartition(".")[2]


def _constant_conditions(node: ast.AST) -> Iterator[tuple[ast.expr, bool]]:
    """Yield each condition of the node, and the value with which it would have no effect."""
    match node:
        case ast.If() | ast.IfExp():
            yield node.test, False
        case ast.comprehension():
            for condition in node.ifs:
                yield condition, True
        case ast.BoolOp():
            for condition in node.values:
                yield condition, isinstance(node.op, ast.And)


def _is_covered_by_its_operands(condition: ast.expr, value: bool) -> bool:
    """Return whether the mistakes in the operands make this mistake needless.

    A test that notices `a and True` in place of `a and b` also notices `True`.
    """
    return isinstance(condition, ast.BoolOp) and isinstance(condition.op, ast.And) == value


def _similar_expressions(node: ast.expr) -> Iterator[ast.expr]:
    match node:
        case ast.Compare():
            for index, comparison in enumerate(node.ops):
                if type(comparison) in SIMILAR_COMPARISONS:
                    comparisons = copy.copy(node.ops)
                    comparisons[index] = SIMILAR_COMPARISONS[type(comparison)]()
                    yield ast.Compare(node.left, comparisons, node.comparators)
        case ast.BinOp() if type(node.op) in SIMILAR_OPERATORS:
            yield ast.BinOp(node.left, SIMILAR_OPERATORS[type(node.op)](), node.right)
        case ast.Call(func=ast.Name(id=name)) if name in SIMILAR_FUNCTIONS:
            yield ast.Call(ast.Name(SIMILAR_FUNCTIONS[name], ast.Load()), node.args, node.keywords)


def _can_be_left_out(statement: ast.stmt, function: Function) -> bool:
    """Return whether the statement is a call, or changes something that already exists.

    The first assignment to a variable or an attribute stays, because any use would fail without it.
    """
    match statement:
        case ast.Expr(value=ast.Call() as call):
            return not _is_trace(call)
        case ast.Assign(targets=[ast.Attribute() | ast.Subscript(), *_]):
            return function.name != "__init__"
    return isinstance(statement, ast.AugAssign | ast.Delete)
