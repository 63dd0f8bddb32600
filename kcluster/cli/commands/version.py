"""`kcluster version`. Without options, `main` prints the version and does not load this module."""

from __future__ import annotations

import typer

from kcluster.basics.release import describe_release
from kcluster.cli.framework import output

app = typer.Typer()


@app.command()
def version() -> None:
    """Print the version of kcluster.

    It also has the commit if kcluster runs from a clone, or was installed from a git address.

    \b
    kcluster version
    """
    output.print_line(describe_release())
