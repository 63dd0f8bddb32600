"""Prints the source files whose types may be different on macOS, for `make check`.

Such a file reads `sys.platform`, or uses a name that the stubs of the standard library declare for
Linux and not for macOS. To check all files twice would nearly double the time of `make check`.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from importlib.resources import files
from pathlib import Path
from types import SimpleNamespace

OLDEST_PYTHON = 3, 14


def declarations(body: list[ast.stmt], platform: str) -> Iterator[ast.stmt]:
    """Yield the statements of a stub that apply to this platform."""
    system = SimpleNamespace(platform=platform, version_info=OLDEST_PYTHON)
    for node in body:
        if isinstance(node, ast.If):
            applies = eval(ast.unparse(node.test), {"sys": system})
            yield from declarations(node.body if applies else node.orelse, platform)
        else:
            yield node


def linux_only_names(body: list[ast.stmt]) -> Iterator[str]:
    on_macos = set(declarations(body, "darwin"))
    for node in declarations(body, "linux"):
        match node:
            case ast.ClassDef() if node in on_macos:
                yield from linux_only_names(node.body)
            case _ if node in on_macos:
                pass
            case ast.ClassDef() | ast.FunctionDef() | ast.AsyncFunctionDef():
                yield node.name
            case ast.AnnAssign(target=ast.Name(name)) | ast.Assign(targets=[ast.Name(name)]):
                yield name
            case ast.ImportFrom():
                yield from (alias.name for alias in node.names)


def platform_files(package: Path) -> Iterator[Path]:
    names: set[str] = set()
    for stub in Path(str(files("mypy")), "typeshed", "stdlib").rglob("*.pyi"):
        if stub.stem == "ossaudiodev":  # Its names `open` and `error` would select most files.
            names.add(stub.stem)
        elif re.search('"(linux|darwin)"', text := stub.read_text("utf-8")):
            names.update(linux_only_names(ast.parse(text).body))
    assert "epoll" in names, "the stubs of mypy were not found"
    for path in sorted(package.rglob("*.py")):
        text = path.read_text("utf-8")
        if "sys.platform" in text or not names.isdisjoint(re.findall(r"\w+", text)):
            yield path


if __name__ == "__main__":
    print(*platform_files(Path("kcluster")))
