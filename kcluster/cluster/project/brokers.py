"""Combines the broker configs of a project's file with the options -X and with an earlier start.

Options -X override the table [brokers]. Without them, the table overrides the configs of the last
start. A file is applied without anybody typing its values, so it never makes a cluster delete more.
"""

from __future__ import annotations

from collections.abc import Mapping

from kcluster.cluster.project.file import POLICY, Project
from kcluster.cluster.project.plan import LIMITS, deletes_more
from kcluster.config.settings import Settings
from kcluster.config.startup_settings import merge_settings, parse_settings
from kcluster.config.topics import TOPIC_SETTINGS

Configs = Mapping[str, str]


def merge_configs(
    project: Project, given: Configs | None, stored: Configs | None, of_earlier_file: Configs
) -> tuple[dict[str, str], list[str]]:
    """Return the configs for a start, and a sentence about each value of the file that is left out.

    `stored` has the configs of the last start, and is None for a cluster without data. They are
    kept if `given`, the options -X, is None. But those in `of_earlier_file` came from the file, and
    are dropped when it no longer has them."""
    of_file = project.brokers.config
    if stored is None:
        return merge_settings(of_file, given or {}), []
    kept = {name: value for name, value in stored.items() if of_earlier_file.get(name) != value}
    wanted = merge_settings(kept, of_file) if given is None else merge_settings(of_file, given)
    before, without_file, after = (
        Settings(parse_settings(configs).options)
        for configs in (stored, stored if given is None else given, wanted)
    )
    differences = []
    for name in (*LIMITS, POLICY):
        old, new = before.topic_text(name, {}), after.topic_text(name, {})
        if deletes_more(name, old, new) and new != without_file.topic_text(name, {}):
            config = TOPIC_SETTINGS[name].synonym
            wanted = merge_settings(wanted, {config: old})
            place = project.location_of("brokers", "config")
            why = f"the brokers have {config}={old}, and {new} could delete records"
            differences.append(f"{place}: {why}; -X {config}={new} sets it anyway")
    return wanted, differences
