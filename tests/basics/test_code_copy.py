"""Modules are imported as they were when their package was copied."""

from __future__ import annotations

import importlib
import os
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.basics.code_copy import CodeCopy, file_version, installed_copy


@pytest.fixture
def package(tmp_path: Path) -> Path:
    directory = tmp_path / "copied"
    (directory / "inner").mkdir(parents=True)
    (directory / "__init__.py").touch()
    (directory / "inner" / "__init__.py").touch()
    (directory / "inner" / "late.py").write_text("VALUE = 'old'")
    return directory


@pytest.fixture(params=["memory", "temporary file"])
def copy(
    package: Path, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[CodeCopy]:
    if request.param == "temporary file":
        monkeypatch.delattr(os, "memfd_create", raising=False)
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    made = CodeCopy.of_package("copied", str(package))
    made.install()
    yield made
    os.close(made.fd)
    for name in ("copied", "copied.inner", "copied.inner.late"):
        sys.modules.pop(name, None)


def test_an_unchanged_module_is_loaded_with_cached_bytecode(package: Path, copy: CodeCopy) -> None:
    module = importlib.import_module("copied.inner.late")
    assert module.__file__ == str(package / "inner" / "late.py")
    assert Path(module.__spec__.cached).exists()
    assert installed_copy() is copy
    assert all(file_version(path) == version for path, version in copy.files())


@pytest.mark.parametrize("source", ["VALUE = 'new'", "VALUE = ("])
def test_a_changed_module_keeps_its_old_code(package: Path, copy: CodeCopy, source: str) -> None:
    path = package / "inner" / "late.py"
    path.write_text(source)
    os.utime(path, ns=(0, 0))  # the clock of a file system may not have moved yet
    assert importlib.import_module("copied.inner.late").VALUE == "old"


def test_a_deleted_package_is_imported_and_not_created_again(package: Path, copy: CodeCopy) -> None:
    shutil.rmtree(package)
    assert importlib.import_module("copied.inner.late").VALUE == "old"
    assert not package.exists()
