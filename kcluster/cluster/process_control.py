"""Kills, starts and signals the processes that the arguments of a method of `Cluster` name."""

from __future__ import annotations

import logging
import random
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, cast

import msgspec

from kcluster.basics.process_ids import COORDINATOR, process_id_for_json
from kcluster.client.number_checks import seconds_to_ms
from kcluster.client_core.argument_types import BrokerLike, Brokers
from kcluster.cluster import process_lookup
from kcluster.cluster.local_connection import LocalConnection
from kcluster.cluster.operations import kill
from kcluster.cluster.operations.loss_watch import LossWatch
from kcluster.cluster.process_lookup import RoleSelector
from kcluster.cluster.process_selector import ALIVE, ProcessSelector
from kcluster.cluster.timeout_error import ClusterTimeout
from kcluster.cluster.user_warnings import warn_caller
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.errors import ArgumentError, InvalidInput, TimedOut
from kcluster.observe.failover_steps import FailoverStep
from kcluster.observe.loss_texts import summarize_losses
from kcluster.supervisor_client.deletion import Caller, DeletionPermit, permit_deletion
from kcluster.supervisor_client.process_commands import ProcessCommand
from kcluster.wire.bus import control as c
from kcluster.wire.bus.losses import LedgerReport
from kcluster.wire.bus.servers import ProcessStateName


class KillOptions(RoleSelector, total=False):
    """The options of `kcluster kill-broker`, in the arguments of a method."""

    random: bool
    seed: int
    signal: str
    silent: bool
    power_loss: bool
    wipe: bool
    pause_followers: bool
    restart_after: float | None
    wait: str
    timeout: float | None


_NO_ROLES: Final = KillOptions.__optional_keys__ - RoleSelector.__optional_keys__


@contextmanager
def _options_as_arguments() -> Iterator[None]:
    """Reword an InvalidInput that the block raises, so that it names the arguments of `kill`.

    They replace the options of `kcluster kill-broker`, such as `power_loss` for --power-loss."""
    try:
        yield
    except InvalidInput as error:
        what = re.sub(r"--([a-z-]+)", lambda option: option[1].replace("-", "_"), error.what)
        raise error.reworded(what=what, hint="") from None


class FailoverResult(msgspec.Struct, frozen=True):
    """The result of `Cluster.failover`: the killed processes and the steps of the failover."""

    ids: list[int]
    """The processes that were killed."""
    steps: list[FailoverStep]
    """The steps of the failover, up to the one that `wait` names. Each has its `event`, and the
    `ms` since the kill."""
    lost: int | None = None
    """How many acknowledged records this kill has lost, at most, apart from internal topics. It is
    None if no loss is known but one is still possible, as while a partition has no leader."""


def failover(
    connection: LocalConnection,
    broker: Brokers | None,
    more: Sequence[BrokerLike],
    options: KillOptions,
    caller: Caller,
    *,
    needs_count: bool,
) -> FailoverResult:
    """Kill the processes that the arguments of `Cluster.failover` name, and return the steps.
    Without `needs_count`, the result may lack `lost`, and comes sooner."""
    permit = permit_deletion(connection.directory, "wipe", caller) if options.get("wipe") else None
    plan = _plan_kill(connection, broker, more, options, permit)
    loss_watch = LossWatch(connection.of_thread)
    result = kill.execute_plan(connection.of_thread, connection.read_cluster_file(), plan)
    found = loss_watch.find_new_after_failover(waits_only_for_acks_1=not needs_count)
    lost = _log_and_count_losses(found)
    if isinstance(error := result.error, TimedOut):
        raise ClusterTimeout(error.what, error.why, error.hint)
    if error is not None:
        raise error
    if result.ahead is not None:
        return FailoverResult([result.ahead.killed], [], lost)
    [failover] = result.failovers
    ids = [process_id_for_json(id, connection.first_id) for id in failover.victims]
    return FailoverResult(ids, kill.failover_steps(failover, connection.first_id), lost)


