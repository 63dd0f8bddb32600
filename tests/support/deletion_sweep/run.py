"""Runs the cases in one setting: `python -m tests.support.deletion_sweep.run SETTING CASES HOME`.

`sweep` starts this module in new namespaces, which have only a loopback interface, and whose
processes all end with the sweep.
"""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from kcluster.basics import clock
from kcluster.processes.network import ports
from kcluster.world import platform
from tests.server_logs import LOG_LINKS_VARIABLE
from tests.support import commands, forked_python
from tests.support.deletion_sweep import cases
from tests.support.deletion_sweep.lasting_cluster import LastingCluster
from tests.support.live.own_network import NAMESPACES

WATCHING_S = 4
"""A case gets Ctrl-C after this time, because many commands run until they are interrupted."""

WORKING_S = 40
"""The same for the cases that begin with one of `WORKERS`, or that are told to delete."""

WORKERS = ("pytest", "printf", "kcluster run", "kcluster chaos run", "kcluster learn --text")

ENDING_S = 10
"""How long a case may clean up after Ctrl-C, and then the command around it."""

SHORT_RUNS = {
    "KCLUSTER_LOAD_DURATION": "1s",
    "KCLUSTER_BENCH_PRODUCE_DURATION": "200ms",
    "KCLUSTER_BENCH_COMPARE_DURATION": "200ms",
}


class Setting(NamedTuple):
    """How the cases find the lasting cluster, and which command runs them."""

    cluster: str
    has_variables: bool = False
    """Whether the shell has the variables of `kcluster env`."""
    has_file: bool = False
    """Whether the working directory has the file of another project, which names the cluster."""
    prefix: str = ""


SETTINGS = {
    "default": Setting("dev"),
    "variable": Setting("shop", has_variables=True),
    "file": Setting("shop", has_file=True),
    "run": Setting("shop", has_variables=True, prefix="kcluster run --"),
    "chaos-run": Setting("shop", has_variables=True, prefix="kcluster chaos run kill-leader --"),
}


class Outcome(NamedTuple):
    lost: list[str]
    """What the lasting cluster has lost."""
    exit_code: int | None
    """None if the case has not run to an end."""
    output: str


def sweep(setting: str, lines: list[str], home: Path) -> dict[str, Outcome]:
    """Run these cases, and return the outcome of each. `home` is an empty directory."""
    module = [sys.executable, "-m", __spec__.name, setting, json.dumps(lines), str(home)]
    # The first process of the namespace is a shell, because it has to wait for orphans.
    script = 'ip link set lo up && "$@"; exit $?'
    command = [*NAMESPACES, "sh", "-c", script, "sh", *module]
    exit_code = subprocess.run(command, check=False).returncode
    assert exit_code == 0
    outcomes = json.loads((home / "outcomes.json").read_text())
    return {line: Outcome(*outcome) for line, outcome in outcomes.items()}


def _enter_home(home: Path) -> None:
    # The fork servers of the test process would run the commands outside the namespaces.
    inherited = ("KCLUSTER_", "XDG_", "PYTEST_", "TESTS_SUPPORT_")
    for name in {name for name in os.environ if name.startswith(inherited)} - {LOG_LINKS_VARIABLE}:
        del os.environ[name]
    os.environ.update(SHORT_RUNS, HOME=str(home), KCLUSTER_HOME=str(home / "data"))
    os.environ["PATH"] = f"{home / 'bin'}{os.pathsep}{os.environ['PATH']}"
    programs = {"kcluster": commands.program(), "pytest": [*forked_python.python(), "-m", "pytest"]}
    (home / "bin").mkdir()
    for name, words in programs.items():
        (home / "bin" / name).write_text(f'#!/bin/sh\nexec {shlex.join(words)} "$@"\n')
        (home / "bin" / name).chmod(0o755)
    (home / "work").mkdir()
    os.chdir(home / "work")


def _hide_other_port_reservations() -> None:
    """With macOS imitated, files reserve the ports, and a network namespace does not separate them.
    Another test's cluster could otherwise reserve the ports of ours while it is stopped."""
    if not platform.IS_LINUX:
        directory = Path(ports.CLAIMS.format(uid=os.getuid()))
        directory.mkdir(mode=0o700, exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", directory], check=True)


def _run_case(line: str, limit_s: int, setting: Setting, home: Path) -> tuple[int | None, str]:
    cases.write_files(Path())
    code_file = home / "exit-code"
    code_file.unlink(missing_ok=True)
    limited = f"timeout -s INT -k {ENDING_S} {limit_s} bash -c {shlex.quote(line)}"
    script = f"{setting.prefix} sh -c {shlex.quote(f'{limited}; echo $? > {code_file}')}"
    if setting.has_variables:
        script = f'eval "$(kcluster env -c {setting.cluster} --shell bash)"; {script}'
    with (home / "output").open("w") as output:
        process = subprocess.Popen(
            ["bash", "-c", script],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    clock.wait_until(lambda: code_file.exists() or process.poll() is not None, 2 * WORKING_S)
    # `chaos run` would wait for minutes for a cluster that its program has stopped.
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(ENDING_S)
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
    code = int(code_file.read_text()) if code_file.exists() else None
    return code, (home / "output").read_text(errors="replace")[-2000:]


def _run_cases(setting: Setting, lines: list[str], home: Path) -> dict[str, Outcome]:
    _enter_home(home)
    _hide_other_port_reservations()
    cluster = LastingCluster(setting.cluster, home / "owner")
    outcomes = {}
    for line in lines:
        adapted = cases.adapt(line, cluster.name, cluster.bootstrap, cluster.registry_url)
        is_working = line.startswith(WORKERS) or line in (
            cases.TOLD_TO_DELETE | cases.TOLD_TO_DELETE_WITHOUT_VARIABLE
        )
        if setting.has_file:
            Path("kcluster.toml").write_text(f'cluster = "{cluster.name}"\n')
        code, output = _run_case(adapted, WORKING_S if is_working else WATCHING_S, setting, home)
        Path("kcluster.toml").unlink(missing_ok=True)  # Our own `up` would apply it.
        outcomes[line] = Outcome(cluster.find_losses_and_recover(), code, output)
        print(line, "exits with", code, flush=True)
    return outcomes


if __name__ == "__main__":
    _, setting_name, lines_json, home_name = sys.argv
    result = _run_cases(SETTINGS[setting_name], json.loads(lines_json), Path(home_name))
    Path(home_name, "outcomes.json").write_text(json.dumps(result))
