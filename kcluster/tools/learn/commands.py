"""Runs the commands of a lesson in the background, and passes on what they print.

    produce learn-first hello             a command of kcluster, without that word
    seq 300 | produce learn-first         the same with 300 lines as its input
    consume learn-first &                 the next command starts at once
    kill -9 consume learn-first           ends the newest running command that begins like this;
                                          -INT does the same as Ctrl-C
    hold learn-queue                      the worker of `hold.py`
    test-app -i orders=$ORDERS -- $BILLING write-first
                                          the file `orders.txt`, and the program of `billing.py`

They look like lines for a shell, but no shell runs them.
"""

from __future__ import annotations

import contextlib
import functools
import re
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import IO, Final

from kcluster.basics import interpreter
from kcluster.basics.command_hints import runnable, variables_for_cluster
from kcluster.tools.chaos.load.status_files import list_loads
from kcluster.tools.learn.conditions import CommandExited, CommandOutput, command_starts_with

RUNNING_MAX: Final = 12
"""So many commands may run at the same time."""

NEWS_MAX: Final = 20_000
WAIT_S: Final = 0.01

LINE_MAX: Final = 1_000
"""Longer lines are cut."""

SIGNALS: Final = {"9": signal.SIGKILL, "INT": signal.SIGINT}
KILL: Final = re.compile(r"kill -(9|INT) (.+)")

HOLD: Final = "hold"

BILLING: Final = "kcluster.tools.learn.billing"
ORDERS: Final = Path(__file__).with_name("orders.txt")

END_S: Final = 3.0
"""How long interrupted commands have to end. Members of a group leave it in this time."""


def _expand_variables(command: str, billing: Sequence[str]) -> str:
    """Replace $ORDERS in a command with the path of the input file, and $BILLING with these
    words."""
    command = command.replace("$ORDERS", shlex.quote(str(ORDERS)))
    return command.replace("$BILLING", shlex.join(billing))


