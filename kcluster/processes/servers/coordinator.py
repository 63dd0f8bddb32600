"""The coordinator process, which runs `ControllerCore` from its start to its exit."""

from __future__ import annotations

from pathlib import Path
from random import Random

from kcluster.config import Settings
from kcluster.core.controller.controller import ControllerCore
from kcluster.core.metadata.offset_files import highest_applied_offset
from kcluster.observe.files.checked_replica import ReadOnlyFiles
from kcluster.processes.servers.server import ServerArguments, ServerRuntime, server_main
from kcluster.world import platform


def run(arguments: ServerArguments) -> int:
    platform.name_process("kc-coordinator")
    runtime = ServerRuntime(arguments)
    settings = Settings(arguments.options)
    core = ControllerCore(
        incarnation=arguments.incarnation,
        files=runtime.world,
        settings=settings,
        random=Random(),
        expected_brokers=arguments.expected_brokers,
        cluster_id=arguments.cluster_id,
        # The data directories of the brokers lie beside the coordinator's directory.
        ignores_case=platform.ignores_case(arguments.data_dir),
        applied_offset=_read_brokers_offset(arguments),
    )
    if arguments.security.mechanisms:
        from kcluster.processes.servers import admin_user  # noqa: PLC0415 - rarely needed

        security_dir = Path(arguments.security_dir)
        core.first_users = lambda image: admin_user.missing_admin_records(image, security_dir)
    # The first turn loads the metadata log, so there is nothing to begin with.
    return runtime.run(core, begin=lambda turn: None, stall_limit_ms=tolerated_stall_ms(settings))


def _read_brokers_offset(arguments: ServerArguments) -> int:
    """Return how far any broker has applied the metadata. The supervisor checks this at the start
    of the cluster, but the coordinator's files may also be replaced while it alone is down."""
    cluster_dir = Path(arguments.data_dir).parent
    broker_dirs = (cluster_dir / f"broker-{id}" for id in arguments.expected_brokers)
    return highest_applied_offset(ReadOnlyFiles(path) for path in broker_dirs)


def tolerated_stall_ms(settings: Settings) -> int:
    """Return how long the controller may be stalled before it restarts the session timeouts of all
    brokers.

    The whole machine may have been suspended, and the brokers with it. The last heartbeat of a
    broker may have been a third of a session before the stall, and the next heartbeat needs some
    time to arrive."""
    return settings.int("broker.session.timeout.ms") // 3


if __name__ == "__main__":
    server_main(run)
