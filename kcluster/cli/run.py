"""`kcluster run`: run a program with a cluster of its own.

    kcluster run --brokers 3 --topic orders:3 -- npm test

The cluster lives in a temporary directory and ends with the program, whatever ends that.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from types import FrameType
from typing import TYPE_CHECKING

import typer

from kcluster.cli import output
from kcluster.cli.broker_settings import broker_settings
from kcluster.cli.options import milliseconds, new_topic, rack_names, settings
from kcluster.cli.parameters import argument, option
from kcluster.cli.signal_handlers import handling
from kcluster.cli.start_options import (
    FIRST_ID_MAX,
    Acls,
    AdvertisedHost,
    Auth,
    BrokerConfigs,
    NewTopics,
    Racks,
    SchemaRegistry,
    Schemas,
    StartTimeout,
    Tls,
    first_broker_id,
    has_registry,
)
from kcluster.errors import UsageError

if TYPE_CHECKING:
    from kcluster.cluster import Cluster

app = typer.Typer()

EXIT_NOT_FOUND = 127
"""The exit code of a shell for a program that it does not find."""

EXIT_SIGNALLED = 128
"""A shell adds the number of the signal that has ended a program."""

GUARD = 'read -r _ || kill -TERM "$1"'
"""Where the kernel cannot end a program with its parent, a shell with this script does. It reads
from a pipe that closes when this process ends."""

PASSED_ON = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1,
             signal.SIGUSR2)  # fmt: skip


@app.command(context_settings={"allow_interspersed_args": False})
def run(
    context: typer.Context,
    program: list[str] = argument("COMMAND...", "The program and its arguments."),
    brokers: int = option("-n, --brokers N", "Number of brokers.", 3, min=1, max=64),
    topic: NewTopics = None,
    env: list[str] | None = option(
        "--env NAME",
        "Set this environment variable to the bootstrap addresses, too; can be repeated.",
    ),
    port: int | None = option(
        "-p, --port PORT",
        "Port of the first broker; the other brokers use the next ports. By default, free"
        " ports are chosen.",
        min=1,
        max=65535,
    ),
    host: str | None = option(
        "--host ADDRESS,...", "Addresses on which brokers listen (127.0.0.1)."
    ),
    advertise: AdvertisedHost = None,
    first_id: int | None = option(
        "--first-id ID",
        "Id of the first broker (1 by default); the other brokers get the next ids.",
        min=0,
        max=FIRST_ID_MAX,
    ),
    racks: Racks = None,
    tls: Tls = None,
    auth: Auth = None,
    acls: Acls = None,
    schema_registry: SchemaRegistry = None,
    schemas: Schemas = None,
    name: str | None = option("--name NAME", "Name of the cluster, instead of a generated one."),
    timeout: StartTimeout = "30s",
    config: BrokerConfigs = None,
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
    from kcluster.supervisor_client.wording import worded_for

    class OwnCluster(Cluster):
        _reader = "run"

    check_program(program, "kcluster run -- COMMAND")
    topics = [new_topic(text) for text in topic or []]
    with worded_for("run"):
        options = broker_settings(settings(config)) if config else {}
        first_id = first_broker_id(first_id, options)
    schema_registry = has_registry(context, schema_registry, schemas)
    with OwnCluster(
        brokers,
        options,
        name=name or f"run-{os.getpid()}",
        port=port,
        host=host,
        advertise=advertise,
        first_id=first_id,
        racks=rack_names(racks, "kcluster run --racks a,b,c -- COMMAND") if racks else None,
        tls=tls,
        auth=auth,
        acls=acls,
        schema_registry=schema_registry,
        schemas=schemas if schema_registry else None,
        timeout=milliseconds(timeout) / 1000,
    ) as cluster:
        output.note(f"cluster {cluster.name} accepts writes at {cluster.bootstrap}")
        for topic_name, partitions, replicas in topics:
            cluster.topic(topic_name, partitions, replicas=replicas)
        with (
            started_program(program, cluster, topics, env or ()) as process,
            passing_on_signals(process),
        ):
            return exit_code(process.wait())


def check_program(program: list[str], hint: str) -> None:
    """Raise UsageError when there is no such program."""
    if shutil.which(program[0]) is None:
        raise UsageError(
            f"cannot run {program[0]}",
            "there is no such program, or it is not executable",
            hint,
            EXIT_NOT_FOUND,
        )


@contextmanager
def started_program(
    program: list[str],
    cluster: Cluster,
    topics: Sequence[tuple[str, int, int]] = (),
    names: Sequence[str] = (),
) -> Iterator[subprocess.Popen[bytes]]:
    """Start a program that finds the cluster in its environment, and gets SIGTERM when this process
    has ended, even if it was killed. The block has to wait for the program.

    `names` are further variables for the bootstrap addresses. Call this before other threads run.
    """
    import ctypes  # noqa: F401 - `end_with_us` needs it, and must not import after the fork

    import msgspec

    from kcluster.cluster.of_run import VARIABLE, Run
    from kcluster.world import platform

    me = os.getpid()

    def end_with_us() -> None:
        platform.die_with_parent(me, signal.SIGTERM)

    run = Run(str(cluster.directory), [*topics], str(cluster.schemas or ""))
    variables = (
        cluster.client_settings().environment
        | dict.fromkeys(names, cluster.bootstrap)
        | {
            "KCLUSTER_CLUSTER": cluster.name,
            VARIABLE: msgspec.json.encode(run).decode(),
        }
    )
    environment = os.environ | variables
    if platform.IS_LINUX:
        yield subprocess.Popen(program, env=environment, preexec_fn=end_with_us)  # noqa: PLW1509
        return
    process = subprocess.Popen(program, env=environment)
    with subprocess.Popen(
        ["/bin/sh", "-c", GUARD, "sh", str(process.pid)],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,  # Ctrl-C is for the program
    ) as guard:
        yield process
        guard.kill()


def exit_code(status: int) -> int:
    """The exit code that a shell has for a program that ended with this status."""
    return status if status >= 0 else EXIT_SIGNALLED - status


@contextmanager
def passing_on_signals(process: subprocess.Popen[bytes]) -> Iterator[None]:
    """Pass signals on to the program, so that it decides when it ends."""

    def pass_on(number: int, frame: FrameType | None) -> None:
        if number in (signal.SIGINT, signal.SIGQUIT) and _has_terminal():
            return  # the terminal sends Ctrl-C and Ctrl-\ to the program, too
        process.send_signal(number)

    with handling(PASSED_ON, pass_on):
        yield


def _has_terminal() -> bool:
    """Whether this process runs in the foreground of a terminal."""
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    except (OSError, ValueError):
        return False
