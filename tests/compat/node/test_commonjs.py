"""The CommonJS files of `examples/node` agree with the ES module that they are generated from.

`make rewrite` writes them anew. These tests are quick ones, and need no Node.js.
"""

from __future__ import annotations

import os
import re

from tests.support.pages import ROOT

PACKAGE = ROOT / "examples" / "node"


def commonjs(module: str) -> str:
    """Convert an ES module that has only named imports, and exports only functions."""
    exported = re.compile(r"^export ((?:async )?function (\w+))", re.MULTILINE)
    names = ", ".join(name for _, name in exported.findall(module))
    text = exported.sub(r"\1", module)
    text = re.sub(
        r'^import (\{[\w, ]+\}) from (".+");', r"const \1 = require(\2);", text, flags=re.M
    )
    assert not re.search(r"^(import|export)\b|\bimport\.meta\b", text, re.MULTILINE)
    return f'"use strict";\n{text}\nmodule.exports = {{ {names} }};\n'


def assert_is_current(name: str, source: str, text: str) -> None:
    generated = f"// `make rewrite` generates this file from {source}. Do not edit it.\n{text}"
    if os.environ.get("KCLUSTER_REWRITE"):
        (PACKAGE / name).write_text(generated, "utf-8")
    assert (PACKAGE / name).read_text("utf-8") == generated, "try: make rewrite"


def test_the_module_is_current() -> None:
    source = "kcluster.mjs"
    assert_is_current("kcluster.cjs", source, commonjs((PACKAGE / source).read_text("utf-8")))


def test_the_declarations_are_current() -> None:
    """TypeScript takes the format of a module from the extension of its declarations."""
    source = "kcluster.d.mts"
    assert_is_current("kcluster.d.cts", source, (PACKAGE / source).read_text("utf-8"))
