"""Runs the programs of users, for `kcluster run`, `chaos run` and `test-app`.

Each program gets a mark in its environment, which its descendants inherit. A program in the
background also gets a process group of its own, and none of its processes outlives kcluster's
process. The mark finds a descendant that has left the group, as a daemon does.

A program in the foreground stays in the group of this process, because it could otherwise not read
from the terminal. It may leave processes behind, as Gradle does with its daemon.

macOS hides the environment of its own programs, such as /bin/sh, and so their mark (xnu:
`omit_env_vars` in kern_sysctl.c). Those are found by their group, or else by their parents.

A guard process stops the programs when this process is killed. It is a shell that reads from a
pipe, and runs this module when the pipe closes.

Programs get the user's limit of open files from a shell or from `LAUNCHER`. With a `preexec_fn`,
Python would run all fork hooks in the child, which may wait there for a lock of another thread.
"""

from __future__ import annotations

import contextlib
import itertools
import marshal
import os
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from kcluster.basics import clock, interpreter, open_files
from kcluster.errors import InvalidInput
from kcluster.world import psutil_queries
from kcluster.world.process_table import is_alive

MARK: Final = "KCLUSTER_PROGRAM"
FOREGROUND: Final = "foreground/"
"""The marks of programs in the foreground begin with this text."""

GUARD: Final = 'while read -r line; do pids=$line; done; exec "$@" $pids'
"""The shell script of the guard process. Each line that it reads lists the running programs, as
`os.kill` takes them: minus the id of a process group, or the pid of a program in the foreground."""

LAUNCHER: Final = """
import _signal, marshal, os, resource, sys
with open(int(sys.argv[1]), "rb") as channel:
    soft, argv, environment = marshal.loads(channel.read())
    os.set_inheritable(channel.fileno(), False)
    for number in _signal.SIGPIPE, _signal.SIGXFSZ:  # Python ignores them.
        _signal.signal(number, _signal.SIG_DFL)
    import warnings  # execvpe imports it, and the limit may leave no descriptor for that.
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    try:
        os.execvpe(argv[0], argv, environment)
    except OSError as error:
        os.write(channel.fileno(), b"%d" % error.errno)
"""
"""The Python script that sets the user's limit, and then becomes the program. A shell would drop
variables with names such as `a.b`. The environment comes over a socket, because Python would add
LC_CTYPE to it. The socket is closed by a successful exec, and otherwise returns the errno."""

SIGNALLED: Final = 128
"""A shell reports a program that a signal has killed as this number plus the number of the
signal."""

END_S: Final = 10.0
"""How long a program and its descendants have to exit after SIGTERM, before they are killed."""
POLL_S: Final = 0.02

ROUNDS_MAX: Final = 20
"""How often a kill looks again for processes, which may have been started meanwhile."""


