"""Each test uses a new process, because a hard limit cannot be raised again."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

PRELUDE = "import os, subprocess; from kcluster.basics import interpreter, open_files\n"


def run_python(code: str, *, soft: int, hard: int) -> list[str]:
    """Run code under these limits of open files, and return the words that it prints."""
    script = f'ulimit -Sn {soft} && ulimit -Hn {hard} && exec "$@"'
    command = ["sh", "-c", script, "sh", sys.executable, "-c", PRELUDE + code]
    return subprocess.check_output(command, text=True).split()


def test_the_limit_is_raised_to_the_hard_one_and_the_users_limit_is_remembered() -> None:
    code = "open_files.raise_limit(); " * 2 + "print(open_files.limit(), open_files.user_limit())"
    assert run_python(code, soft=100, hard=200) == ["200", "100"]


def test_the_limit_is_never_lowered() -> None:
    code = "open_files.WANTED = 50; open_files.raise_limit(); print(open_files.limit())"
    assert run_python(code, soft=100, hard=200) == ["100"]


def test_a_process_of_kcluster_raises_its_limit_and_knows_the_users(tmp_path) -> None:
    (tmp_path / "limits.py").write_text(
        f"{PRELUDE}print(open_files.limit(), open_files.user_limit())"
    )
    start = f"import sys; sys.path.append({str(tmp_path)!r})\n"
    start += "subprocess.run(interpreter.python_command('limits'))\n"
    words = run_python(f"{start}open_files.raise_limit()\n{start}", soft=100, hard=200)
    assert words == ["200", "100", "200", "100"]


def test_only_free_descriptors_besides_the_reserve_count() -> None:
    code = (
        "print(open_files.count_fitting(2, 20), open_files.count_fitting(9, 20))\n"
        "[os.dup(0) for _ in range(40)]; print(open_files.count_fitting(9, 20))\n"
        "[os.dup(0) for _ in range(50)]; print(open_files.count_fitting(9, 20))\n"
    )
    assert run_python(code, soft=100, hard=200) == ["2", "4", "2", "0"]


def test_a_client_without_descriptors_gets_an_error_and_is_not_aborted() -> None:
    code = """
from kcluster.errors import UsageError
from kcluster.supervisor_client.control import ZmqContextWithoutFinalizer, zmq
context = ZmqContextWithoutFinalizer()
while os.dup(0) < 98:
    pass
try:
    context.socket(zmq.DEALER)
except UsageError as error:
    print(error.why, error.hint)
"""
    words = run_python(code, soft=100, hard=200)
    assert " ".join(words) == "the limit of open files is 100 ulimit -Sn 200"


def test_programs_and_shell_commands_get_the_users_limit_without_a_fork_hook() -> None:
    code = """
from unittest.mock import Mock
from kcluster.processes.user_programs import ProgramRunner
from kcluster.tools.trials.scenario_steps.break_and_repair import _RepairAttempt
open_files.raise_limit()
os.register_at_fork(after_in_child=lambda: os._exit(1))
programs = ProgramRunner()
programs.start(["sh", "-c", "ulimit -Sn"], {}).wait()
print(programs.run_shell_command("ulimit -Sn", {}).stdout.decode())
seen = programs.directory / "seen"
plan = Mock(repair_command='ulimit -Sn > "$SEEN"', timeout=30)
instance = Mock(environment={"SEEN": str(seen)}, directory=programs.directory)
_RepairAttempt(Mock(plan=plan, instance=instance)).run_command()
print(seen.read_text(), open_files.limit())
programs.close()
"""
    assert run_python(code, soft=100, hard=200) == ["100", "100", "100", "200"]


def test_a_program_starts_as_it_would_without_a_raised_limit(tmp_path: Path) -> None:
    """The first round has the user's limit, so `subprocess` alone starts its programs."""
    (tmp_path / "no-format").write_bytes(b"\0")
    (tmp_path / "no-format").chmod(0o755)
    (tmp_path / "no-permission").touch()
    code = f"os.chdir({str(tmp_path)!r})"
    code += r"""
from kcluster.errors import InvalidInput
from kcluster.processes.user_programs import ProgramRunner
programs = ProgramRunner()
environment = {"a.b": "\udcff", "PYTHONHOME": "/missing", "A": "x" * 99_999, "PATH": os.defpath}
def observe(*argv):
    try:
        process = programs.start(argv, environment, stdout=subprocess.PIPE)
    except InvalidInput as error:
        return error.what, error.why
    lines = process.communicate()[0].splitlines()
    return process.returncode, [line for line in lines if b"KCLUSTER_PROGRAM" not in line]
commands = [["env"], ["ls", "/dev/fd"], ["./missing"], ["./no-format"], ["./no-permission"]]
commands += [["sh", "-c", f"ulimit -c 0; kill -{name} $$"] for name in ("PIPE", "XFSZ", "INT")]
expected = [observe(*command) for command in commands]
open_files.raise_limit()
for command, result in zip(commands, expected):
    print(observe(*command) == result)
programs.close()
"""
    assert run_python(code, soft=100, hard=200) == ["True"] * 8
