from __future__ import annotations

import signal

import pytest

from kcluster.processes.supervisor.server_process import (
    BACKOFF_FIRST_MS,
    BACKOFF_MAX_MS,
    HEALTHY_MS,
    ServerProcess,
    format_exit_status,
)

EXIT_1 = 1 << 8


def started(now_ms: int = 0) -> ServerProcess:
    process = ServerProcess(id=1)
    process.begin_incarnation(1, now_ms, now_ms)
    process.pid = 77
    return process


@pytest.mark.parametrize(
    ("policy", "status", "commanded_end", "comes_back", "state"),
    [
        ("no", signal.SIGKILL, "", False, "failed"),
        ("no", 0, "", False, "stopped"),
        ("on-failure", signal.SIGKILL, "", True, "failed"),
        ("on-failure", EXIT_1, "", True, "failed"),
        ("on-failure", 0, "", False, "stopped"),
        ("on-failure", signal.SIGKILL, "killed", False, "killed"),
        ("on-failure", 78 << 8, "", False, "failed"),
        ("always", 0, "", True, "stopped"),
        ("always", signal.SIGKILL, "killed", True, "killed"),
        ("always", 0, "stopped", False, "stopped"),
    ],
)
def test_whether_a_process_is_restarted_depends_on_policy_and_cause(
    policy: str, status: int, commanded_end: str, comes_back: bool, state: str
) -> None:
    process = started()
    process.commanded_end = commanded_end
    assert (process.record_exit(status, policy, 10, 10) is not None) == comes_back
    assert process.state == state
    assert not process.has_pid


@pytest.mark.parametrize(
    ("status", "was_ready", "comes_back_at_once"),
    [(signal.SIGABRT, False, True), (signal.SIGABRT, True, False), (signal.SIGKILL, False, False)],
)
def test_a_crash_before_a_forked_process_is_ready_does_not_end_its_start(
    status: int, was_ready: bool, comes_back_at_once: bool
) -> None:
    process = started()
    process.fork_is_risky = True
    process.was_ready = was_ready
    process.record_exit(status, "no", 10, 10)
    assert (process.state == "starting") == comes_back_at_once
    process.begin_incarnation(2, 20, 20)
    assert process.starts == (1 if comes_back_at_once else 2)


def test_the_time_until_a_restart_doubles_up_to_its_maximum() -> None:
    process = started()
    delays = []
    for now_ms in range(12):
        delays.append(process.record_exit(EXIT_1, "on-failure", now_ms, now_ms))
        process.begin_incarnation(2, now_ms, now_ms)
    assert delays[:3] == [BACKOFF_FIRST_MS, 2 * BACKOFF_FIRST_MS, 4 * BACKOFF_FIRST_MS]
    assert delays[-1] == BACKOFF_MAX_MS


def test_a_process_that_has_run_for_long_is_restarted_soon() -> None:
    process = started()
    process.failures = 5
    assert process.record_exit(EXIT_1, "on-failure", HEALTHY_MS, 0) == BACKOFF_FIRST_MS


def test_an_end_by_a_signal_shows_the_name_of_the_signal() -> None:
    assert format_exit_status(signal.SIGKILL) == "SIGKILL"
    assert format_exit_status(3 << 8) == "exit 3"


@pytest.mark.parametrize(
    ("status", "commanded_end", "stays_silent"),
    [(0, "stopped", True), (EXIT_1, "", True), (signal.SIGKILL, "killed", False)],
)
def test_only_an_ordinary_kill_of_the_next_process_reveals_a_silent_end(
    status: int, commanded_end: str, stays_silent: bool
) -> None:
    process = started()
    process.ends_silently = True
    process.record_exit(signal.SIGKILL, "no", 10, 10)
    process.begin_incarnation(2, 20, 20)
    assert process.as_state().has_silent_end
    process.ends_silently = False
    process.commanded_end = commanded_end
    process.record_exit(status, "no", 30, 30)
    assert process.as_state().has_silent_end == stays_silent


def test_a_clean_shutdown_is_not_silent() -> None:
    process = started()
    process.ends_silently = True
    process.record_exit(0, "no", 10, 10)
    assert not process.as_state().has_silent_end


@pytest.mark.parametrize(
    ("status", "was_ready", "expected"),
    [(78 << 8, False, "exit 78: see its log"), (EXIT_1, True, ""), (signal.SIGKILL, False, "")],
)
def test_an_exit_without_a_reason_is_a_start_failure_if_the_process_was_never_ready(
    status: int, was_ready: bool, expected: str
) -> None:
    process = started()
    process.was_ready = was_ready
    process.record_exit(status, "on-failure", 10, 10)
    assert process.start_failure == expected
