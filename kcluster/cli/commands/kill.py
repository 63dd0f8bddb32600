"""`kcluster kill-broker`: kill brokers, and report the steps of each failover.

It can repeat the kills, and write checked records meanwhile, like `kcluster load`.
"""

from __future__ import annotations

import contextlib
import random
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

import typer
from msgspec.structs import asdict

from kcluster.basics.process_ids import COORDINATOR, process_id_for_json
from kcluster.basics.wording import format_duration
from kcluster.cli.framework import output, project_guard
from kcluster.cli.framework.broker_selectors import (
    SELECTORS,
    All,
    Coordinator,
    CoordinatorOf,
    FollowersOf,
    Ids,
    LeaderOf,
    Rack,
    RandomOne,
    parse_selector,
)
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    optional_ms,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import flag, option, value_source
from kcluster.cli.framework.printer import display
from kcluster.cli.framework.signal_handlers import catch_interrupts
from kcluster.cli.framework.traits import traits
from kcluster.cli.reports.kills import KillPrinter
from kcluster.cli.reports.typed_command import typed_command
from kcluster.cli.reports.verdict import (
    MaxOutage,
    VerdictFormat,
    VerdictOutput,
    exit_code,
)
from kcluster.cluster.operations.kill import (
    LEADER_EXAMPLE,
    STEPS,
    KillPlan,
    KillResult,
    execute_plan,
    failover_steps,
    summarize_stages,
    time_to_stage_ms,
)
from kcluster.cluster.operations.loss_watch import LossWatch
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.errors import EXIT_INTERRUPTED, InvalidInput
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.supervisor_client.find import running_cluster

if TYPE_CHECKING:
    from kcluster.supervisor_client.cluster_file import ClusterFile
    from kcluster.tools.chaos.kill_run import KillRunOptions

app = typer.Typer()

KAFKA_SESSION_MS = 9_000
"""The default of `broker.session.timeout.ms` in Apache Kafka."""


