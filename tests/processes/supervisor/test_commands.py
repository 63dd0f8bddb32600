"""The commands that the supervisor carries out, with a mock in place of the supervisor."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.processes.supervisor.commands import CommandHandler
from kcluster.wire.bus import control as c
from kcluster.wire.bus.faults import DiskFault


def test_the_event_of_a_stop_is_recorded_before_the_broker_can_react() -> None:
    supervisor = Mock(
        phase="up", processes={1: Mock(id=1, incarnation=4, ended_ns=0, silent_end_ms=0)}
    )
    supervisor.waiters.wait_for_all = AsyncMock(return_value=[])
    assert isinstance(asyncio.run(CommandHandler(supervisor).execute(c.Stop([1]))), c.Done)
    called = [name for name, _, _ in supervisor.mock_calls]
    assert called.index("record_event") < called.index("request_stop")


def test_the_hint_for_a_paused_coordinator_is_a_command_that_resumes_it() -> None:
    supervisor = Mock(phase="up", processes={COORDINATOR: Mock(id=COORDINATOR, state="paused")})
    supervisor.workdir.cluster.name = "dev"
    response = asyncio.run(CommandHandler(supervisor).execute(c.Start([COORDINATOR])))
    assert isinstance(response, c.Refused)
    assert response.hint == "kcluster resume-broker --coordinator -c dev"


@pytest.mark.parametrize(
    "command", [c.Kill([1], loses_power=True), c.SetFault(DiskFault([1], is_full=True))]
)
def test_faults_of_disks_are_refused_where_the_setting_is_off(command: c.Command) -> None:
    supervisor = Mock(phase="up", processes={1: Mock(id=1)})
    supervisor.workdir.cluster.options = {"fault.injection.enable": "false"}
    response = asyncio.run(CommandHandler(supervisor).execute(command))
    assert isinstance(response, c.Refused)
    assert "-X fault.injection.enable=true" in response.hint
    supervisor.signal.assert_not_called()
    supervisor.faults.activate.assert_not_called()


@pytest.mark.parametrize(
    ("logs", "affected"),
    [(["orders-2"], ["orders-2"]), (["orders-2", "orders-2-0"], ["orders-2-0"])],
)
def test_a_disk_fault_for_a_topic_spares_the_partition_of_the_same_name(
    logs: list[str], affected: list[str], tmp_path: Path
) -> None:
    for name in logs:
        (tmp_path / "broker-1" / name).mkdir(parents=True)
    supervisor = Mock(phase="up", processes={1: Mock(id=1)})
    supervisor.faults.await_confirmation = AsyncMock()
    supervisor.workdir.directory = tmp_path
    supervisor.workdir.cluster.options = {}
    command = c.SetFault(DiskFault([1], is_full=True, topic="orders-2"))
    asyncio.run(CommandHandler(supervisor).execute(command))
    fault, _ = supervisor.faults.activate.call_args.args
    assert [name for name in logs if fault.affects(f"{name}/0.log")] == affected


def test_a_wipe_that_fails_is_an_error_and_the_broker_still_restarts() -> None:
    supervisor = Mock(phase="up", processes={1: Mock(id=1, silent_end_ms=0, ends_silently=False)})
    supervisor.wait_for_exit = AsyncMock(return_value=True)
    supervisor.await_file_changes = AsyncMock(return_value=["Read-only file system"])
    command = c.KillAndWipe(c.Kill([1], restart_after_ms=5))
    response = asyncio.run(CommandHandler(supervisor).execute(command))
    assert isinstance(response, c.Refused) and response.why == "Read-only file system"
    supervisor.restart_later.assert_called_once_with(1, 5)


def test_a_supervisor_that_knows_only_ordinary_commands_cannot_take_a_wipe_for_a_kill() -> None:
    wipe = msgspec.msgpack.encode(c.KillAndWipe(c.Kill([1])))
    with pytest.raises(msgspec.ValidationError):
        msgspec.msgpack.decode(wipe, type=c.OrdinaryCommand)