class ProgramRunner:
    """Starts user programs, kills them with their descendants, and provides a temporary directory
    for them."""

    def __init__(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="kcluster-program-"))
        self._mark = secrets.token_hex(8)
        self._numbers = itertools.count()
        self._has_run_commands = False
        self._marks: dict[subprocess.Popen[bytes], str] = {}
        """The programs of `start`."""
        self._hidden: dict[subprocess.Popen[bytes], list[int]] = {}
        cleanup_command = interpreter.python_command(__name__, str(self.directory), self._mark)
        self._guard = subprocess.Popen(
            ["/bin/sh", "-c", GUARD, "sh", *cleanup_command],
            env=interpreter.child_environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )

    def start(
        self,
        argv: Sequence[str],
        environment: Mapping[str, str],
        *,
        in_foreground: bool = False,
        **popen_options: Any,
    ) -> subprocess.Popen[bytes]:
        """Start a program, with further arguments of `Popen`.

        Raises InvalidInput when it cannot be started."""
        mark = f"{FOREGROUND * in_foreground}{self._mark}/{next(self._numbers)}/"
        environment = {**environment, MARK: mark}
        popen_options["start_new_session"] = not in_foreground
        try:
            if open_files.is_raised():
                process = _launch_with_user_limit(argv, environment, **popen_options)
            else:
                process = subprocess.Popen(argv, env=environment, **popen_options)
        except OSError as error:
            raise InvalidInput(f"cannot run {argv[0]}", error.strerror or "") from None
        self._marks[process] = mark
        self._send_pids_to_guard()
        return process

    def run_shell_command(
        self, command: str, environment: Mapping[str, str], **popen_options: Any
    ) -> subprocess.CompletedProcess[bytes]:
        """Run a shell command until it exits, with further arguments of `subprocess.run`."""
        self._has_run_commands = True
        return subprocess.run(
            shell_with_user_limit(command),
            env={**environment, MARK: self._mark},
            check=False,
            capture_output=True,
            start_new_session=True,
            **popen_options,
        )

    def signal(self, process: subprocess.Popen[bytes], number: int) -> None:
        """Send a signal to a program and its descendants."""
        self._note_hidden_descendants(process)
        _signal_marked_processes(self._marks[process], self._targets(process), number)

    def is_running(self, process: subprocess.Popen[bytes]) -> bool:
        """Whether a program, or one of its descendants, still runs."""
        if process.poll() is None or any(_find_marked_pids(self._marks[process])):
            return True
        return any(map(_reaches_active_process, self._targets(process)))

    def terminate(self, process: subprocess.Popen[bytes]) -> int | None:
        """Return the exit code of a program. If it still runs, first stop it and its descendants
        with SIGTERM, and kill what is left after `END_S`.

        Returns None if the exit code only says that one of these signals has ended the program."""
        if (status := process.poll()) is not None:
            return shell_exit_code(status)
        sent = [signal.SIGTERM]
        self.signal(process, signal.SIGTERM)
        clock.wait_until(lambda: not self.is_running(process), END_S, POLL_S)
        if process.poll() is None:
            sent.append(signal.SIGKILL)
        self.kill(process)
        code = shell_exit_code(process.returncode)
        return None if code - SIGNALLED in sent else code

    def kill(self, process: subprocess.Popen[bytes]) -> None:
        """Kill a program, if it still runs, and its descendants."""
        if process in self._marks:
            self._note_hidden_descendants(process)
            _kill_marked_processes(self._marks[process], self._targets(process))
            del self._marks[process]
            self._hidden.pop(process, None)
            self._send_pids_to_guard()
        process.wait()

    def rss_bytes(self) -> int:
        """The memory of all processes of the programs."""
        return sum(psutil_queries.rss_bytes(pid) or 0 for pid in _find_marked_pids(self._mark))

    def cpu_time_s(self) -> float:
        """The processor time that the running processes of the programs have used.

        It includes the time of their children that have ended."""
        pids = _find_marked_pids(self._mark)
        return sum(psutil_queries.cpu_time_s(pid, with_children=True) or 0 for pid in pids)

    def close(self) -> None:
        """Kill all programs that run, and all processes of the programs in the background.

        Delete the directory."""
        for process, mark in list(self._marks.items()):
            if not mark.startswith(FOREGROUND) or process.poll() is None:
                self.kill(process)
        if self._has_run_commands:
            _kill_marked_processes(self._mark, [])
        shutil.rmtree(self.directory, ignore_errors=True)  # noqa: TID251 - this runner has made it
        self._guard.kill()
        self._guard.communicate()

    def _pids_to_signal(self, process: subprocess.Popen[bytes]) -> list[int]:
        """Return the pids with which `os.kill` reaches a program: minus the id of its process
        group, or its own pid if it runs in the foreground."""
        if not self._marks[process].startswith(FOREGROUND):
            return [-process.pid]
        return [process.pid] if process.returncode is None else []

    def _note_hidden_descendants(self, process: subprocess.Popen[bytes]) -> None:
        """Find the descendants of a program in the foreground whose environment is hidden. Only
        their parents lead to them, and a signal may end those first."""
        if process.pid in self._pids_to_signal(process):
            pids = psutil_queries.descendant_pids(process.pid) or []
            self._hidden[process] = [pid for pid in pids if not psutil_queries.environment_of(pid)]

    def _targets(self, process: subprocess.Popen[bytes]) -> list[int]:
        """Return the pids with which `os.kill` reaches a program without the help of its mark."""
        self._hidden[process] = list(filter(is_alive, self._hidden.get(process, [])))
        return [*self._pids_to_signal(process), *self._hidden[process]]

    def _send_pids_to_guard(self) -> None:
        assert self._guard.stdin is not None
        pids = [str(pid) for process in self._marks for pid in self._pids_to_signal(process)]
        with contextlib.suppress(BrokenPipeError):  # somebody has killed the guard
            os.write(self._guard.stdin.fileno(), f"{' '.join(pids)}\n".encode())


