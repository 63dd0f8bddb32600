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
    Format,
    OutputFormat,
    optional_ms,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import flag, option, value_source
from kcluster.cli.framework.printer import display
from kcluster.cli.framework.signal_handlers import catch_interrupts
from kcluster.cli.framework.traits import traits
from kcluster.cli.reports.kills import KillPrinter
from kcluster.cli.reports.verdict import (
    MaxOutage,
    as_json,
    exit_code,
    rebuild_command_line,
    store_report,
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
from kcluster.errors import EXIT_CHECK_FAILED, EXIT_INTERRUPTED, InvalidInput
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.supervisor_client.find import running_cluster

if TYPE_CHECKING:
    from kcluster.cluster.operations.impact import ImpactWatch
    from kcluster.observe.topic_impact import TopicImpact
    from kcluster.supervisor_client.cluster_file import ClusterFile
    from kcluster.tools.chaos.reports.report import LoadReport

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
        "Write and read records in the topic load until the outage is over, and report lost ones."
        " If that topic has records of other programs, the check uses kcluster-load."
        " With -o wide, the report has all figures of kcluster load.",
    ),
    max_outage: MaxOutage = None,
    dry_run: bool = flag(
        "--dry-run",
        "Kill nothing, and print which partitions would take no writes, and which groups could not"
        " commit.",
    ),
    seed: int | None = option("--seed SEED", "Make --random choose the same brokers as before."),
    output_format: OutputFormat = Format.TABLE,
) -> int:
    """Kill brokers or the coordinator.

    The command says on standard error who leads the partitions now, and which requests they refuse.
    A killed process stays down until you start it, or until the time of --restart-after has
    passed. The exit code is 124 when the step that --wait names is not reached in time.

    With --check, --times, --max-outage or --wait recovered, the command examines every topic, and
    lists those that had more than an ordinary failover, with the reason. The exit code is then 11
    if one of your topics has lost acknowledged records, an outage was longer than --max-outage, or
    --check finds lost, duplicated or reordered records, whatever else has failed. It is 10 when the
    check is incomplete, for example because a partition has no leader at the end. Any other kill
    only warns of a loss. Without --check, --restart-after implies --wait recovered beside
    --max-outage, and beside --times with --power-loss or --wipe.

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
    is_json = output_format is Format.JSON
    output.be_quiet_if(is_json)
    if random_one and seed is None:
        seed = random.randrange(1 << 32)
    if check and pause_followers:
        why = "--pause-followers already reports which records were lost"
        hint = f"{LEADER_EXAMPLE} --pause-followers"
        raise InvalidInput("--pause-followers and --check cannot be used together", why, hint)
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
    has_summary = check or times > 1
    has_impact = (
        check
        or plan.until == "recovered"
        or max_outage_ms is not None
        or value_source(context, "times") != "DEFAULT"
    )
    needs_outcome = has_impact and not check and (plan.loses_files or max_outage_ms is not None)
    is_restarted = plan.restart_after_ms is not None and not pause_followers
    if needs_outcome and plan.until == "none" and is_restarted:
        plan.until = "recovered"  # Otherwise the outcome of the last kill would never be known.
    recorded = running_cluster(cluster)
    unnoticed_ms = plan.detection_delay_ms(recorded)
    if dry_run:
        return _print_forecast(recorded, plan, output_format)
    if has_summary and plan.seed is not None:
        output.note(f"to choose the same brokers again: --seed {plan.seed}")
    with (
        ProcessConnections.for_cluster(cluster) as connections,
        _watch_for_interrupt(has_summary or plan.until != "none") as is_over,
    ):
        printer = KillPrinter(connections, plan, output_format, has_check=check)
        kill = partial(
            execute_plan,
            connections,
            recorded,
            plan,
            on_step=printer.on_step,
            should_stop=is_over,
            before_kill=printer.before_kill,
        )
        impact_watch = _watch_impact(connections, plan, cluster) if has_impact else None
        loss_watch = LossWatch(connections) if is_json and not has_impact else None
        report = None
        if check:
            from kcluster.tools.chaos.kill_under_load import KillCheck

            command = rebuild_command_line(context, **({"seed": seed} if random_one else {}))
            kill_check = KillCheck(
                connections,
                recorded,
                plan,
                command=command,
                on_note=output.note,
                is_interrupted=is_over,
            )
            result, report = kill_check.run(kill)
        else:
            result = kill()
        impact = None
        if impact_watch is not None and (result.failovers or result.ahead):
            own_topics = [report.load.topic] if report is not None and report.has_begun else []
            impact = impact_watch.examine(own_topics, max_outage_ms)
        if report is not None:
            from kcluster.tools.chaos.reports.report import with_impact

            report = store_report(
                with_impact(report, impact) if impact else report, cluster, command
            )
        printer.print_report(result, report, impact)
        losses = None if loss_watch is None else loss_watch.find_new_after_failover()
    if result.failovers or result.ahead or check:
        fields = _result_json(plan, result, report, recorded.first_id)
        if losses is not None:
            fields["losses"] = losses.losses
            fields["are_losses_known"] = not losses.unknown and not losses.unchecked
        if has_impact:
            fields["other_topics"] = impact
            fields["verdict"] = checked.verdict if (checked := report or impact) else None
        display(output_format, None, **fields)
    victims = [id for failover in result.failovers for id in failover.victims]
    if any(id != COORDINATOR for id in victims) and not result.error and plan.signal == "KILL":
        _note_kafka_failover_time(plan, unnoticed_ms)
    return _exit_code(result, report or impact)


def _print_forecast(recorded: ClusterFile, plan: KillPlan, output_format: Format) -> int:
    from kcluster.cli.reports.kill_forecast import print_forecast
    from kcluster.cluster.operations.kill_dry_run import forecast_kill

    with ProcessConnections.for_cluster(recorded.name) as connections:
        ids, forecast = forecast_kill(connections, plan, recorded.first_id)
    if plan.seed is not None:
        output.note(f"to choose the same brokers again: --seed {plan.seed}")
    print_text = partial(print_forecast, ids, forecast, is_wide=output_format is Format.WIDE)
    display(output_format, print_text, **asdict(forecast))
    return 0


def _watch_impact(connections: ProcessConnections, plan: KillPlan, cluster: str) -> ImpactWatch:
    from kcluster.cluster.operations.impact import ImpactWatch

    if not plan.loses_files:  # Nothing else loses records of a topic with a load's settings.
        return ImpactWatch(connections)
    from kcluster.tools.chaos.load.topic_choice import left_over_topics

    return ImpactWatch(connections, left_over_topics(cluster))


def _note_kafka_failover_time(plan: KillPlan, session_ms: int) -> None:
    """Print a note if the failover is faster than it would be in Apache Kafka."""
    if not session_ms and plan.until != "none":
        output.note("Apache Kafka needs 8 to 9 s to notice a kill; see --silent, --like-kafka")
    elif plan.is_silent and session_ms < KAFKA_SESSION_MS:
        output.note(
            f"the session is {format_duration(session_ms)} (broker.session.timeout.ms"
            " of this cluster);"
            f" in Apache Kafka it is {format_duration(KAFKA_SESSION_MS)}, as with up --like-kafka"
        )


def _exit_code(result: KillResult, checked: LoadReport | TopicImpact | None) -> int:
    """Return the exit code of the run, or raise its error. Lost records take precedence over other
    errors."""
    check_code = 0 if checked is None else exit_code(checked.verdict)
    has_failed_check = check_code == EXIT_CHECK_FAILED
    if result.error is not None:
        if not has_failed_check:
            raise result.error
        output.print_error(result.error)
    return EXIT_INTERRUPTED if result.is_interrupted and not has_failed_check else check_code


def _result_json(
    plan: KillPlan, result: KillResult, report: LoadReport | None, first_id: int
) -> dict[str, Any]:
    if result.ahead is not None:
        return asdict(result.ahead)
    head = {"signal": plan.signal, "seed": plan.seed}
    if report is None and plan.times == 1:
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
        "check": None if report is None else as_json(report),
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