@app.command(name="kill-broker")
@traits(needs_one_of=SELECTORS, example="2")
def kill_broker(
    context: typer.Context,
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    coordinator: Coordinator = False,
    all: All = False,
    random_one: RandomOne = False,
    leader_of: LeaderOf = None,
    followers_of: FollowersOf = None,
    coordinator_of: CoordinatorOf = None,
    rack: Rack = None,
    pause_followers: bool = flag(
        "--pause-followers",
        "With --leader-of: pause the followers for a second before the kill, so that they"
        " lack the newest records. With acks=1, these are lost.",
    ),
    signal_name: str = option(
        "--signal KILL|TERM|INT",
        "Signal to send: KILL ends a broker at once, TERM and INT shut it down cleanly.",
        "KILL",
    ),
    power_loss: bool = flag(
        "--power-loss",
        "Also lose what was not synced to disk, as when the power of its machine fails.",
    ),
    wipe: bool = flag(
        "--wipe",
        "Also empty the broker's directory, as when its disk is replaced. This deletes records for"
        " good unless another broker has them.",
    ),
    silent: bool = flag(
        "--silent",
        "Let the other processes learn of the kill only from missing heartbeats, as in Apache"
        " Kafka. With up --like-kafka, every kill is silent.",
    ),
    restart_after: str | None = option(
        "--restart-after TIME",
        "Start the process again this long after it has exited. Default: 1s with --wait recovered,"
        " 3s with --pause-followers, and otherwise never, unless the cluster has --restart always"
        " and the signal is KILL.",
    ),
    wait: str = option(
        "--wait none|detected|elected|recovered",
        "Wait for this step of the failover, and print the time of each step.",
        "none",
    ),
    timeout: str | None = option(
        "--timeout TIME",
        "Longest time to wait for each step of --wait. Default: 30s, plus the broker's session"
        " after a silent kill. It also limits how long --check waits after the last restart;"
        " there, 60s is the default, and with --wait also the minimum.",
    ),
    times: int = option(
        "--times N",
        "Number of kills. The brokers are selected again for each kill. A selected broker that"
        " is still down is an error, which --wait recovered avoids.",
        1,
        min=1,
    ),
    interval: str = option("--interval TIME", "Shortest time from one kill to the next.", "5s"),
    check: bool = flag(
        "--check",
        "Also write and read checked records in the topic load until the outage is over. If that"
        " topic has records of other programs, the check uses kcluster-load.",
    ),
    max_outage: MaxOutage = None,
    dry_run: bool = flag(
        "--dry-run",
        "Kill nothing, and print which partitions would take no writes, and which groups could not"
        " commit.",
    ),
    seed: int | None = option("--seed SEED", "Make --random choose the same brokers as before."),
    output_format: VerdictOutput = VerdictFormat.TABLE,
) -> int:
    """Kill brokers or the coordinator.

    The command says on standard error who leads the partitions now, and which requests they refuse.
    A killed process stays down until you start it, or until the time of --restart-after has
    passed. The exit code is 124 when the step that --wait names is not reached in time.

    With --check, --times, --max-outage or --wait recovered, the command is a run, and reports the
    records, losses and outages of each topic. Only a run has the formats markdown, junit and
    html. Its exit code is 11 if one of your topics has lost acknowledged records, an outage was
    longer than --max-outage, or --check finds lost, duplicated or reordered records, whatever else
    has failed. It is 10 when the check is incomplete, for example because a partition has no leader
    at the end. Any other kill only warns of a loss.

    A run with --max-outage, --power-loss or --wipe has a result only when the broker is back. So if
    it has --restart-after and no --check, it waits as with --wait recovered.

    After a silent kill, the broker cannot register again until its session has ended. A restart of
    the coordinator begins that session anew; a restart of the cluster or a restored snapshot ends
    it. --silent is refused with --signal TERM or INT, and for the coordinator alone.

    With --power-loss, --all and --coordinator, the whole machine loses its power.

    \b
    kcluster kill-broker 2
    kcluster kill-broker 1 2 --dry-run
    kcluster kill-broker --leader-of orders-0 --wait recovered
    kcluster kill-broker --leader-of orders-0 --silent --wait elected
    kcluster kill-broker --random --times 10 --wait recovered --check
    kcluster kill-broker 2 --power-loss --restart-after 1s
    kcluster kill-broker 2 --wipe --wait recovered
    kcluster kill-broker --leader-of orders-0 --pause-followers
    """
    is_run = (
        check
        or wait.lower() == "recovered"
        or max_outage is not None
        or value_source(context, "times") != "DEFAULT"
    ) and not dry_run
    if is_run:
        from kcluster.tools.chaos.reports import last_verdict

        last_verdict.discard_report(cluster)
    elif not output_format.is_text and output_format is not VerdictFormat.JSON:
        why = "only a kill with --check, --times, --max-outage or --wait recovered has a verdict"
        hint = f"the same command {'without -o' if dry_run else 'with --wait recovered'}"
        raise InvalidInput(f"there is no report for -o {output_format}", why, hint)
    output.be_quiet_if(output_format is VerdictFormat.JSON)
    if check and pause_followers:
        why = "--pause-followers already reports which records were lost"
        hint = f"{LEADER_EXAMPLE} --pause-followers"
        raise InvalidInput("--pause-followers and --check cannot be used together", why, hint)
    if random_one and seed is None:
        seed = random.randrange(1 << 32)
    wipe_permit = None
    if wipe:
        wipe_permit = project_guard.permit_for_command(context, "wipe", cluster_directory(cluster))
    plan = KillPlan(
        selector=parse_selector(context),
        seed=seed if random_one else None,
        pauses_followers=pause_followers,
        signal=signal_name,
        loses_power=power_loss,
        wipe_permit=wipe_permit,
        is_silent=silent,
        restart_after_ms=optional_ms(restart_after),
        until=wait,
        awaits_silent_failover=check,
        timeout_ms=optional_ms(timeout),
        times=times,
        interval_ms=parse_duration_ms(interval),
    )
    max_outage_ms = optional_ms(max_outage)
    recorded = running_cluster(cluster)
    if dry_run:
        return _print_forecast(recorded, plan, output_format)
    if not is_run:
        return _kill_once(recorded, plan, output_format)
    from kcluster.tools.chaos.kill_run import KillRunOptions

    options = KillRunOptions(check, max_outage_ms, typed_command(context, plan.seed))
    return _kill_and_judge(recorded, plan, options, output_format)


def _kill_once(recorded: ClusterFile, plan: KillPlan, output_format: VerdictFormat) -> int:
    """Carry out a kill that is no run, and so has no verdict."""
    with (
        ProcessConnections.for_cluster(recorded.name) as connections,
        _watch_for_interrupt(plan.until != "none") as is_over,
    ):
        printer = KillPrinter(connections, plan, output_format)
        loss_watch = LossWatch(connections) if output_format is VerdictFormat.JSON else None
        result = _execute(connections, recorded, plan, printer, is_over)
        if result.error is None:
            printer.print_cluster(result)
        if loss_watch is not None and (result.failovers or result.ahead):
            found = loss_watch.find_new_after_failover()
            display(
                output_format,
                None,
                **_result_json(plan, result, recorded.first_id, has_check=False),
                losses=found.losses,
                are_losses_known=not found.unknown and not found.unchecked,
            )
    if result.error is not None:
        raise result.error
    _note_kafka_failover_time(recorded, plan, result)
    return EXIT_INTERRUPTED if result.is_interrupted else 0


