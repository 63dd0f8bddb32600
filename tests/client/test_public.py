"""`help`, `inspect`, `mock` and editors see the clients as plain classes, and all types that they
name can be imported from `kcluster.client`."""

from __future__ import annotations

import ast
import asyncio
import inspect
import pydoc
import typing
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest

import kcluster
from kcluster import client, cluster
from tests.programs import generate

EXPORTED = {name: getattr(client, name) for name in dir(client)}

WITHOUT_CONSTRUCTOR = (client.Delivery, client.Transaction, client.AsyncTransaction)
"""Programs get these from a producer."""


def functions(kind: type) -> Iterator[tuple[str, Any]]:
    """The public methods and properties of a class, as far as they are ours."""
    for name, member in inspect.getmembers_static(kind):
        function = member.fget if isinstance(member, property) else member
        is_public = not name.startswith("_") or name.endswith("__")
        if is_public and inspect.isfunction(function) and "kcluster" in function.__module__:
            yield name, function


def classes(hint: Any) -> Iterator[type]:
    arguments = hint if isinstance(hint, list) else typing.get_args(hint)
    for argument in arguments:
        yield from classes(argument)
    if isinstance(kind := typing.get_origin(hint) or hint, type):
        yield kind


@pytest.mark.extended
def test_the_generated_methods_are_up_to_date() -> None:
    for path, text in generate.files():
        assert path.read_text() == text, "run: python -m tests.programs.generate"


@pytest.mark.parametrize("name", generate.CLIENTS)
def test_each_public_name_is_a_documented_method_or_property(name: str) -> None:
    for kind in (EXPORTED[name], EXPORTED[f"Async{name}"]):
        functions_by_name = dict(functions(kind))
        help_text = pydoc.plain(pydoc.render_doc(kind))
        for member_name in (name for name in dir(kind) if not name.startswith("_")):
            # Tools that only read the source need a `def` with a docstring.
            [source] = (
                ast.parse(f"if 1:\n{inspect.getsource(functions_by_name[member_name])}")
                .body[0]
                .body
            )
            assert source.name == member_name and ast.get_docstring(source), member_name
            assert ast.get_docstring(source).splitlines()[0] in help_text
            is_coroutine = isinstance(source, ast.AsyncFunctionDef) and member_name != "read_to_end"
            assert inspect.iscoroutinefunction(functions_by_name[member_name]) == is_coroutine, (
                member_name
            )
            assert "Waiting" not in str(inspect.signature(functions_by_name[member_name]))


def test_mocks_have_the_signatures_and_can_be_awaited() -> None:
    consumer = mock.create_autospec(client.Consumer, instance=True)
    consumer.poll(100, max_records=1)
    with pytest.raises(TypeError):
        consumer.rewind(timeout=1)
    mock.create_autospec(client.Consumer).poll(consumer)
    admin = mock.create_autospec(client.AsyncAdmin, instance=True)
    asyncio.run(admin.create_topic("orders", num_partitions=3))
    admin.create_topic.assert_awaited_once_with("orders", 3)
    asyncio.run(admin.describe_group(group_id="billing"))


def test_each_class_in_a_public_signature_or_result_is_exported() -> None:
    missing = set()
    for kind in filter(inspect.isclass, EXPORTED.values()):
        fields = typing.get_type_hints(kind)
        hints = [hint for name, hint in fields.items() if not name.startswith("_")]
        for name, function in functions(kind):
            if name != "__init__" or kind not in WITHOUT_CONSTRUCTOR:
                names = EXPORTED | vars(inspect.getmodule(function))
                names |= {variable.__name__: variable for variable in kind.__type_params__}
                parameters = typing.get_type_hints(function, localns=names)
                hints += parameters.values()
        own_classes = [
            cls
            for cls in classes(hints)
            if cls.__module__.startswith("kcluster") and typing.Protocol not in cls.__bases__
        ]
        missing |= {(kind, cls) for cls in own_classes if cls not in EXPORTED.values()}
    assert not missing


@pytest.mark.parametrize("package", [kcluster, client, cluster], ids=lambda module: module.__name__)
def test_type_checkers_see_the_same_exports(package: Any) -> None:
    module = ast.parse(inspect.getsource(package))
    block = next(statement for statement in module.body if isinstance(statement, ast.If))
    imported = [alias.asname for statement in block.body for alias in statement.names]
    assert sorted(imported) == sorted(package._MODULES)
    assert set(imported) <= set(dir(package))
    assert all(getattr(package, name) is not None for name in imported)
