"""Reads declarations from source code, which alone has the docstrings of attributes, and gives
types in the same words with every release of Python."""

from __future__ import annotations

import ast
import enum
import functools
import inspect
import sys
from collections.abc import Iterator
from typing import Any, NamedTuple

Function = ast.FunctionDef | ast.AsyncFunctionDef


class Member(NamedTuple):
    """A function or an attribute of a class or a module."""

    name: str
    node: Function | ast.AnnAssign | ast.Assign
    doc: str
    module: str

    def is_decorated(self, *names: str) -> bool:
        decorators = getattr(self.node, "decorator_list", ())
        return any(ast.unparse(decorator).split("(")[0].endswith(names) for decorator in decorators)

    @property
    def is_method(self) -> bool:
        return isinstance(self.node, Function) and not self.is_decorated("property")

    @property
    def annotation(self) -> str:
        """The type of an attribute or of a function's result; "" if it is not declared."""
        node = getattr(self.node, "annotation", None) or getattr(self.node, "returns", None)
        return "" if node is None else ast.unparse(node)


@functools.cache
def body_of_module(module: str) -> list[ast.stmt]:
    return ast.parse(inspect.getsource(sys.modules[module])).body


def declaration(cls: type) -> ast.ClassDef:
    return next(
        node
        for node in body_of_module(cls.__module__)
        if isinstance(node, ast.ClassDef) and node.name == cls.__name__
    )


def declared_in(body: list[ast.stmt], module: str) -> Iterator[Member]:
    for node, after in zip(body, [*body[1:], None], strict=True):
        if isinstance(node, Function):
            yield Member(node.name, node, ast.get_docstring(node) or "", module)
        elif isinstance(node, ast.AnnAssign | ast.Assign):
            target = node.target if isinstance(node, ast.AnnAssign) else node.targets[0]
            match after:
                case ast.Expr(ast.Constant(str(doc))):
                    doc = inspect.cleandoc(doc)
                case _:
                    doc = ""
            yield Member(ast.unparse(target).removeprefix("self."), node, doc, module)


def members(cls: type) -> dict[str, Member]:
    """The members of a class and of its bases in kcluster, with the attributes that constructors
    set. Fields are in their order. A member without a docstring has that of its base."""
    members_by_name: dict[str, Member] = {}
    bases = [base for base in cls.__mro__ if base.__module__.startswith("kcluster.")]
    for base in bases:
        declared = list(declared_in(declaration(base).body, base.__module__))
        for constructor in [member.node for member in declared if member.name == "__init__"]:
            declared += [
                member
                for member in declared_in(constructor.body, base.__module__)
                if ast.unparse(member.node).startswith("self.")
            ]
        for member in declared:
            if member.is_decorated("overload", "setter") or not member.name.isidentifier():
                continue
            first = members_by_name.setdefault(member.name, member)
            if isinstance(first.node, ast.Assign) and isinstance(member.node, ast.AnnAssign):
                members_by_name[member.name] = member._replace(doc=first.doc or member.doc)
            elif not first.doc and member.name != "__init__":
                members_by_name[member.name] = first._replace(doc=member.doc)
    return {
        name: members_by_name[name] for name in getattr(cls, "__struct_fields__", ())
    } | members_by_name


def value_text(node: ast.expr, module: str) -> str:
    """A default, with the value in place of the name of a plain constant."""
    value: Any = None
    if isinstance(node, ast.Name | ast.Attribute):
        value = eval(ast.unparse(node), vars(sys.modules[module]))
    if isinstance(value, enum.Enum):
        return f"{type(value).__name__}.{value.name}"
    text = repr(value) if type(value) in (bool, int, float, str) else ast.unparse(node)
    return text if '"' in text else text.replace("'", '"')


def signature(name: str, function: Member) -> str:
    """The signature without `self`, in several lines if it is long."""
    arguments = function.node.args

    def text(argument: ast.arg, default: ast.expr | None = None) -> str:
        kind = f": {ast.unparse(argument.annotation)}" if argument.annotation else ""
        value = "" if default is None else f" = {value_text(default, function.module)}"
        return argument.arg + kind.replace("'", '"') + value

    positional = [*arguments.posonlyargs, *arguments.args]
    defaults = [None] * (len(positional) - len(arguments.defaults)) + arguments.defaults
    parts = list(map(text, positional, defaults, strict=True))
    if arguments.vararg or arguments.kwonlyargs:
        parts.append(f"*{text(arguments.vararg)}" if arguments.vararg else "*")
    parts += map(text, arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    if arguments.kwarg:
        parts.append(f"**{text(arguments.kwarg)}")
    parts = [part for part in parts if part not in ("self", "cls") and part[0] != "_"]
    result = "" if function.annotation in ("", "None") else f" -> {function.annotation}"
    line = f"{name}({', '.join(parts)}){result}"
    if len(line) <= 80:
        return line
    return "\n".join([f"{name}(", *(f"    {part}," for part in parts), f"){result}"])
