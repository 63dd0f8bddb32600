"""`kcluster chaos ...`: inject the faults of a scenario, and report what was lost and why."""

from __future__ import annotations

import typer

from kcluster.cli.commands.chaos_run import is_everyday_cluster_of_file, ls, run, show_scenario
from kcluster.cli.framework import output
from kcluster.cli.framework.parameters import option
from kcluster.cli.framework.traits import traits
from kcluster.cli.reports.verdict import VerdictFormat, VerdictOutput, print_verdict

app = typer.Typer(
    name="chaos", help="Break a cluster by a scenario, and say what was lost.", no_args_is_help=True
)
app.command()(run)
app.command()(ls)
app.command(name="show")(show_scenario)


@app.command()
@traits(only_reads=True)
def report(
    context: typer.Context,
    cluster: str | None = option(
        "-c, --cluster NAME",
        "Show the last verdict about this cluster. The key `cluster` for all commands in a config"
        " file does not count here.",
    ),
    output_format: VerdictOutput = VerdictFormat.TABLE,
) -> None:
    """Show the last verdict again, and the command that repeats the run.

    Each kcluster load and chaos run stores its verdict, as does kill-broker with --check, --times,
    --max-outage or --wait recovered. The exit code is 0 whatever the verdict says. After a run that
    has ended without a verdict, the command fails. The HTML page has a timeline, and needs no other
    file.

    \b
    kcluster chaos report -o markdown >> "$GITHUB_STEP_SUMMARY"
    kcluster chaos report -o html > verdict.html
    kcluster chaos report -o junit > verdict.xml
    """
    from kcluster.supervisor_client.find import recorded_cluster
    from kcluster.tools.chaos.reports import last_verdict

    if is_everyday_cluster_of_file(context):
        cluster = None
    if cluster is not None:
        recorded_cluster(cluster)  # an error says which clusters exist
    verdict = last_verdict.load_report(cluster)
    print_verdict(verdict, output_format)
    if verdict.command and output_format.is_text:
        output.print_line(f"to repeat it: {verdict.command}")
