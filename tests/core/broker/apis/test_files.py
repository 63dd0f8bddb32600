"""Each API in the table of `wire/apis.py` has its file, which says what the API does."""

from __future__ import annotations

import importlib
import re
from pathlib import Path

import pytest

from kcluster.core.broker import apis
from kcluster.core.controller import apis as controller_apis
from kcluster.wire.apis import APIS, Api

MODULES = {api.module_name for api in APIS.values()}


def _files(package: str | None) -> set[str]:
    assert package is not None
    return {path.stem for path in Path(package).parent.glob("*.py")} - {"__init__"}


def test_every_api_has_its_file_and_every_file_its_api() -> None:
    assert _files(apis.__file__) == MODULES


def test_every_file_of_the_controller_belongs_to_a_forwarded_api() -> None:
    forwarded = {
        name
        for name in MODULES
        if {"forward", "forward_to_controller"}
        & vars(importlib.import_module(f"{apis.__name__}.{name}")).keys()
    }
    assert _files(controller_apis.__file__) == forwarded


@pytest.mark.parametrize("api", APIS.values(), ids=lambda api: api.name)
def test_the_docstring_of_an_api_has_its_key_and_its_versions(api: Api) -> None:
    text = importlib.import_module(f"{apis.__name__}.{api.module_name}").__doc__ or ""
    assert text.startswith(f"{api.name} (key {api.key}): ")
    low, high = api.versions
    versions = f"Version {low}" if low == high else f"Versions {low}-{high}"
    assert re.search(rf"^{versions}\b", text, re.MULTILINE)
