"""`kcluster groups`: a short form of `kcluster group ls`."""

from __future__ import annotations

import typer

from kcluster.cli.commands import group

HELP = """List consumer, share and streams groups, with their lag.

\b
kcluster groups
"""

app = typer.Typer()
app.command("groups", hidden=True, help=HELP)(group.ls)
