"""`kcluster fault ...`: inject network, request and disk faults into a running cluster."""

from __future__ import annotations

import time
from functools import partial
from typing import Annotated

import typer

from kcluster.basics.command_hints import runnable
from kcluster.basics.quantities import parse_percentage, parse_size
from kcluster.basics.wording import duration_text, pluralize
from kcluster.cli.framework import output
from kcluster.cli.framework.broker_selectors import All, Ids, require_broker_ids
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    optional_seconds,
    parse_broker_ids,
    parse_duration_ms,
    parse_process_ids,
)
from kcluster.cli.framework.parameters import argument, flag, option, shared_option
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.traits import traits
from kcluster.cluster.faults import Faults, InjectedFault
from kcluster.errors import InvalidInput
from kcluster.supervisor_client.find import connect
from kcluster.wire.bus.control import DescribeFault

app = typer.Typer(
    name="fault",
    help="""Break a part of a cluster that keeps running otherwise.

A fault lasts until `kcluster heal`, until the time of --for has passed, or until the cluster is
stopped. Several faults can be active at the same time.
""",
    no_args_is_help=True,
)

Drop = Annotated[bool, shared_option("--drop", "Lose messages. This is the default.")]
Delay = Annotated[str | None, shared_option("--delay TIME", "Deliver messages this much later.")]
Rate = Annotated[
    str | None, shared_option("--rate BYTES", "Bytes per second to each receiver, such as 100k.")
]
Share = Annotated[
    str | None,
    shared_option("--share PERCENT", "Affect only this share of the messages, such as 10%."),
]
ForTime = Annotated[str | None, shared_option("--for TIME", "End the fault after this time.")]


@app.command()
@traits(only_reads=True)
def ls(cluster: ClusterName = DEFAULT_CLUSTER, output_format: OutputFormat = Format.TABLE) -> None:
    """List the active faults.

    TRIGGERED says how many requests have triggered a request fault. A late request counts from the
    start of its delay.

    \b
    kcluster fault ls
    """
    with connect(cluster) as control:
        active = control.describe().faults
    rows = []
    now_ms = time.time_ns() // 1_000_000
    for fault in active:
        name = f"{fault.kind} {fault.target}"
        age = duration_text(max(0, now_ms - fault.since_ms))
        ends_in = None if fault.ends_ms is None else duration_text(max(0, fault.ends_ms - now_ms))
        rows.append([fault.number, name, fault.effect, age, ends_in, fault.struck])
    columns = ["NUMBER", "FAULT", "EFFECT", "SINCE", "ENDS IN", "TRIGGERED"]
    no_faults = f"no fault is active; to inject one: {runnable('kcluster fault --help')}"
    table = Table(columns, rows, numbers=["NUMBER", "TRIGGERED"], if_empty=no_faults)
    display(output_format, table, faults=active)


