"""The places in which each front end has to choose the same kcluster.toml.

`tests/cluster/test_project_search.py` checks the commands, `Cluster` and pytest. The tests of the
helpers for Java, Go and Node.js are in `tests/compat/`, because they need those languages.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

TOPICS_BY_PLACE = {
    "shop": {"topic-of-shop"},
    "shop/src/orders": {"topic-of-shop"},
    "shop/depot": {"topic-of-depot"},
    "shop/depot/src": {"topic-of-depot"},
    "outside": set(),
}


def write_projects(root: Path) -> None:
    """Create all places below `root`. The project `depot` is nested in the project `shop`."""
    for place in TOPICS_BY_PLACE:
        (root / place).mkdir(parents=True)
    for project in (root / "shop", root / "shop/depot"):
        (project / "seed.txt").write_text("tea\n")
        topic = f'[topics.topic-of-{project.name}]\nrecords = "seed.txt"\n'
        (project / "kcluster.toml").write_text(f"[brokers]\ncount = 1\n{topic}")


def topics_in(output: str) -> set[str]:
    return set(re.findall(r"topic-of-[a-z]+", output))


def check_each_place(root: Path, list_topics: Callable[[Path], str]) -> None:
    """`list_topics` starts a cluster in a working directory, and returns a text with its topics."""
    write_projects(root)
    found = {place: topics_in(list_topics(root / place)) for place in TOPICS_BY_PLACE}
    assert found == TOPICS_BY_PLACE
