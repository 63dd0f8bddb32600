"""The pages of the TUI, one file each."""

from __future__ import annotations

import importlib

from kcluster.tui.page import Page
from kcluster.tui.view import View

BAR = ("Overview", "Topics", "Groups", "Events", "Faults", "Learn")
"""The pages in the bar at the top. Each is a class of this name in a file of this name. Its first
letter is its key, so no two may be the same."""

ONLY_LOCAL = frozenset({"Faults", "Learn"})
"""The pages that need a local cluster."""


def bar_of(view: View) -> tuple[str, ...]:
    """The pages in the bar that are offered for the cluster of this view."""
    return tuple(name for name in BAR if not (view.is_external and name in ONLY_LOCAL))


def load(name: str) -> type[Page]:
    """Import a page of the bar. This happens when it is first opened, because many pages need a
    Kafka client, whose import would delay the start of the TUI."""
    page: type[Page] = getattr(importlib.import_module(f"{__name__}.{name.lower()}"), name)
    return page