@app.command()
@traits(only_reads=True)
def wait(
    number: int = argument("NUMBER", "Number of a request fault, which may have ended."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    times: int = option("--times N", "How many requests must trigger it.", 1, min=1),
    timeout: str = option("--timeout TIME", "Give up after this time.", default="30s"),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Wait until a request fault is triggered, and name the clients.

    The command fails at once when the fault has ended before that.

    \b
    kcluster fault wait 1
    kcluster fault wait 1 --times 3 --timeout 2m
    """
    timeout_s = parse_duration_ms(timeout) / 1000
    with connect(cluster) as control:
        [fault] = control.run_command(DescribeFault(number)).faults
        InjectedFault(fault, control.run_command).wait(times, timeout_s)
        [fault] = control.run_command(DescribeFault(number)).faults
    ids = ", ".join(map(repr, fault.client_ids))
    text = f"fault {number} was triggered by {pluralize(fault.struck or 0, 'request')} of {ids}"
    display(output_format, partial(output.success, text), faults=[fault])


@app.command()
def link(
    between: str | None = argument(
        "LINK", "The two sides, as broker ids: 1-2, 1,2/3, 1-coordinator or 1-all.", default=None
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    one_way: bool = flag("--one-way", "Affect only messages from the left to the right."),
    drop: Drop = False,
    delay: Delay = None,
    reorder: bool = flag(
        "--reorder",
        "Delay each message by a random time up to --delay, so that later ones overtake it.",
    ),
    rate: Rate = None,
    repeat: bool = flag("--repeat", "Deliver messages twice."),
    share: Share = None,
    for_time: ForTime = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Lose, delay or repeat messages between processes.

    This simulates a network partition, or a bad network. The processes keep their connections to
    clients, and a process that is on neither side reaches both. A link in quotes can also name
    its direction: '1>2' is the same as 1-2 with --one-way.

    Delayed messages keep their order, unless --reorder is given. Up to 10,000 messages or 64 MiB
    wait in the process that sends them, and further ones are lost.

    \b
    kcluster fault link 1-2 --for 10s
    kcluster fault link 1,2/3,coordinator      # a split: the two sides cannot reach each other
    kcluster fault link 2-all --delay 200ms --share 10%
    """
    if between is None:
        what = "fault link needs the two sides of a link"
        why = "the shell takes 1>2 for a redirection to a file, unless it is in quotes"
        raise InvalidInput(what, why, "kcluster fault link 1-2")
    begun = _fault_injector(cluster).link(
        between,
        one_way=one_way,
        drop=drop,
        delay=_seconds_or_zero(delay),
        reorder=reorder,
        rate=_parse_bytes_per_s(rate),
        repeat=repeat,
        share=_parse_fraction(share),
        duration=optional_seconds(for_time),
    )
    _print_fault(begun, for_time, output_format)


@app.command()
def clients(
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    all: All = False,
    drop: Drop = False,
    delay: Delay = None,
    rate: Rate = None,
    close: bool = flag("--close", "Close connections in the middle of a response."),
    only: str = option(
        "--only requests|answers", "Affect only requests, or only their responses.", default=""
    ),
    share: Share = None,
    for_time: ForTime = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Lose or delay what clients and brokers send each other.

    A client whose response is lost does not know whether its request was carried out. TCP transfers
    all bytes in order or none, so a connection stalls after a loss, until the fault ends.

    \b
    kcluster fault clients 2 --delay 200ms
    kcluster fault clients --all --close --share 1%
    kcluster fault clients 2 --only answers    # requests take effect, but responses are lost
    """
    require_broker_ids(ids, "fault clients", has_other_selector=all)
    begun = _fault_injector(cluster).clients(
        *parse_broker_ids([] if all else ids),
        drop=drop,
        delay=_seconds_or_zero(delay),
        rate=_parse_bytes_per_s(rate),
        close=close,
        only=only,
        share=_parse_fraction(share),
        duration=optional_seconds(for_time),
    )
    _print_fault(begun, for_time, output_format)


@app.command()
def request(
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    api: str = option(
        "--api NAME", "Only requests of this API, such as Produce or JoinGroup.", default=""
    ),
    topic: str = option(
        "--topic TOPIC[-PARTITION]", "Only requests for this topic or partition.", default=""
    ),
    partition: int | None = option("--partition N", "Only this partition of --topic.", min=0),
    client_id: str | None = option("--client-id ID", "Only requests of clients with this id."),
    error: str = option(
        "--error NAME", "The error, such as NOT_LEADER_OR_FOLLOWER or 6.", default=""
    ),
    delay: str | None = option("--delay TIME", "Respond this much later."),
    no_answer: bool = flag("--no-answer", "Never respond, so that the client has to give up."),
    close: bool = flag("--close", "Close the connection in place of a response."),
    after: bool = flag("--after", "Let the request take effect first."),
    first: int = option("--first N", "Begin with the N-th request.", 1, min=1),
    times: int | None = option("--times N", "End the fault after N requests.", min=1),
    share: Share = None,
    for_time: ForTime = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Respond to requests with an error, late, or not at all.

    Without the ids of brokers, all brokers do so, and each counts the requests that it receives.
    Without --after, a request fails before it takes effect.

    If a request names several topics or partitions, only that of --topic or --partition gets the
    error. A delay, a missing response and a closed connection hit the whole request. A ShareFetch
    fails as a whole, so that its member opens a new session.

    An incremental fetch (KIP-227) counts as a request for all partitions of its session.
    FETCH_SESSION_ID_NOT_FOUND, which also drops the session, INVALID_FETCH_SESSION_EPOCH and
    FETCH_SESSION_TOPIC_ID_ERROR affect only such fetches, and each as a whole. So they never affect
    a client that reads without sessions, such as kcluster's own.

    \b
    kcluster fault request --api Produce --topic orders --error NOT_LEADER_OR_FOLLOWER --times 3
    kcluster fault request --api Produce --after --no-answer --times 1   # written, not acknowledged
    kcluster fault request 2 --delay 500ms --share 10%
    """
    begun = _fault_injector(cluster).request(
        api or None,
        error=error,
        delay=_seconds_or_zero(delay),
        no_answer=no_answer,
        close=close,
        after=after,
        topic=topic,
        partition=partition,
        client_id=client_id,
        first=first,
        times=times or 0,
        share=_parse_fraction(share),
        brokers=parse_broker_ids(ids),
        duration=optional_seconds(for_time),
    )
    _print_fault(begun, for_time, output_format)


@app.command()
def disk(
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    all: All = False,
    full: bool = flag("--full", "Leave no free space."),
    slow: str | None = option("--slow TIME", "Let each write and sync take this much longer."),
    error: str = option(
        "--error NAME", "Let each write and sync fail with this error: EIO.", default=""
    ),
    topic: str = option(
        "--topic TOPIC[-PARTITION]", "Affect only files of this topic.", default=""
    ),
    for_time: ForTime = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Fill, slow down or break the disks of brokers.

    A log that cannot be written takes no more records until its broker has restarted. When the
    fault ends, such brokers are restarted. To lose unsynced data: kcluster kill-broker --power-loss

    On a full disk, the last write is cut short, and the restart removes that part. The coordinator
    exits when it cannot write its metadata. A cluster with -X fault.injection.enable=false has no
    faults of disks.

    \b
    kcluster fault disk 2 --full --for 30s
    kcluster fault disk 2 --slow 50ms
    kcluster fault disk coordinator --full
    kcluster fault disk --all --error EIO --topic orders
    """
    require_broker_ids(ids, "fault disk", has_other_selector=all)
    process_ids = (
        [] if all else parse_process_ids(ids, [0])
    )  # The supervisor knows whether 0 is a broker.
    begun = _fault_injector(cluster).disk(
        *process_ids,
        full=full,
        slow=_seconds_or_zero(slow),
        error=error,
        topic=topic,
        duration=optional_seconds(for_time),
    )
    _print_fault(begun, for_time, output_format)


def _fault_injector(cluster: str) -> Faults:
    return Faults(partial(connect, cluster), output.warning)


def _seconds_or_zero(time: str | None) -> float:
    return optional_seconds(time) or 0


def _parse_bytes_per_s(rate: str | None) -> int:
    return 0 if rate is None else parse_size(rate, "--rate", "--rate 100k")


def _parse_fraction(share: str | None) -> float:
    return 1.0 if share is None else parse_percentage(share, "--share", "--share 10%")


def _print_fault(fault: InjectedFault, for_time: str | None, output_format: Format) -> None:
    def print_text() -> None:
        until = "" if for_time is None else f", for {duration_text(parse_duration_ms(for_time))}"
        output.success(f"fault {fault.number}: {fault.text}{until}")
        output.note(f"to end it: {runnable(f'kcluster heal {fault.number}')}")

    display(output_format, print_text, faults=[fault._active_fault])
