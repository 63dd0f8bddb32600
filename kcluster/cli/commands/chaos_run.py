"""`kcluster chaos run`: inject a scenario's faults while a load or a program uses the cluster."""

from __future__ import annotations

import sys

import typer

from kcluster.basics.clock import format_time_of_day
from kcluster.cli.commands.run import require_executable
from kcluster.cli.framework import option_defaults, output
from kcluster.cli.framework.options import (
    Acks,
    AcksOption,
    Format,
    OutputFormat,
    optional_ms,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import TYPED, argument, option, value_source
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.project_guard import permit_for_command
from kcluster.cli.framework.signal_handlers import catch_interrupts
from kcluster.cli.framework.start_options import Brokers, LikeKafka
from kcluster.cli.reports.typed_command import typed_command
from kcluster.cli.reports.verdict import (
    MaxOutage,
    VerdictFormat,
    VerdictOutput,
    exit_code,
    print_verdict,
)
from kcluster.supervisor_client.find import recorded_cluster


def run(
    context: typer.Context,
    scenario: str = argument("SCENARIO", "Name of a scenario, or a file."),
    program: list[str] | None = argument(
        "[-- COMMAND...]", "A program to run against the cluster.", default=None
    ),
    cluster: str | None = option(
        "-c, --cluster NAME",
        "Break this cluster, instead of a new one that ends with the command. The variable and"
        " config files count only if they name a temporary cluster.",
        envvar="KCLUSTER_CLUSTER",
    ),
    brokers: Brokers = None,
    like_kafka: LikeKafka = None,
    duration: str | None = option(
        "--duration TIME",
        "How long it lasts. By default, until the program exits, or as the scenario says.",
    ),
    seed: int | None = option("--seed SEED", "Make the same choices as a run with this seed."),
    min_faults: int = option(
        "--min-faults N", "Exit with code 10 if the run triggers fewer faults.", 1, min=0
    ),
    max_outage: MaxOutage = None,
    acks: AcksOption = Acks.ALL,
    output_format: VerdictOutput = VerdictFormat.TABLE,
) -> int:
    """Break a cluster by a scenario, and report what was lost.

    Your program, if you name one, finds the cluster in KAFKA_BOOTSTRAP_SERVERS, and the run ends
    when the program does. The report says how many records your topics have acknowledged and lost,
    and how long they took no writes. kcluster test-app judges what a program does with its records.
    Here, the program gets warnings, such as for acks=1. These cover producers that connect to a TCP
    address and begin to write during the run, and the keys of about the first 50,000 records of
    each topic. JSON has them as program_warnings.

    Meanwhile, a load writes and reads checked records in a topic of its own, as kcluster load does.
    --acks applies only to the load, and -o wide shows all its figures.

    Nothing may reset the cluster during the run, or replace it with another one. So the program
    cannot use kcluster run, and the only fixture for pytest is `kcluster_session`. Other tests
    call Cluster.chaos instead.

    A new cluster gets the brokers, topics, records and schemas of kcluster.toml, but not its
    users, ACLs and quotas.

    With --duration, a program that still runs at the end gets SIGTERM, as do its descendants, and
    SIGKILL 10 s later. Its exit code counts, unless it only says that this signal has ended it.

    Each command that breaks something counts as one fault, also if it hits several brokers, comes
    from another terminal, or no request triggers its fault. Each kill of --times counts. Repairs
    and refused steps do not. A step takes effect a little after its time in the scenario,
    because its command has to start. After a silent kill, the interval of its step counts from the
    fencing of the broker.

    The exit code is 11 if a guarantee is violated, an outage is longer than --max-outage, or an
    acknowledged record is lost in the load's topic or in one of yours, also where Kafka allows
    that. Otherwise it is that of the program, or 10 if that is 0 and not everything could be
    checked, fewer than --min-faults were triggered, a step names what does not exist, or all steps
    that ran have failed. With a format other than table or wide, the output of the program goes to
    standard error.

    \b
    kcluster chaos run kill-each -o markdown -- ./my-service --once
    kcluster chaos run split --duration 1m --seed 7
    kcluster chaos run kill-leader --like-kafka 4.3 -- ./my-service
    kcluster chaos run flaky-answers --min-faults 4 -- ./my-service --once
    """
    from kcluster.cluster.chaos import ScenarioOptions, random_seed
    from kcluster.tools.chaos.reports import last_verdict
    from kcluster.tools.chaos.scenarios import run as engine
    from kcluster.tools.chaos.scenarios.scenario import SHIPPED, scenario_path

    cluster = _cluster_to_break(context, cluster)
    last_verdict.discard_report(cluster)
    if cluster is not None and scenario_path(scenario).parent != SHIPPED:
        permit_for_command(context, "scenario", recorded_cluster(cluster)[0])
    if program:
        require_executable(program, "kcluster chaos run kill-leader -- COMMAND")
    seed = random_seed() if seed is None else seed
    options = ScenarioOptions(
        scenario=scenario,
        seed=seed,
        cluster=cluster,
        brokers=brokers,
        like_kafka=like_kafka,
        program=program or [],
        shares_stdout=output_format.is_text,
        duration_ms=parse_duration_ms(duration) if duration else None,
        min_faults=min_faults,
        max_outage_ms=optional_ms(max_outage),
        acks=acks.wire_value,
        command=typed_command(context, seed),
        shareable_command=typed_command(context, seed, is_shareable=True),
    )

    def print_progress(progress: engine.Progress) -> None:
        match progress:
            case engine.ScenarioStarted(about):
                output.note(f"scenario {scenario}, seed {seed}" + (about and f": {about}"))
                output.be_quiet_if(output_format is VerdictFormat.JSON)
            case engine.StepRan(at_ms, elapsed_ms, command, problem):
                when = f"{format_time_of_day(at_ms)} {elapsed_ms / 1000:7,.3f} s"
                output.note(f"{when}  {command}" + (problem and f"   ({problem})"))
            case engine.LogVerifyProgress(partition, checked, total) if sys.stderr.isatty():
                output.show_progress(f"verify {partition} {checked / max(total, 1):.0%}")
            case str():
                output.note(progress)

    report = engine.run_scenario(options, print_progress, catch_interrupts)
    if program:
        output.erase_progress()
    print_verdict(report, output_format)
    return exit_code(report)


def is_everyday_cluster_of_file(context: typer.Context) -> bool:
    """Whether -c comes from the key `cluster` for all commands in a config file.

    That key names the user's everyday cluster, so `chaos run` and `chaos report` ignore it."""
    if value_source(context, "cluster") != "DEFAULT_MAP":
        return False
    in_files = option_defaults.read_values(option_defaults.existing_config_files())
    return ("chaos", context.info_name, "cluster") not in in_files


def _cluster_to_break(context: typer.Context, cluster: str | None) -> str | None:
    """Return the name of the cluster to break, or None if the scenario gets a new cluster. A
    scenario can destroy records, so only the command line can name a lasting cluster."""
    if cluster is None or is_everyday_cluster_of_file(context):
        return None
    if value_source(context, "cluster") == TYPED or recorded_cluster(cluster)[1].is_ephemeral:
        return cluster
    output.warning(f"the scenario gets a new cluster; to break cluster {cluster}, add -c {cluster}")
    return None


def ls(output_format: OutputFormat = Format.TABLE) -> None:
    """List the built-in scenarios.

    \b
    kcluster chaos ls
    """
    from kcluster.tools.chaos.scenarios.scenario import builtin_scenarios

    scenarios = builtin_scenarios()
    rows = [[name, scenario.about] for name, scenario in scenarios.items()]
    display(output_format, Table(["NAME", "WHAT HAPPENS"], rows), scenarios=scenarios)


def show_scenario(scenario: str = argument("SCENARIO", "Name of a scenario, or a file.")) -> None:
    """Check and print a scenario, to write another one like it.

    The command of each step checks its options and their values, as it would before it looks for
    its cluster. Whether a broker or a topic exists shows only in a run. Some steps are only parsed:
    those with the address of a server, and those with a command such as up, status or user.

    \b
    kcluster chaos show split > my-split.toml
    """
    from kcluster.tools.chaos.scenarios.scenario import read_scenario_text, scenario_path
    from kcluster.tools.chaos.scenarios.steps import load_valid_scenario

    load_valid_scenario(scenario)
    output.print_document(read_scenario_text(scenario_path(scenario)).rstrip("\n"))