class CommandRunner:
    def __init__(self, cluster: str) -> None:
        self._cluster = cluster
        self._environment = interpreter.child_environment() | variables_for_cluster(cluster)
        self._news: deque[CommandOutput | CommandExited] = deque()
        self._lock = threading.Lock()
        self._running: dict[subprocess.Popen[str], str] = {}
        """The command of each running process, in the order of their starts."""
        self._threads: list[threading.Thread] = []
        self._preparing: threading.Thread | None = None
        self._is_closed = False

    @property
    def running_commands(self) -> list[str]:
        with self._lock:
            return list(self._running.values())

    @property
    def is_busy(self) -> bool:
        """Whether any command runs, or waits for another command."""
        return any(thread.is_alive() for thread in self._threads)

    @property
    def is_setup_done(self) -> bool:
        """Whether the lesson's setup commands (see `start_setup`) have finished."""
        return self._preparing is None or not self._preparing.is_alive()

    def start_setup(
        self, commands: Sequence[str], previous_runner: CommandRunner | None = None
    ) -> None:
        """Start a lesson's setup commands in the background; no other command can start until they
        end. `previous_runner` is the runner of the previous lesson, whose commands are ended
        first."""

        def run_setup_commands() -> None:
            if previous_runner is not None:
                previous_runner.close()
            self._run_in_order(commands)

        self._preparing = self._start_thread(run_setup_commands)

    def run(self, commands: Sequence[str]) -> bool:
        """Run the commands one after the other in the background, until one fails. Return False if
        too many run already, or the lesson is not ready."""
        self._threads = [thread for thread in self._threads if thread.is_alive()]
        if self._is_closed or not self.is_setup_done or len(self._threads) >= RUNNING_MAX:
            return False
        self._start_thread(lambda: self._run_in_order(commands))
        return True

    def _start_thread(self, act: Callable[[], None]) -> threading.Thread:
        thread = threading.Thread(target=act, name="lesson", daemon=True)
        self._threads.append(thread)
        thread.start()
        return thread

    def take_events(self) -> list[CommandOutput | CommandExited]:
        """Return the lines that the commands have printed, and their exits, since the last call."""
        return [self._news.popleft() for _ in range(len(self._news))]

    def _queue_event(self, news: CommandOutput | CommandExited) -> None:
        """Queue a line or an exit for `take_events`. While the queue is full, the command has to
        wait."""
        while len(self._news) >= NEWS_MAX and not self._is_closed:
            time.sleep(WAIT_S)
        self._news.append(news)

    def to_shell_command(self, command: str) -> str:
        """The command as it can be typed in another terminal."""
        kill = KILL.fullmatch(command)
        if kill is None:
            numbers, bar, rest = command.rpartition(" | ")
            if command_starts_with(rest, HOLD):
                return shlex.join([sys.executable, "-m", *self._module_and_arguments(rest)])
            rest = _expand_variables(rest, [sys.executable, "-m", BILLING])
            return f"{numbers}{bar}{runnable(f'kcluster {rest}')}"
        process = self._newest_process(kill[2])
        return f"kill -{kill[1]} {process.pid if process is not None else 'PID'}"

    def _module_and_arguments(self, command: str) -> list[str]:
        """The module that carries out this command, and its arguments."""
        words = shlex.split(_expand_variables(command, interpreter.python_command(BILLING)))
        if words[0] == HOLD:
            return ["kcluster.tools.learn.hold", *words[1:], self._cluster]
        return ["kcluster.cli.main", *words]

    def _newest_process(self, words: str) -> subprocess.Popen[str] | None:
        """Return the newest command that begins with these words."""
        with self._lock:
            matches = [
                process
                for process, command in self._running.items()
                if command_starts_with(command, words) and process.poll() is None
            ]
        return matches[-1] if matches else None

    def close(self, wait_s: float = END_S) -> None:
        """End all commands as Ctrl-C does. Commands that still run after `wait_s` are killed."""
        self._is_closed = True
        with self._lock:
            for process in self._running:
                process.send_signal(signal.SIGINT)
        deadline = time.monotonic() + wait_s
        for thread in self._threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        self.kill()
        for thread in self._threads:
            thread.join(END_S)

    def kill(self) -> None:
        """Kill all commands without waiting for them, and start no more."""
        self._is_closed = True
        with self._lock:
            for process in self._running:
                process.kill()

    def _run_in_order(self, commands: Sequence[str]) -> None:
        for command in commands:
            if command.endswith(" &"):
                background = [command.removesuffix(" &")]
                self._start_thread(functools.partial(self._run_in_order, background))
                continue
            ended = self._run_command(command)
            self._queue_event(ended)
            if ended.exit_code or self._is_closed:
                return

    def _run_command(self, command: str) -> CommandExited:
        if kill := KILL.fullmatch(command):
            process = self._newest_process(kill[2])
            if process is None:
                problem = f"{kill[2]!r} is not running; repeat the step that starts it"
                self._queue_event(CommandOutput(command, problem, is_note=True))
                return CommandExited(command, 1)
            process.send_signal(SIGNALS[kill[1]])
            return CommandExited(command, 0)
        numbers, _, rest = command.rpartition(" | ")
        source: subprocess.Popen[bytes] | None = None
        with contextlib.ExitStack() as stack:
            lines: IO[bytes] | int = subprocess.DEVNULL
            if numbers:
                source = subprocess.Popen(shlex.split(numbers), stdout=subprocess.PIPE)
                stack.enter_context(source)
                assert source.stdout is not None
                lines = source.stdout
            with self._lock:
                if self._is_closed:
                    return CommandExited(command, -1)
                process = subprocess.Popen(
                    interpreter.python_command(*self._module_and_arguments(rest)),
                    env=self._environment,
                    stdin=lines,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.PIPE,
                    text=True,
                    errors="replace",
                    # Ctrl-C in the terminal must not reach it.
                    start_new_session=True,
                )
                self._running[process] = command
            if source is not None and source.stdout is not None:
                source.stdout.close()
            assert process.stdout is not None
            assert process.stderr is not None
            notes = threading.Thread(
                target=self._forward_lines, args=(command, process.stderr, True), daemon=True
            )
            notes.start()
            self._forward_lines(command, process.stdout, False)
            notes.join()
            code = process.wait()
        with self._lock:
            del self._running[process]
        verdicts = (load.verdict for load in list_loads(self._cluster) if load.pid == process.pid)
        lost = next((verdict.lost for verdict in verdicts if verdict), None)
        return CommandExited(command, code, lost)

    def _forward_lines(self, command: str, stream: IO[str], is_note: bool) -> None:
        while line := stream.readline(LINE_MAX):
            if line.strip():
                self._queue_event(CommandOutput(command, line.rstrip("\n"), is_note))
