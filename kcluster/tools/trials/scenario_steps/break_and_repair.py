"""Runs the commands of `--break` and `--repair`.

A shell that waits for the end of a pipe runs the repair. So the repair also runs after Ctrl-C, and
when kcluster is killed. Its processes do not count as the program's, and a server that it starts
outlives the run. Both commands print to files, because what they leave in the background would keep
a pipe open.
"""

from __future__ import annotations

import contextlib
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Final

from kcluster.errors import Unhealthy
from kcluster.processes.user_programs import shell_with_user_limit
from kcluster.tools.trials.program_checks.history import Killed
from kcluster.tools.trials.runs.program_instance import command_error
from kcluster.tools.trials.runs.run import ProgramRun

_REPAIR_AFTER_LINE: Final = """
read -r _ && exec /bin/sh -c "$1"
/bin/sh -c "$1" || { sleep 2; [ -d "$PWD" ] || cd "$2"; /bin/sh -c "$1"; }
"""
"""The shell script that runs the repair. If it reads no line, kcluster was killed. The program
exits a moment later, and its directory is deleted. The retry then runs in `$2`, the user's working
directory."""


@contextlib.contextmanager
def break_then_repair(run: ProgramRun) -> Iterator[None]:
    """Run the command of `--break` before the `with` block, and that of `--repair` after it. Raises
    Unhealthy if one of them fails."""
    plan = run.plan
    instance = run.instance
    with contextlib.ExitStack() as stack:
        output = stack.enter_context(tempfile.TemporaryFile())
        stack.callback(_repair_with_retry, run, _RepairAttempt(run))
        command = run.programs.start(
            ["/bin/sh", "-c", plan.break_command],
            instance.environment,
            cwd=instance.directory,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
        try:
            what = "the command of --break"
            run.sleep_until(lambda: command.poll() is not None, plan.timeout, what)
            _raise_if_failed(run, "--break", command, output)
        except BaseException:
            # Otherwise, the command of `--break` could take effect after the repair.
            run.programs.kill(command)
            raise
        run.note("the command of --break has run")
        yield
        was_started = run.instance.is_started
    run.note(run.with_offsets("the command of --repair has run"))
    if was_started and not run.instance.is_started:  # The repair has killed it.
        run.restart()


class _RepairAttempt:
    """A shell that is started in advance, and runs the command of `--repair` once: when it is told
    to, or when kcluster is killed."""

    def __init__(self, run: ProgramRun) -> None:
        self._run = run
        self._output = tempfile.TemporaryFile()  # noqa: SIM115 - see `run_command`
        self._shell = subprocess.Popen(
            [*shell_with_user_limit(_REPAIR_AFTER_LINE), "sh", run.plan.repair_command, Path.cwd()],
            env=run.instance.environment,
            cwd=run.instance.directory,
            start_new_session=True,
            stdin=subprocess.PIPE,
            stdout=self._output,
            stderr=self._output,
        )

    def run_command(self) -> None:
        with self._output:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._shell.communicate(b"\n", self._run.plan.timeout)
            _raise_if_failed(self._run, "--repair", self._shell, self._output)


def _repair_with_retry(run: ProgramRun, first: _RepairAttempt) -> None:
    """Run the repair. If it fails, kill the program and try again, because a program whose write
    has failed may still hold a lock."""
    with contextlib.suppress(Unhealthy):
        return first.run_command()
    second = _RepairAttempt(run)
    for instance in run.instances:
        instance.kill()
    run.record(Killed, "the command of --repair has failed, so the program is killed")
    try:
        second.run_command()
    except Unhealthy as error:
        command = run.setup.mask.hide(run.plan.repair_command)
        run.setup.progress.say(f"the break is NOT repaired: {command}")  # Ctrl-C prints no verdict.
        raise error.reworded(f"{error.what}, so the break is NOT repaired", hint=command) from None


def _raise_if_failed(
    run: ProgramRun, option: str, process: subprocess.Popen[bytes], output: IO[bytes]
) -> None:
    if (status := process.poll()) is None:
        what = f"the command of {option} took longer than {run.plan.timeout:g} s"
        raise Unhealthy(what, "", "& at its end, if it has to keep running")
    if status:
        raise command_error(option, status, run.instance.last_lines(output))