def _log_and_count_losses(report: LedgerReport) -> int | None:
    """A UserWarning would fail a test that turns warnings into errors, so the losses are logged."""
    for text, _ in summarize_losses(report.losses):
        logging.getLogger("kcluster.cluster").warning("%s", text)
    count = sum(len(loss.offsets) for loss in report.losses if loss.topic not in INTERNAL_TOPICS)
    is_checked = not report.unknown and all(tp.topic in INTERNAL_TOPICS for tp in report.unchecked)
    return count if count or is_checked else None


def _plan_kill(
    connection: LocalConnection,
    broker: Brokers | None,
    more: Sequence[BrokerLike],
    options: KillOptions,
    wipe_permit: DeletionPermit | None,
) -> kill.KillPlan:
    role: Any = {name: value for name, value in options.items() if name not in _NO_ROLES}
    is_random = options.get("random")
    pauses_followers = options.get("pause_followers", False)
    if pauses_followers:
        process_lookup.require_one_process_selector(broker=broker, **role)
    is_chosen_by_plan = pauses_followers or (is_random and broker is None and not role)
    if is_chosen_by_plan:
        ids = _bus_addresses(connection, more)
    else:
        ids = resolve_processes(connection, broker, more, role)
    selector = ProcessSelector(
        ids=tuple(ids),
        random=bool(is_random),
        leader_of=role.get("leader_of") if pauses_followers else None,
    )
    seed = options.get("seed", random.SystemRandom().getrandbits(32))
    with _options_as_arguments():
        return kill.KillPlan(
            selector=selector,
            seed=seed if is_random else None,
            pauses_followers=pauses_followers,
            signal=options.get("signal", "KILL"),
            loses_power=options.get("power_loss", False),
            wipe_permit=wipe_permit,
            is_silent=options.get("silent", False),
            restart_after_ms=seconds_to_ms("restart_after", options.get("restart_after")),
            until=options.get("wait", "none"),
            timeout_ms=seconds_to_ms("timeout", options.get("timeout")),
        )


def send_command(connection: LocalConnection, command: ProcessCommand) -> int:
    """Have the supervisor carry out the command, and return the id of its first process."""
    if warning := connection.control.run_command(command).warning:
        warn_caller(warning)
    return process_id_for_json(command.ids[0], connection.first_id)


def start_or_resume(
    connection: LocalConnection,
    broker: Brokers | None,
    more: Sequence[BrokerLike],
    role: RoleSelector,
    states: Sequence[ProcessStateName],
    command: Callable[[list[int]], c.OrdinaryCommand],
) -> list[int]:
    """Send the command for the named processes, or else for all processes in these states."""
    if broker is not None or more or role:
        ids = resolve_processes(connection, broker, more, role, states)
    else:
        ids = connection.of_thread.ids_in_state(*states)
    if ids:
        connection.control.run_command(command(ids))
    return [process_id_for_json(id, connection.first_id) for id in ids]


def resolve_processes(
    connection: LocalConnection,
    broker: Brokers | None,
    more: Sequence[BrokerLike],
    role: RoleSelector,
    states: Sequence[ProcessStateName] = (),
) -> list[int]:
    """Return the ids of the processes that the checked arguments of a method name. A follower or a
    broker of a rack has to be in one of these states. By default, a follower has to run, and a
    broker of a rack may also be paused."""
    process_lookup.require_one_process_selector(broker=broker, **role)
    if broker is None:
        selector = ProcessSelector(**cast("dict[str, Any]", role))
        states = states or (("running",) if selector.rack is None else ALIVE)
        return [*selector.resolve(connection.of_thread, states), *_bus_addresses(connection, more)]
    ids = _bus_addresses(connection, [*cast("list[int]", broker), *more])
    if not ids:
        raise ArgumentError("the list of brokers must not be empty")
    return ids


def _bus_addresses(connection: LocalConnection, brokers: Sequence[BrokerLike]) -> list[int]:
    controller_id = process_id_for_json(COORDINATOR, connection.first_id)
    return [COORDINATOR if id == controller_id else cast("int", id) for id in brokers]
