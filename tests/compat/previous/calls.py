"""Writes a program that uses each name, member and keyword that a release has documented.

mypy reads the release's package, so the program has the types that a user's type checker saw, also
for the constructors of dataclasses, overloads, and the keys of `**options`. Each line is a function
with one use. Its parameters have the released types of the arguments, and it returns the released
type of the result. A comment at its end names what it uses.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from mypy import build, nodes, types
from mypy.modulefinder import BuildSource
from mypy.options import Options
from mypy.subtypes import find_member
from mypy.typevars import fill_typevars_with_any

from tests.compat.previous.documented import CONSTRUCTOR, Entry, Reference

PACKAGES = ("kcluster", "kcluster.client", "kcluster.cluster")

SPECIAL_METHOD = re.compile(r"__(a?enter|a?exit|a?iter|a?next|await|getitem|len)__")


def documented_names(package: Path, reference: Reference) -> dict[str, nodes.SymbolNode]:
    """Return the definition of each documented name, by the path with which a program imports it.
    `package` is the directory that contains the release's `kcluster`."""
    options = Options()
    options.incremental = False
    options.implicit_reexport = False
    sources = [BuildSource(f"{name.replace('.', '/')}/__init__.py", name) for name in PACKAGES]
    with contextlib.chdir(package):
        modules = build.build(sources, options).files
    names = {}
    for name in reference.names:
        symbols = {module: modules[module].names.get(name) for module in PACKAGES}
        exported = {module: symbol.node for module, symbol in symbols.items() if symbol is not None}
        # If packages have different classes of one name, the reference means the first.
        meant = next(iter(exported.values()), None)
        for module, node in exported.items():
            if node is meant and symbols[module].module_public:
                names[f"{module}.{name}"] = without_alias(node)
    return names


def without_alias(node: nodes.SymbolNode) -> nodes.SymbolNode:
    """Return the class for a name such as `TopicDescription`, which is only an alias of it."""
    if isinstance(node, nodes.TypeAlias) and node.no_args:
        return node.target.type
    return node


class Program:
    def __init__(self, package: Path, reference: Reference) -> None:
        names = documented_names(package, reference)
        self._names = names
        self._reference = reference
        self._paths = {node.fullname: path for path, node in names.items()}
        self._modules = {"typing"} | {path.rpartition(".")[0] for path in names}

    def text(self) -> str:
        uses = dict.fromkeys(self._uses())
        imports = [f"import {module}" for module in sorted(self._modules)]
        functions = [f"def use_{number}{use}" for number, use in enumerate(uses)]
        return "\n".join(imports + functions)

    def _uses(self) -> Iterator[str]:
        for path, node in self._names.items():
            yield f"() -> object: return {path}  # {path}"
            members = self._reference.members(path.rpartition(".")[2])
            if isinstance(node, nodes.FuncDef):
                yield from self._uses_of(path, node.type, members[CONSTRUCTOR], subject=path)
            elif isinstance(node, nodes.TypeInfo):
                yield from self._uses_of_class(node, members)

    def _uses_of_class(self, info: nodes.TypeInfo, members: dict[str, Entry]) -> Iterator[str]:
        path = self._paths[info.fullname]
        instance = fill_typevars_with_any(info)
        if isinstance(instance, types.TupleType):
            instance = instance.partial_fallback
        own_classes = [base for base in info.mro if base.fullname.startswith("kcluster.")]
        for name in sorted({name for base in own_classes for name in base.names}):
            subject = f"{path}.{name}"
            if info.is_enum and name in info.enum_members:
                yield f"() -> {path}: return {subject}  # {subject}"
            elif name in ("__init__", "__new__") and not info.is_abstract:
                method = find_member(name, instance, instance)
                for signature in method.items:
                    constructor = signature.copy_modified(ret_type=instance)
                    yield from self._uses_of(
                        path, constructor, members[CONSTRUCTOR], subject=subject
                    )
            elif name in members or SPECIAL_METHOD.fullmatch(name):
                member = find_member(name, instance, instance)
                entry = members.get(name, Entry(keywords=set(), required=set()))
                if isinstance(member, types.Instance) and member.type.get("__get__"):
                    member = find_member("__get__", member, member).ret_type
                yield from self._uses_of(
                    f"_self.{name}", member, entry, subject=subject, owner=path
                )

    def _uses_of(
        self, expression: str, kind: types.Type, entry: Entry, *, subject: str, owner: str = "None"
    ) -> Iterator[str]:
        """Read an attribute, or call each overload of a function."""
        if not isinstance(kind, types.FunctionLike):
            yield f"(_self: {owner}) -> {self._annotation(kind)}: return {expression}  # {subject}"
            return
        for overload in kind.items:
            signature = overload.with_unpacked_kwargs()
            result = self._annotation(signature.ret_type)
            parameters = "".join(
                f", a{index}: {self._annotation(argument)}"
                for index, argument in enumerate(signature.arg_types)
            )
            for arguments in argument_lists(signature, entry):
                call = f"{expression}({', '.join(arguments)})"
                yield f"(_self: {owner}{parameters}) -> {result}: return {call}  # {subject}"

    def _annotation(self, kind: types.Type) -> str:
        """Write a type as a program would. Type variables and recursive aliases become `Any`."""
        if isinstance(kind, types.TypeAliasType) and kind.is_recursive:
            return "typing.Any"
        match kind := types.get_proper_type(kind):
            case types.NoneType():
                return "None"
            case types.UnionType():
                return f"typing.Union[{self._annotations(kind.items)}]"
            case types.LiteralType():
                return f"typing.Literal[{kind.value_repr()}]"
            case types.TypeType():
                return f"type[{self._annotation(kind.item)}]"
            case types.TupleType() if kind.partial_fallback.type.is_named_tuple:
                return self._annotation(kind.partial_fallback)
            case types.TupleType():
                return f"tuple[{self._annotations(kind.items)}]"
            case types.CallableType():
                taken = "..." if kind.is_ellipsis_args else f"[{self._annotations(kind.arg_types)}]"
                return f"typing.Callable[{taken}, {self._annotation(kind.ret_type)}]"
            case types.Instance() if kind.type.fullname == "builtins.tuple":
                return f"tuple[{self._annotations(kind.args)}, ...]"
            case types.Instance():
                path = self._paths.get(kind.type.fullname, kind.type.fullname)
                self._modules.add(path.rpartition(".")[0])
                return f"{path}[{self._annotations(kind.args)}]" if kind.args else path
            case types.AnyType() | types.TypeVarType():
                return "typing.Any"
        raise NotImplementedError(f"calls.py cannot write the type {kind}")

    def _annotations(self, kinds: Iterable[types.Type]) -> str:
        return ", ".join(map(self._annotation, kinds))


def argument_lists(signature: types.CallableType, entry: Entry) -> Iterator[list[str]]:
    """Yield the required arguments alone, and with each documented keyword. Then yield all that can
    be given by position."""
    required = []
    optional = []
    by_position = []
    for index, name in enumerate(signature.arg_names):
        kind = signature.arg_kinds[index]
        by_name = f"{name}=a{index}" if name else f"a{index}"
        if kind.is_required() or name in entry.required:
            required.append(by_name)
        elif kind.is_optional() and name in entry.keywords:
            optional.append(by_name)
        elif kind.is_optional() and name is not None:
            continue
        if kind.is_positional(star=True):
            by_position.append(f"a{index}")
        elif kind == nodes.ARG_NAMED:
            by_position.append(by_name)

    yield required
    for argument in optional:
        yield [*required, argument]
    yield by_position
