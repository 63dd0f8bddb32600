"""`kcluster wait ...`: wait until a group, a partition or a topic is in a certain state."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from kcluster.basics.wording import pluralize
from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    optional_seconds,
)
from kcluster.cli.framework.parameters import argument, flag, option, shared_option
from kcluster.cli.framework.printer import display
from kcluster.cli.framework.traits import traits

if TYPE_CHECKING:
    from kcluster.cluster import Cluster

app = typer.Typer(
    name="wait",
    help="""Wait for a group, a leader, an ISR or records.

At its timeout, each of these commands prints the current state, and exits with code 124.
""",
    no_args_is_help=True,
)

Timeout = Annotated[
    str | None,
    shared_option(
        "--timeout TIME",
        "Longest time to wait. By default 30s, plus the session of a silently killed broker."
        " A wait for the ISR then goes on as long as a replica rejoins every 30s.",
    ),
]


@contextmanager
def attach_with_timeout(name: str, timeout: str | None) -> Iterator[tuple[Cluster, float | None]]:
    """Attach to a running cluster, and yield it together with the timeout in seconds."""
    from kcluster.cluster import Cluster

    seconds = optional_seconds(timeout)
    with Cluster.attach(name) as cluster:
        yield cluster, seconds


@app.command()
@traits(only_reads=True)
def group(
    name: str = argument("GROUP", "Consumer, share or streams group."),
    members: int | None = option(
        "--members N", "Wait until it is stable with this number of members (1 by default).", min=0
    ),
    no_lag: bool = flag("--no-lag", "Wait until it has committed all records of its topics."),
    topic: list[str] | None = option(
        "--topic NAME", "For --no-lag: count this topic, even if the group has no offset in it."
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    timeout: Timeout = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Wait until a group has its members, or no lag.

    The wait for members also gives them up to 3s to find their positions, so that they get the next
    record even with auto.offset.reset=latest. So does --no-lag for a group without commits.

    Once the members of a group have left, Kafka knows only the topics in which it has committed.
    --topic adds another one. In a streams group, each thread of an instance is a member.

    \b
    kcluster wait group billing --members 2
    kcluster wait group billing --no-lag --timeout 1m
    """
    no_lag = no_lag or bool(topic)
    with attach_with_timeout(cluster, timeout) as (running, seconds):
        if members is not None or not no_lag:
            described = running.wait_for_group(name, 1 if members is None else members, seconds)
        if no_lag:
            described = running.wait_for_no_lag(name, seconds, topics=topic or ())
    count = len(described.members)
    topics = sorted({*(topic or ()), *(p.topic for p in described.partitions)})
    text = f"group {name} has {pluralize(count, 'member')}"
    text += f", and no lag in {', '.join(topics)}" * no_lag
    view = partial(output.print_line, text)
    display(output_format, view, group=name, state=described.state, members=count, topics=topics)


@app.command()
@traits(only_reads=True)
def leader(
    partition: str = argument("TOPIC[-PARTITION]", "Topic, or partition such as orders-0."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    timeout: Timeout = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Wait until a running broker leads a partition.

    For a topic, this waits for all its partitions, and names the leader of partition 0.

    \b
    kcluster wait leader orders-0
    """
    with attach_with_timeout(cluster, timeout) as (running, seconds):
        id = running.wait_for_leader(partition, seconds)
        is_topic = partition in running.image().topics
    text = f"broker {id} leads {partition}"
    if is_topic:
        text += f"-0, and each partition of {partition} has a leader"
    view = partial(output.print_line, text)
    display(output_format, view, partition=partition, leader=id)


@app.command()
@traits(only_reads=True)
def isr(
    partition: str | None = argument(
        "[TOPIC[-PARTITION]]", "Topic, or partition such as orders-0; by default all.", default=None
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    timeout: Timeout = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Wait until all replicas are in sync.

    \b
    kcluster wait isr orders-0
    """
    with attach_with_timeout(cluster, timeout) as (running, seconds):
        running.wait_for_isr(partition, seconds)
    text = f"all replicas of {partition or 'all partitions'} are in sync"
    display(output_format, partial(output.print_line, text), partition=partition)


@app.command()
@traits(only_reads=True)
def records(
    topic: str = argument("TOPIC", "Topic, which need not exist yet."),
    count: int = argument("N", "Minimum number of records."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    timeout: Timeout = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Wait until a topic has a number of records.

    Records of a transaction count when it is committed.

    \b
    kcluster wait records invoices 10
    """
    with attach_with_timeout(cluster, timeout) as (running, seconds):
        total = running.wait_for_records(topic, count, seconds)
    view = partial(output.print_line, f"topic {topic} has {pluralize(total, 'record')}")
    display(output_format, view, topic=topic, records=total)
