"""Changes the functions of imported modules in memory.

The functions here change the syntax trees too, so only a child process may call them.
"""

from __future__ import annotations

import ast
import gc
import importlib
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from types import CodeType, FunctionType

from tests.programs.mutation.mistakes import Mistake, SourceFile

Rewrite = Callable[[ast.AST], ast.AST | list[ast.AST]]
"""Returns what takes the place of a node: the node itself, another one, or several statements."""


class LoadedFunctions:
    """The function objects of some source files, whoever refers to them."""

    def __init__(self, files: list[SourceFile]) -> None:
        self.files = files
        path_by_filename = {}
        for file in files:
            module = importlib.import_module(".".join(file.path.with_suffix("").parts))
            if not file.path.samefile(str(module.__file__)):
                raise ImportError(f"the tests import {module.__file__} instead of {file.path}")
            path_by_filename[module.__file__] = file.path
        self.by_path: dict[Path, list[FunctionType]] = defaultdict(list)
        gc.unfreeze()  # The collector does not list frozen objects.
        for function in gc.get_objects():
            if type(function) is FunctionType and function.__code__.co_filename in path_by_filename:
                self.by_path[path_by_filename[function.__code__.co_filename]].append(function)
        gc.freeze()

    def rewrite(self, file: SourceFile, rewrite: Rewrite) -> None:
        """Rewrite each node of the file, the inner ones first, and let the functions run that."""

        class Transformer(ast.NodeTransformer):
            def visit(self, node: ast.AST) -> ast.AST | list[ast.AST]:
                return rewrite(self.generic_visit(node))

        Transformer().visit(file.tree)
        ast.fix_missing_locations(file.tree)
        module_code = compile(file.tree, str(file.path.resolve()), "exec", dont_inherit=True)
        new_codes = {_place_of(code): code for code in _codes_in(module_code)}
        for function in self.by_path[file.path]:
            new_code = new_codes.get(_place_of(function.__code__))
            # Several lambdas can have the same place. Those in a function are part of its code.
            if new_code is not None and new_code.co_name != "<lambda>":
                function.__code__ = new_code

    def make_mistake(self, mistake: Mistake) -> None:
        original = mistake.original
        replacement = mistake.replacement
        if isinstance(original, ast.stmt):
            # The statement stays in the code, because a function must keep its free variables.
            replacement = ast.If(ast.Constant(False), [original], [])
        elif isinstance(replacement, ast.Constant):
            # The condition is still evaluated, because it may assign a variable.
            pair = ast.Tuple([original, replacement], ast.Load())
            replacement = ast.Subscript(pair, ast.Constant(1), ast.Load())
        self.rewrite(mistake.file, lambda node: replacement if node is original else node)


def _place_of(code: CodeType) -> tuple[str, int]:
    return code.co_qualname, code.co_firstlineno


def _codes_in(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _codes_in(constant)
