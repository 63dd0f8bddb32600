"""This package has the pages of the TUI, one file each. A new page of the bar goes into `BAR`.

overview        brokers, partitions, events and the load
topics          the list of topics
records         the records of a topic
search_results  the records that a search has found
record          one whole record
schemas         the schemas of a topic
partition       the leader, the logs and the files of one partition
groups          the list of groups
group           the members and the lag of one group
events          all events
faults          the active faults, and what each outage did
problems        all problems, warnings and steps
learn           the lessons
clients         the connected clients
process_log     the end of the log file of a process
load_result     the result of the TUI's load
help            the keys and the terms
"""

from __future__ import annotations

import importlib

from kcluster.tui.page import Page
from kcluster.tui.view import View

BAR = ("Overview", "Topics", "Groups", "Events", "Faults", "Learn")
"""The pages in the bar at the top. Each is a class of this name in a file of this name. Its first
letter is its key, so no two may be the same."""

ONLY_LOCAL = frozenset({"Faults", "Learn"})
"""The pages that need a local cluster."""


def pages_in_bar(view: View) -> tuple[str, ...]:
    """The pages in the bar that are offered for the cluster of this view."""
    return tuple(name for name in BAR if not (view.is_external and name in ONLY_LOCAL))


def import_page(name: str) -> type[Page]:
    """Import a page of the bar. This happens when it is first opened, because many pages need a
    Kafka client, whose import would delay the start of the TUI."""
    page: type[Page] = getattr(importlib.import_module(f"{__name__}.{name.lower()}"), name)
    return page
