"""Learns in which tests a mistake would make a difference, so that only these need to run.

Each possible mistake gets a probe, which is a call that leaves the behaviour as it is. Coverage of
lines would choose far more tests: many tests evaluate `a < b`, and few with equal values.
"""

from __future__ import annotations

import ast
import builtins
import operator
from collections import defaultdict
from functools import partial
from typing import Any

from tests.programs.mutation.mistakes import Mistake
from tests.programs.mutation.patching import LoadedFunctions

GLOBAL_NAME = "_mutation_probes"
ORDERINGS = {ast.Lt: "lt", ast.LtE: "le", ast.Gt: "gt", ast.GtE: "ge"}


class Probes:
    """The code under test calls the methods that take the number of a mistake."""

    def __init__(self, mistakes: list[Mistake], functions: LoadedFunctions) -> None:
        self.triggered: set[int] = set()
        """The indexes in `mistakes` of those that would have made a difference."""
        setattr(builtins, GLOBAL_NAME, self)
        by_node: dict[ast.AST, list[tuple[int, Mistake]]] = defaultdict(list)
        for number, mistake in enumerate(mistakes):
            by_node[mistake.original].append((number, mistake))
        for file in functions.files:
            last_operands = {
                node.values[-1] for node in ast.walk(file.tree) if isinstance(node, ast.BoolOp)
            }
            functions.rewrite(file, partial(_with_probes, by_node, last_operands))

    def reached[T](self, number: int, value: T) -> T:
        self.triggered.add(number)
        return value

    def condition[T](self, number: int, constant: bool, value: T) -> T:
        if bool(value) != constant:
            self.triggered.add(number)
        return value

    def last_operand[T](self, number: int, constant: bool, value: T) -> T:
        """The last operand of `name or ""` becomes the result, so not only its truth counts."""
        if value is not constant:
            self.triggered.add(number)
        return value

    def ordering(self, number: int, operator_name: str, left: Any, right: Any) -> Any:
        if left == right:
            self.triggered.add(number)
        return getattr(operator, operator_name)(left, right)


def _with_probes(
    by_node: dict[ast.AST, list[tuple[int, Mistake]]], last_operands: set[ast.expr], node: ast.AST
) -> ast.AST | list[ast.AST]:
    if node not in by_node:
        return node
    if isinstance(node, ast.stmt):
        [(number, _)] = by_node[node]
        return [ast.Expr(_call("reached", number, ast.Constant(None))), node]
    assert isinstance(node, ast.expr)
    probed = node
    # The mistake of a comparison is found after that of its condition, but its probe is innermost.
    for number, mistake in reversed(by_node[node]):
        match mistake.replacement, node:
            case ast.Constant() as constant, _:
                method = "last_operand" if node in last_operands else "condition"
                probed = _call(method, number, constant, probed)
            case _, ast.Compare(left, [comparison], [right]) if type(comparison) in ORDERINGS:
                operator_name = ast.Constant(ORDERINGS[type(comparison)])
                probed = _call("ordering", number, operator_name, left, right)
            case _:
                probed = _call("reached", number, probed)
    return probed


def _call(method: str, number: int, *arguments: ast.expr) -> ast.expr:
    function = ast.Attribute(ast.Name(GLOBAL_NAME, ast.Load()), method, ast.Load())
    return ast.Call(function, [ast.Constant(number), *arguments], [])
