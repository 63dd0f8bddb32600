"""Describes for users the open transactions that hold back consumers."""

from __future__ import annotations

from kcluster.basics.command_hints import command_with_name, runnable
from kcluster.basics.wording import pluralize
from kcluster.observe.held_back import HeldBack
from kcluster.observe.snapshot import ClusterSnapshot


def partitions_by_transaction(snapshot: ClusterSnapshot) -> list[tuple[HeldBack, list[str]]]:
    """Each transaction that holds consumers back, with its partitions, the oldest first."""
    partitions: dict[HeldBack, list[str]] = {}
    for partition in snapshot.partitions:
        if partition.held_back is not None:
            partitions.setdefault(partition.held_back, []).append(str(partition.tp))
    return sorted(partitions.items(), key=lambda item: item[0].since_ms)


def held_back_texts(snapshot: ClusterSnapshot) -> list[str]:
    """A sentence about each transaction that holds consumers back, the oldest first, with the
    command that says more."""
    texts = []
    for held_back, names in partitions_by_transaction(snapshot):
        where = names[0] if len(names) == 1 else pluralize(len(names), "partition")
        text = held_back_text(held_back, where, snapshot.at_ms)
        texts.append(f"{text}: {runnable(describe_command_hint(held_back, names[0]))}")
    return texts


def held_back_text(held_back: HeldBack, where: str, now_ms: int) -> str:
    seconds = max(0, now_ms - held_back.since_ms) // 1000
    age = f"{seconds} s"
    owner = f"transactional id {held_back.transactional_id}"
    if held_back.transactional_id is None:
        age = f"at least {age}"
        owner = f"a transaction of producer {held_back.producer_id}"
    return f"the last stable offset of {where} has been stalled for {age}, because of {owner}"


def describe_command_hint(held_back: HeldBack, partition: str) -> str:
    """The command that says more about the transaction, and how to end it."""
    return command_with_name("transaction describe", held_back.transactional_id or partition)
