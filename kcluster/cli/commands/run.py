"""`kcluster run`: run a program with a cluster of its own.

    kcluster run --brokers 3 --topic orders:3 -- npm test

The cluster lives in a temporary directory and stops when the program exits, for whatever reason.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from contextlib import closing
from functools import partial

import typer

from kcluster.basics.signals import ENDING_SIGNALS
from kcluster.cli.framework import output
from kcluster.cli.framework import start_options as start
from kcluster.cli.framework.options import parse_duration_ms
from kcluster.cli.framework.parameters import argument, option
from kcluster.cli.framework.signal_handlers import handle_signals
from kcluster.errors import InvalidInput, UsageError

app = typer.Typer()

PASSED_ON = (*ENDING_SIGNALS, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)


class ProgramNotFound(UsageError):
    """The program does not exist, or is not executable."""

    exit_code = 127  # as in a shell


@app.command(context_settings={"allow_interspersed_args": False})
def run(
    context: typer.Context,
    program: list[str] = argument("COMMAND...", "The program and its arguments."),
    brokers: start.Brokers = None,
    topic: start.NewTopics = None,
    env: start.Variables = None,
    port: start.Port = None,
    host: start.Host = None,
    advertise: start.AdvertisedHost = None,
    first_id: start.FirstId = None,
    like_kafka: start.LikeKafka = None,
    racks: start.Racks = None,
    tls: start.Tls = None,
    auth: start.Auth = None,
    acls: start.Acls = None,
    schema_registry: start.SchemaRegistry = None,
    schemas: start.Schemas = None,
    name: str | None = option("--name NAME", "Name of the cluster, instead of a generated one."),
    timeout: start.StartTimeout = "30s",
    config: start.BrokerConfigs = None,
) -> int:
    """Run a program with a cluster of its own.

    The program gets the bootstrap addresses in KAFKA_BOOTSTRAP_SERVERS. With --tls or --auth, it
    also gets what `kcluster env` prints for the user `admin`. With --schema-registry, it gets
    SCHEMA_REGISTRY_URL. The kcluster commands that it runs use the same cluster. The exit code is
    that of the program.

    \b
    kcluster run -- pytest tests/integration
    kcluster run --brokers 1 --topic orders:3 --env BROKERS -- npm test
    kcluster run -- sh -c 'kcluster kill-broker 1 && ./check.sh'
    """
    from kcluster.cluster import Cluster
    from kcluster.cluster.program_env import parse_address_variables, program_environment
    from kcluster.cluster.spec import ClusterSpec, parse_topic_option
    from kcluster.processes.user_programs import ProgramRunner, shell_exit_code
    from kcluster.supervisor_client.inherited_run import read_inherited_run

    require_executable(program, "kcluster run -- COMMAND")
    parse_address_variables(env or ())
    outer_run = read_inherited_run()
    if outer_run is not None and outer_run.scenario:
        raise InvalidInput(
            f"the program cannot get a new cluster during scenario {outer_run.scenario}",
            "the scenario would not break that cluster, so the program would pass untested",
            "the program without the command `run`, so that it uses the cluster of the scenario",
        )
    spec = ClusterSpec(
        name=name or f"run-{os.getpid()}",
        reader="run",
        warn=output.warning,
        topics=list(map(parse_topic_option, topic or ())),
        timeout=parse_duration_ms(timeout) / 1000,
        **start.cluster_arguments(context),
    )
    with Cluster._from_spec(spec) as cluster, closing(ProgramRunner()) as programs:
        output.note(f"cluster {cluster.name} accepts writes at {cluster.bootstrap}")
        environment = program_environment(cluster, env or ())
        process = programs.start(program, environment, in_foreground=True)
        with handle_signals(PASSED_ON, partial(_forward_signal, process)):
            return shell_exit_code(process.wait())


def require_executable(program: list[str], hint: str) -> None:
    """Raise ProgramNotFound when there is no such program."""
    if shutil.which(program[0]) is None:
        why = "there is no such program, or it is not executable"
        raise ProgramNotFound(f"cannot run {program[0]}", why, hint)


def _forward_signal(process: subprocess.Popen[bytes], number: int, _: object) -> None:
    """Forward a signal to the program, so that it decides when to exit."""
    if number in (signal.SIGINT, signal.SIGQUIT) and _is_in_foreground():
        return  # the terminal sends Ctrl-C and Ctrl-\ to the program, too
    process.send_signal(number)


def _is_in_foreground() -> bool:
    """Whether this process runs in the foreground of a terminal."""
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    except OSError, ValueError:
        return False
