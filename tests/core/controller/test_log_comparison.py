"""The controller does not take a broker's word that its logs are complete (INV-23)."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import LogHistory
from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.controller.controller import START_WAIT_MS
from kcluster.core.controller.log_comparison import LOGS_WAIT_MS
from kcluster.core.traces import ControllerCause, Elected, IsrShrunk, LogBehind
from kcluster.wire.bus import servers as bus
from tests.support.core.controller.harness import ControllerHarness, messages, only

Position = tuple[int, int] | tuple[int, int, int]
"""The last leader epoch and the end of a log, and perhaps its start."""


def running(min_isr: int = 2, configs: dict[str, str] | None = None) -> ControllerHarness:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    configs = {"min.insync.replicas": str(min_isr), **(configs or {})}
    controller.make_topic("t", [1, 2, 3], configs=configs)
    controller.heartbeats()
    return controller


def announce(
    controller: ControllerHarness, *, starting: list[int], running: tuple[int, ...] = ()
) -> None:
    """Tell the controller which brokers start or run. The others are down."""
    states = []
    for id in (1, 2, 3):
        if id in starting:
            states.append(bus.ProcessState(id, 2, "ipc://x", 1, "starting"))
        else:
            states.append(
                bus.ProcessState(id, 1, "ipc://x", 1, "running" if id in running else "killed")
            )
    controller.receive(SUPERVISOR, bus.Announce(states))


def restarted_controller(controller: ControllerHarness) -> ControllerHarness:
    again = ControllerHarness(disk=controller.disk, incarnation=2)
    again.epochs = dict(controller.epochs)
    again.incarnations = dict(controller.incarnations)
    return again


def register(
    controller: ControllerHarness,
    id: int,
    position: Position,
    *,
    incarnation: int = 2,
    **options: object,
) -> list[bus.Message]:
    epoch, end, *start = position
    log = bus.LogEnd(controller.partition().topic_id, 0, epoch, end, log_start_offset=sum(start))
    sent = controller.register(id, incarnation, logs=[log], **options)
    return messages(sent + controller.heartbeat(id), id)


def roles(controller: ControllerHarness) -> tuple[int, list[int], list[int]]:
    state = controller.partition()
    return state.leader, state.isr, state.elr


@pytest.mark.parametrize(
    ("min_isr", "logs", "isr"),
    [
        pytest.param(2, [(1, 10), (1, 10), (1, 10)], [1, 2, 3], id="equal logs"),
        pytest.param(2, [(1, 5), (1, 10), (1, 10)], [2, 3], id="a shorter log"),
        pytest.param(1, [(1, 5), (1, 10), (1, 10)], [2, 3], id="with min.insync.replicas=1"),
        pytest.param(2, [(0, 20), (1, 10), (1, 10)], [2, 3], id="the epoch counts first"),
        pytest.param(2, [(1, 10, 0), (1, 10, 4), (1, 10, 4)], [2, 3], id="deleted records"),
        pytest.param(2, [(1, 10), (1, 10), (1, 12)], [1, 2, 3], id="an uncommitted tail"),
        pytest.param(3, [(1, 10), (1, 10), (1, 12)], [3], id="two may be damaged"),
        pytest.param(2, [(-1, 0), (1, 10), (1, 10)], [2, 3], id="an empty log"),
        pytest.param(2, [(-1, 10, 10), (1, 10, 10), (1, 5)], [1, 2], id="all records deleted"),
    ],
)
def test_a_start_keeps_only_the_logs_that_must_be_complete_in_the_isr(
    min_isr: int, logs: list[Position], isr: list[int]
) -> None:
    controller = restarted_controller(running(min_isr))
    announce(controller, starting=[1, 2, 3])
    for id, position in enumerate(logs, start=1):
        register(controller, id, position, restart="crash")
    assert roles(controller) == (isr[0], isr, [])
    assert not controller.partition().recovering
    assert {trace.broker_id for trace in controller.traced(LogBehind)} == {1, 2, 3} - set(isr)


def test_an_election_waits_for_a_broker_that_takes_long_to_start() -> None:
    controller = restarted_controller(running())
    announce(controller, starting=[1, 2])
    register(controller, 1, (0, 5))
    controller.live(LOGS_WAIT_MS - 1000, [1])
    assert roles(controller) == (-1, [1, 2, 3], [])
    register(controller, 2, (0, 10))
    assert roles(controller) == (2, [2], [3])


def test_an_election_stops_waiting_when_the_time_is_up_or_the_broker_has_ended() -> None:
    for has_ended in (False, True):
        controller = restarted_controller(running())
        announce(controller, starting=[1, 2])
        register(controller, 1, (0, 5))
        controller.pass_time(START_WAIT_MS)
        if has_ended:
            announce(controller, starting=[1])
        else:
            controller.live(LOGS_WAIT_MS, [1])
        assert roles(controller) == (1, [1], [2, 3])


def test_the_members_of_the_elr_are_compared_too() -> None:
    controller = running()
    for id in (3, 2, 1):
        controller.die(id)
    announce(controller, starting=[1, 2])
    register(controller, 1, (0, 5), restart="crash")
    assert roles(controller) == (-1, [], [1, 2])
    register(controller, 2, (0, 10), restart="crash")
    assert roles(controller) == (2, [2], [])


def test_running_members_of_the_elr_are_compared_when_their_leader_ends() -> None:
    controller = running(min_isr=3)
    controller.alter(1, [1])
    controller.die(1)
    for id, end in ((2, 5), (3, 10)):
        assert controller.partition().leader == -1
        assert only(controller.heartbeat(id), bus.HeartbeatReply).unknown_epoch
        register(controller, id, (0, end), incarnation=1)
    assert roles(controller) == (3, [3], [1])


def test_an_election_waits_for_a_leader_that_registers_before_the_supervisor_announces_it() -> None:
    controller = running()
    for id in (3, 2):
        controller.die(id)
    register(controller, 2, (0, 5), restart="crash")
    register(controller, 1, (0, 10), restart="crash")
    register(controller, 2, (0, 5))
    assert roles(controller) == (1, [1], [])


def test_a_waiting_election_asks_again_for_logs_that_the_controller_has_discarded() -> None:
    controller = restarted_controller(running())
    announce(controller, starting=[1, 2, 3])
    register(controller, 1, (0, 5), restart="crash")
    register(controller, 2, (0, 10), restart="crash")
    controller.pass_time(START_WAIT_MS)
    # This happens when another partition of these brokers loses its leader.
    for id in (1, 2):
        controller.core.partitions.forget_log_ends(id)
    announce(controller, starting=[1, 2])
    for id, end in ((1, 5), (2, 10)):
        assert controller.partition().leader == -1
        register(controller, id, (0, end))
    assert controller.partition().leader == 2


def test_running_brokers_are_asked_for_their_logs_when_the_leader_has_restarted() -> None:
    controller = restarted_controller(running())
    announce(controller, starting=[1], running=(2, 3))
    register(controller, 1, (0, 5), restart="crash")
    for id in (2, 3):
        assert controller.partition().leader == -1
        assert messages(controller.sent, id)[-1].unknown_epoch
        register(controller, id, (0, 10), incarnation=1)
    assert roles(controller) == (2, [2, 3], [])


def test_a_follower_that_has_restarted_with_the_controller_leaves_the_isr() -> None:
    controller = restarted_controller(running())
    announce(controller, starting=[2], running=(1, 3))
    register(controller, 2, (0, 5), restart="crash")
    assert roles(controller) == (1, [1, 3], [])


@pytest.mark.parametrize("is_last_run", [True, False])
def test_a_clean_shutdown_counts_only_with_the_last_broker_epoch(is_last_run: bool) -> None:
    controller = restarted_controller(running())
    announce(controller, starting=[1])
    previous_epoch = controller.epochs[1] - (0 if is_last_run else 1)
    sent = register(controller, 1, (0, 5), previous_broker_epoch=previous_epoch)
    [registered] = [message for message in sent if isinstance(message, bus.Registered)]
    assert registered.has_old_files != is_last_run
    assert roles(controller) == ((1, [1], [2, 3]) if is_last_run else (-1, [], [2, 3]))
    causes = {trace.cause for trace in controller.traced(IsrShrunk)}
    assert (ControllerCause.OLD_FILES in causes) != is_last_run


@pytest.mark.parametrize(
    ("history", "leader"),
    [(LogHistory("ours", 0), 1), (LogHistory("theirs", 0), -1), (LogHistory("ours", 1000), -1)],
)
def test_a_log_of_another_cluster_or_restore_does_not_lead(
    history: LogHistory, leader: int
) -> None:
    controller = ControllerHarness(cluster_id="ours")
    controller.join(1, 2, 3)
    topic_id = controller.make_topic("t", [1, 2], configs={"min.insync.replicas": "2"})
    controller.die(2)
    controller.die(1)
    controller.register(1, logs=[bus.LogEnd(topic_id, 0, 0, 10, history=history)])
    controller.heartbeat(1)
    assert controller.partition().leader == leader


# --- reports of other replicas --------------------------------------------------------------


def report(
    controller: ControllerHarness,
    reporter: int,
    lacking: int,
    *,
    epochs_ago: int = 0,
    first_epoch: int = -1,
) -> None:
    state = controller.partition()
    message = bus.RecordsMissing(
        broker_epoch=controller.epochs[reporter],
        topic_id=state.topic_id,
        partition=0,
        partition_epoch=state.partition_epoch - epochs_ago,
        broker_id=lacking,
        log_end_offset=5,
        committed_end=10,
        first_epoch=first_epoch,
    )
    controller.receive(reporter, message)


def test_a_follower_that_reports_its_leader_leads_in_its_place() -> None:
    controller = running()
    report(controller, 3, 1)
    assert roles(controller) == (3, [3], [])
    assert controller.traced(Elected)[0].cause == ControllerCause.LOG_BEHIND


def test_a_reporter_outside_the_isr_causes_an_unclean_recovery_that_is_announced() -> None:
    controller = running()
    controller.alter(1, [1, 2])
    report(controller, 3, 1)
    assert roles(controller) == (-1, [], [])
    for id, end in ((1, 5), (2, 5), (3, 10)):
        assert only(controller.heartbeat(id), bus.HeartbeatReply).unknown_epoch
        register(controller, id, (0, end), incarnation=1)
    assert roles(controller) == (3, [3], [])
    assert controller.partition().recovering


def test_a_follower_that_its_leader_reports_does_not_stay_in_the_elr() -> None:
    controller = running(min_isr=3)
    report(controller, 1, 2)
    assert roles(controller) == (1, [1, 3], [])


def test_a_late_report_or_one_between_followers_changes_nothing() -> None:
    controller = running()
    controller.alter(1, [1, 2])
    controller.alter(1, [1, 2, 3])
    report(controller, 2, 1, epochs_ago=1)
    report(controller, 2, 3)
    assert roles(controller) == (1, [1, 2, 3], [])


# --- after a leader was deposed -------------------------------------------------------------

DEPOSED_LOG = (3, 20)
"""The log of the deposed leader: five committed records, and 15 of its own history."""


def with_deposed_leader(
    min_isr: int = 1, configs: dict[str, str] | None = None
) -> ControllerHarness:
    """Broker 1 has led since epoch 2 without the committed records from offset 5 on, and broker 2
    has followed it. Broker 3, which is outside the ISR, has just reported that."""
    controller = running(min_isr, configs)
    controller.alter(1, [1, 2])
    for leader, next_leader in [(1, 2), (2, 1)] * 2:
        controller.die(leader)
        controller.join(leader)
        controller.alter(next_leader, [1, 2])
    assert (*roles(controller), controller.partition().leader_epoch) == (1, [1, 2], [], 4)
    report(controller, 3, 1, first_epoch=2)
    return controller


def report_logs(controller: ControllerHarness, logs: dict[int, Position]) -> None:
    for id, position in logs.items():
        register(controller, id, position, incarnation=controller.incarnations[id])


@pytest.mark.parametrize("min_isr", [1, 2])
@pytest.mark.parametrize("configs", [{}, {"flush.messages": "1"}])
@pytest.mark.parametrize(
    ("log_2", "log_3", "leader"),
    [
        pytest.param((0, 5), (0, 10), 3, id="the deposed leader"),
        pytest.param((4, 25), (0, 10), 3, id="a follower with its last epoch"),
        pytest.param((2, 12), (0, 10), 3, id="a follower with its first epoch"),
        pytest.param((1, 12), (0, 10), 2, id="a second replica with more of the records"),
        pytest.param((0, 5), (0, 5), 1, id="nobody has the records any more"),
    ],
)
def test_a_log_with_the_missing_records_wins_against_the_epochs_of_a_deposed_leader(
    min_isr: int, configs: dict[str, str], log_2: Position, log_3: Position, leader: int
) -> None:
    controller = with_deposed_leader(min_isr, configs)
    report_logs(controller, {1: DEPOSED_LOG, 2: log_2, 3: log_3})
    assert roles(controller) == (leader, [leader], [])
    assert controller.partition().recovering


def test_a_restarted_controller_remembers_the_epochs_of_a_deposed_leader() -> None:
    controller = restarted_controller(with_deposed_leader())
    report_logs(controller, {1: DEPOSED_LOG, 2: DEPOSED_LOG, 3: (0, 10)})
    assert roles(controller) == (3, [3], [])


def test_the_election_waits_for_a_reporter_that_has_died() -> None:
    controller = with_deposed_leader()
    controller.die(3)
    report_logs(controller, {1: DEPOSED_LOG, 2: DEPOSED_LOG})
    controller.live(2 * LOGS_WAIT_MS, [1, 2])
    assert (controller.partition().leader, controller.partition().last_known_elr) == (-1, [1, 2, 3])
    register(controller, 3, (0, 10), incarnation=controller.incarnations[3] + 1, restart="crash")
    assert roles(controller) == (3, [3], [])


def test_an_unclean_election_prefers_the_reporter_but_does_not_wait_for_it() -> None:
    controller = with_deposed_leader(configs={"unclean.leader.election.enable": "true"})
    assert roles(controller) == (3, [3], [])
    controller.die(3)
    assert roles(controller) == (1, [1], [])
    assert controller.partition().recovering


def test_the_epochs_of_a_deposed_leader_count_until_all_replicas_are_in_sync() -> None:
    controller = with_deposed_leader()
    report_logs(controller, {1: DEPOSED_LOG, 2: DEPOSED_LOG, 3: (0, 10)})
    controller.die(3)
    register(controller, 3, (0, 10), incarnation=controller.incarnations[3] + 1, restart="lossy")
    report_logs(controller, {1: DEPOSED_LOG, 2: DEPOSED_LOG})
    assert roles(controller) == (3, [3], [])
    controller.alter(3, [2, 3])
    assert controller.partition().incomplete_epochs is not None
    controller.alter(3, [1, 2, 3])
    assert controller.partition().incomplete_epochs is None


def test_a_member_of_the_elr_does_not_lead_in_place_of_a_deposed_leader() -> None:
    """It may have copied that leader's log, and would then win the comparison by its epoch."""
    controller = running(min_isr=3)
    controller.alter(1, [1])
    assert controller.partition().elr == [2, 3]
    report(controller, 3, 1, first_epoch=0)
    assert roles(controller) == (3, [3], [])
    assert not controller.partition().recovering
