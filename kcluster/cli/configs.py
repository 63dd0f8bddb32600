"""Prints the settings of a topic or a group, for `kcluster topic config` and `group config`."""

from __future__ import annotations

from collections.abc import Iterable

from kcluster.cli import output
from kcluster.cli.options import Format
from kcluster.client_core.results import Config

SOURCES = {"start": "start (-X)"}
"""Texts for sources of a setting's value that are not clear by themselves."""


def print_configs(kind: str, name: str, configs: Iterable[Config], output_format: Format) -> None:
    """`kind` is topic or group."""
    rows = [
        {
            "name": each.name,
            "value": each.value,
            "source": SOURCES.get(each.source, each.source),
            "documentation": each.documentation,
        }
        for each in configs
    ]
    if output_format is Format.JSON:
        output.json({"schema": 1, kind: name, "configs": rows})
        return
    # The settings of the topic or group itself come first, because users mostly look for them.
    rows.sort(key=lambda row: row["source"] != kind)
    shown = ["name", "value", "source"]
    columns = ["CONFIG", "VALUE", "FROM"]
    if output_format is Format.WIDE:
        shown.append("documentation")
        columns.append("DESCRIPTION")
    output.table(columns, [[row[key] for key in shown] for row in rows])
