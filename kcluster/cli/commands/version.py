"""`kcluster version`. Without options, `main` prints the version and does not load this module."""

from __future__ import annotations

import typer

from kcluster.cli.framework import about, output

app = typer.Typer()


@app.command()
def version() -> None:
    """Print the version of kcluster.

    \b
    kcluster version
    """
    output.print_line(about.VERSION_TEXT)
