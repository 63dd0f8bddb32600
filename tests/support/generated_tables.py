"""The tables that tests write from the code into a page that is otherwise written by hand."""

from __future__ import annotations

import os
import re
from pathlib import Path

BEGIN = "<!-- generated -->\n"
END = "<!-- end of generated -->\n"
GENERATED = re.compile(rf"^{BEGIN}.*?^{END}", re.MULTILINE | re.DOTALL)


def assert_tables_are_current(page: Path, *tables: str) -> None:
    """Check that the marked parts of the page are these tables, in this order.

    With KCLUSTER_REWRITE=1, the page gets them first.
    """
    before = page.read_text("utf-8")
    assert len(GENERATED.findall(before)) == len(tables)
    remaining = iter(tables)
    after = GENERATED.sub(lambda _: f"{BEGIN}\n{next(remaining)}\n{END}", before)
    if os.environ.get("KCLUSTER_REWRITE"):
        page.write_text(after, "utf-8")
    assert page.read_text("utf-8") == after, "`make rewrite` updates the page"