def _kill_and_judge(
    recorded: ClusterFile, plan: KillPlan, options: KillRunOptions, output_format: VerdictFormat
) -> int:
    from kcluster.tools.chaos.kill_run import run_kills, wait_for_outcome
    from kcluster.tools.chaos.reports import json_fields

    wait_for_outcome(plan, options)
    has_summary = options.has_load or plan.times > 1
    if has_summary and plan.seed is not None:
        output.note(f"to choose the same brokers again: --seed {plan.seed}")
    with (
        ProcessConnections.for_cluster(recorded.name) as connections,
        _watch_for_interrupt(has_summary or plan.until != "none") as is_over,
    ):
        printer = KillPrinter(connections, plan, output_format, run=options)
        result, report = run_kills(
            connections,
            recorded,
            plan,
            options,
            kill=partial(_execute, connections, recorded, plan, printer, is_over),
            on_note=output.note,
            is_interrupted=is_over,
        )
        printer.print_report(result, report)
    if output_format is VerdictFormat.JSON:
        fields = _result_json(plan, result, recorded.first_id, has_check=options.has_load)
        if has_summary:
            fields["check"] = json_fields.as_json(report) if options.has_load else None
        display(output_format, None, **fields, **json_fields.verdict_fields(report))
    if result.error is None:
        _note_kafka_failover_time(recorded, plan, result)
    else:
        output.print_error(result.error)
    return exit_code(report)


def _execute(
    connections: ProcessConnections,
    recorded: ClusterFile,
    plan: KillPlan,
    printer: KillPrinter,
    is_over: Callable[[], bool],
) -> KillResult:
    return execute_plan(
        connections,
        recorded,
        plan,
        on_step=printer.on_step,
        should_stop=is_over,
        before_kill=printer.before_kill,
        on_kill=printer.on_kill,
    )


def _print_forecast(recorded: ClusterFile, plan: KillPlan, output_format: VerdictFormat) -> int:
    from kcluster.cli.reports.kill_forecast import print_forecast
    from kcluster.cluster.operations.kill_dry_run import forecast_kill

    with ProcessConnections.for_cluster(recorded.name) as connections:
        ids, forecast = forecast_kill(connections, plan, recorded.first_id)
    if plan.seed is not None:
        output.note(f"to choose the same brokers again: --seed {plan.seed}")
    print_text = partial(print_forecast, ids, forecast, is_wide=output_format is VerdictFormat.WIDE)
    display(output_format, print_text, **asdict(forecast))
    return 0


def _note_kafka_failover_time(recorded: ClusterFile, plan: KillPlan, result: KillResult) -> None:
    """Print a note if the failover is faster than it would be in Apache Kafka."""
    victims = {id for failover in result.failovers for id in failover.victims}
    if not victims - {COORDINATOR} or plan.signal != "KILL":
        return
    session_ms = plan.detection_delay_ms(recorded)
    if not session_ms and plan.until != "none":
        output.note("Apache Kafka needs 8 to 9 s to notice a kill; see --silent, --like-kafka")
    elif plan.is_silent and session_ms < KAFKA_SESSION_MS:
        output.note(
            f"the session is {format_duration(session_ms)} (broker.session.timeout.ms"
            " of this cluster);"
            f" in Apache Kafka it is {format_duration(KAFKA_SESSION_MS)}, as with up --like-kafka"
        )


def _result_json(
    plan: KillPlan, result: KillResult, first_id: int, *, has_check: bool
) -> dict[str, Any]:
    if result.ahead is not None:
        return asdict(result.ahead)
    head = {"signal": plan.signal, "seed": plan.seed}
    if not has_check and plan.times == 1:
        [failover] = result.failovers
        return {**head, "reached": failover.stage, "timeline": failover_steps(failover, first_id)}
    return {
        **head,
        "kills": [
            {
                "ids": [process_id_for_json(id, first_id) for id in failover.victims],
                **{f"{step}_ms": time_to_stage_ms(failover, step) for step in STEPS},
                "timeline": failover_steps(failover, first_id),
            }
            for failover in result.failovers
        ],
        "summary": summarize_stages(result.failovers),
        "is_interrupted": result.is_interrupted,
    }


@contextlib.contextmanager
def _watch_for_interrupt(has_report: bool) -> Iterator[Callable[[], bool]]:
    """Yield a function that says whether Ctrl-C was pressed.

    With `has_report`, Ctrl-C does not end the command at once, so that it can print its report.
    """
    if not has_report:
        yield lambda: False
        return

    with catch_interrupts() as interrupted:
        yield interrupted.is_set