def shell_with_user_limit(script: str) -> list[str]:
    """Return the command line that runs a shell script with the user's limit of open files."""
    restore = f"ulimit -Sn {open_files.user_limit()}; " if open_files.is_raised() else ""
    return ["/bin/sh", "-c", restore + script]


def _launch_with_user_limit(
    argv: Sequence[str], environment: Mapping[str, str], **popen_options: Any
) -> subprocess.Popen[bytes]:
    """Start a program through `LAUNCHER`. Like `Popen`, return after its exec, or raise OSError."""
    variables = {os.fsencode(name): os.fsencode(text) for name, text in environment.items() if name}
    request = marshal.dumps((open_files.user_limit(), list(map(os.fsencode, argv)), variables))
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            process = subprocess.Popen(
                [sys.executable, "-PsS", "-c", LAUNCHER, str(theirs.fileno())],
                env={**interpreter.child_environment(), MARK: environment[MARK]},
                pass_fds=[theirs.fileno()],
                **popen_options,
            )
        try:
            ours.sendall(request)
            ours.shutdown(socket.SHUT_WR)
            if code := ours.recv(16):
                raise OSError(int(code), os.strerror(int(code)))
        except BaseException:
            _kill_marked_processes(environment[MARK], [process.pid])
            process.wait()
            raise
    return process


def shell_exit_code(status: int) -> int:
    """The exit code that a shell has for a program that ended with this status."""
    return status if status >= 0 else SIGNALLED - status


def _find_marked_pids(env_marker: str) -> Iterator[int]:
    """Yield the running processes whose environment variable KCLUSTER_PROGRAM begins with
    `env_marker`. Each comes right after its check, before another process can get its pid."""
    for pid in psutil_queries.all_pids() or []:
        environment = psutil_queries.environment_of(pid) or {}
        if environment.get(MARK, "").startswith(env_marker):
            yield pid


def _reaches_active_process(target: int) -> bool:
    """Whether `os.kill` reaches a running process with this pid, or minus the id of a group."""
    for pid in psutil_queries.all_pids() or []:
        with contextlib.suppress(OSError):  # The process has exited.
            if target in (pid, -os.getpgid(pid)) and psutil_queries.is_active(pid):
                return True
    return False


def _signal_if_running(target: int, number: int) -> None:
    with contextlib.suppress(OSError):
        os.kill(target, number)


def _signal_marked_processes(env_marker: str, targets: Collection[int], number: int) -> bool:
    """Send a signal to the pids and process groups in `targets`, and to all other processes whose
    variable KCLUSTER_PROGRAM begins with `env_marker`. Returns whether a process with that mark was
    running."""
    for target in targets:
        _signal_if_running(target, number)
    has_found = False
    for pid in _find_marked_pids(env_marker):
        has_found = True
        with contextlib.suppress(OSError):  # The process has exited.
            has_got_signal = pid in targets or -os.getpgid(pid) in targets
            if number == signal.SIGKILL or not has_got_signal:
                os.kill(pid, number)
    return has_found


def _kill_marked_processes(env_marker: str, targets: Collection[int]) -> None:
    for _ in range(ROUNDS_MAX):
        if not _signal_marked_processes(env_marker, targets, signal.SIGKILL):
            return


def _clean_up_programs(directory: str, mark: str, *pids: str) -> None:
    """Stop the programs and delete their directory.

    The guard calls this when the parent process has died. A program in the foreground gets only
    SIGTERM, so it decides by itself how it exits."""
    targets = list(map(int, pids))
    for pid in targets:
        if pid > 0:
            _signal_if_running(pid, signal.SIGTERM)
    _kill_marked_processes(mark, [pid for pid in targets if pid < 0])
    shutil.rmtree(directory, ignore_errors=True)  # noqa: TID251 - the runner has made it


if __name__ == "__main__":
    _clean_up_programs(*sys.argv[1:])
