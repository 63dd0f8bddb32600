"""The broker process, from start to exit: reads its data directory, opens its listeners, and runs
`BrokerCore`."""

from __future__ import annotations

import time
from pathlib import Path
from random import Random

from kcluster.basics import open_files
from kcluster.basics.addresses import format_address
from kcluster.basics.restart_kind import RestartKind
from kcluster.config import LONG_MAX, Settings
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.turn import Turn
from kcluster.processes.servers import recovery_progress
from kcluster.processes.servers.server import ServerArguments, ServerRuntime, server_main
from kcluster.processes.servers.shutdown_marker import clear_lossy_mark, detect_restart_kind
from kcluster.wire.bus.servers import Recovering
from kcluster.world import platform
from kcluster.world.descriptors import divide_descriptors
from kcluster.world.heartbeat_thread import HeartbeatThread
from kcluster.world.ledger_file import LedgerWriter
from kcluster.world.resource_shortages import find_shortages
from kcluster.world.stall_causes import StallReporter
from kcluster.world.tcp.kafka_server import KafkaServer

REGISTRATION_POLL_S = 0.1
"""How often a broker that may have lost records checks whether it has registered again."""


def run(arguments: ServerArguments) -> int:
    platform.name_process(f"kc-broker-{arguments.id}")
    runtime = ServerRuntime(arguments)
    data_dir = Path(arguments.data_dir)
    boot_id = platform.boot_id(portable=arguments.is_portable)
    restart = detect_restart_kind(data_dir, boot_id)
    settings = Settings(arguments.options)
    world = runtime.world
    server = world.server = KafkaServer(
        arguments.binds,
        runtime.loop,
        world.disk,
        request_bytes_max=settings.int("socket.request.max.bytes"),
        queued_bytes_max=negative_as_unlimited(settings.int("queued.max.request.bytes") or -1),
        connections_max=lambda: settings.int("max.connections"),
        descriptors_max=lambda: divide_descriptors(open_files.limit()).clients,
        idle_ms=negative_as_unlimited(settings.int("connections.max.idle.ms")),
        has_authentication=bool(arguments.security.mechanisms),
        authentication_bytes_max=negative_as_unlimited(
            settings.int("sasl.server.max.receive.size")
        ),
        write_log=runtime.write_log,
    )
    if arguments.follows_silent_end:
        # The broker may have to wait for seconds until it can register. Its ports refuse
        # connections meanwhile, so that clients go on to other brokers.
        server.acceptor.close()
    if arguments.security.has_tls:
        _use_tls(server, arguments, settings)
    settings.identity = identity_settings(arguments)
    core = BrokerCore(
        broker_id=arguments.id,
        incarnation=arguments.incarnation,
        host=arguments.advertise,
        port=server.port,
        endpoint=runtime.bus_endpoint,
        files=world,
        settings=settings,
        random=Random(),
        restart=restart,
        rack=arguments.rack or None,
        stopwatch=time.perf_counter_ns,
        follows_silent_end=arguments.follows_silent_end,
    )
    try:
        core.state.ledger = LedgerWriter(Path(arguments.ledger_path), arguments.incarnation)
    except OSError as error:
        runtime.write_log(f"cannot open its ledger, so losses are unknown: {error}")
    core.parts.membership.on_registered = server.acceptor.reopen
    # CPU time, because elapsed time would include other programs on a busy machine.
    core.parts.admission.stopwatch = time.thread_time_ns
    core.state.security = arguments.security
    if arguments.security.mechanisms:
        from kcluster.processes.servers.authentication import require_authentication  # noqa: PLC0415 - rarely needed

        require_authentication(core, runtime, Path(arguments.security_dir))
    core.parts.status.meter = lambda: (server.meter.latency_histograms(), len(server.connections))
    core.parts.status.shortages = lambda: find_shortages(server, world.volume())
    if absent := ", ".join(server.absent):
        runtime.write_log(f"does not listen on {absent}: not an address of this machine")
    runtime.write_log(f"broker {arguments.id} starts after a {restart} end, on port {server.port}")

    def clear_lossy_mark_once_registered() -> None:
        if core.epoch >= 0:
            clear_lossy_mark(data_dir, boot_id)
        else:
            runtime.loop.call_later(REGISTRATION_POLL_S, clear_lossy_mark_once_registered)

    if restart == RestartKind.LOSSY:
        runtime.loop.call_later(REGISTRATION_POLL_S, clear_lossy_mark_once_registered)

    def start_and_recover_logs(turn: Turn) -> None:
        def report_recovery(done_bytes: int, total_bytes: int) -> None:
            progress = Recovering(arguments.id, arguments.incarnation, done_bytes, total_bytes)
            runtime.send_to_supervisor(progress)

        with recovery_progress.track_recovery_reads(world.disk, data_dir, report_recovery):
            core.start(turn)

    session_ms = settings.int("broker.session.timeout.ms")
    heartbeats = HeartbeatThread(runtime.bus, core.parts.channel.heartbeat_ms)
    heartbeats.start()
    return runtime.run(
        core,
        begin=start_and_recover_logs,
        stall_limit_ms=session_ms,
        before_turn=StallReporter(arguments.id, world, heartbeats).before_turn,
        select_events=core.confirmation_wait.select_events,
    )


def _use_tls(server: KafkaServer, arguments: ServerArguments, settings: Settings) -> None:
    from kcluster.config.principal_rules import parse_rules, user_of_subject  # noqa: PLC0415 - rarely used
    from kcluster.wire.certificate_names import subject_of  # noqa: PLC0415
    from kcluster.world.tcp.tls_handshakes import BrokerTlsConfig  # noqa: PLC0415

    # As in Kafka (ChannelBuilders.create), clients that authenticate show no certificate.
    client_auth = "none" if arguments.security.mechanisms else settings.get_str("ssl.client.auth")
    # Stored rules may be invalid. They then refuse certificates, and do not stop the broker.
    rules = settings.get_str("ssl.principal.mapping.rules")
    server.enable_tls(
        BrokerTlsConfig(Path(arguments.security_dir), client_auth),
        lambda certificate: user_of_subject(parse_rules(rules), subject_of(certificate)),
    )


def negative_as_unlimited(value: int) -> int:
    """Return the value of a Kafka setting, or `LONG_MAX` if it is negative, which means no
    limit."""
    return value if value >= 0 else LONG_MAX


def identity_settings(arguments: ServerArguments) -> dict[str, str]:
    """Return the broker settings that follow from the process arguments, such as `node.id` and
    `listeners`, for `Settings.identity`."""
    protocol = arguments.security.protocol
    listeners = [f"{protocol}://{format_address(bind.host, bind.port)}" for bind in arguments.binds]
    address = format_address(arguments.advertise, arguments.port)
    return {
        "advertised.listeners": f"{protocol}://{address}",
        "broker.id": str(arguments.id),
        "broker.rack": arguments.rack,
        "listeners": ",".join(listeners),
        "log.dirs": arguments.data_dir,
        "node.id": str(arguments.id),
        "process.roles": "broker",
    }


if __name__ == "__main__":
    server_main(run)
