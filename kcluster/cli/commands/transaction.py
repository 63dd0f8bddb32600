"""`kcluster transaction ...`: show transactions, and abort those that hold consumers back."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence
from functools import partial
from typing import Any

import typer
from msgspec.structs import asdict

from kcluster.basics.command_hints import command_with_name, runnable, shell_quote
from kcluster.basics.partitions import TopicPartition, parse_partition_name
from kcluster.basics.wording import duration_text, pluralize, similar_names
from kcluster.cli.framework import connection_options, output
from kcluster.cli.framework.admin_access import (
    cluster_hint_options,
    find_partitions,
    format_partitions,
    open_group_or_txn_admin,
    partitions_json,
    similar_names_text,
)
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    Bootstrap,
    ClusterName,
    Format,
    OutputFormat,
    parse_partition,
)
from kcluster.cli.framework.parameters import argument, flag, option
from kcluster.cli.framework.printer import display
from kcluster.cli.framework.traits import traits
from kcluster.client.admin import Admin
from kcluster.client_core.results import OpenTransaction, Transaction
from kcluster.client_core.transaction_operations import describe_open_transactions
from kcluster.errors import ApiError, ErrorCode, InvalidInput, NotFound, UsageError

app = typer.Typer(
    name="transaction", help="List, describe and abort transactions.", no_args_is_help=True
)


SUBJECT = "transactions"

TABLE_IDS_MAX = 10_000
"""With more transactional ids, the table of `transaction ls` has only the open transactions."""

# Flink stores a checkpoint first, and then commits the transaction that belongs to it, also after a
# crash (its `KafkaCommitter`). It does not write these records again.
RESTART_ADVICE = (
    "if its program has stopped, restart it before the transaction times out: a program with"
    " two-phase commit, such as Flink, may still finish the transaction"
)
ABORT_RISK = "aborting loses the records that such a program has checkpointed"

ALL_HANGING = "hanging"
"""The value of --confirm that confirms `transaction abort --hanging`."""


@app.command()
@traits(only_reads=True)
def ls(
    only_open: bool = flag("--open", "Only transactions that are open, or hang."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """List transactional ids, and transactions that hang.

    Open transactions come first, the oldest at the top. A transaction hangs when it is open in the
    log of a partition, and no transaction coordinator will end it.

    With more than 10,000 ids, the table has only the open transactions, and a warning says so. JSON
    has all ids, or the command fails.

    \b
    kcluster transaction ls
    """
    with open_group_or_txn_admin(cluster, bootstrap, SUBJECT) as admin:
        transactions = None if only_open else _describe_all(admin, output_format)
        is_whole = transactions is not None
        if transactions is None:
            if not only_open:
                _report_too_many_ids(output_format, cluster_hint_options(cluster, bootstrap))
            transactions = admin.do(describe_open_transactions())
        hanging = [txn for txn in admin.open_transactions() if txn.transaction is None]
    transactions.sort(key=lambda txn: (not txn.is_open, txn.started_ms or 0))
    now_ms = _now_ms()
    json_transactions = [_transaction_json(txn, now_ms) for txn in transactions]
    in_logs = list(map(_open_transaction_json, hanging))
    view = partial(_print_list, transactions, hanging, now_ms, is_whole=is_whole)
    display(output_format, view, transactions=json_transactions, hanging=in_logs)


def _describe_all(admin: Admin, output_format: Format) -> list[Transaction] | None:
    """Describe all transactional ids.

    Return None if there are more ids than a table can show, or than a broker can list.
    """
    try:
        if output_format is not Format.JSON and len(admin.transactions()) > TABLE_IDS_MAX:
            return None
        return admin.describe_transactions()
    except ApiError as error:
        if error.code is not ErrorCode.MESSAGE_TOO_LARGE:
            raise
        return None


def _report_too_many_ids(output_format: Format, hint_options: str) -> None:
    """Warn that the list is incomplete. For JSON, raise UsageError, because a script would not
    notice the warning."""
    what = "there are too many transactional ids to list"
    if output_format is Format.JSON:
        why = "the open transactions can still be listed"
        raise UsageError(what, why, f"kcluster transaction ls --open -o json{hint_options}")
    output.warning(f"{what}, so only open transactions are shown")


def _print_list(
    transactions: list[Transaction], hanging: list[OpenTransaction], now_ms: int, *, is_whole: bool
) -> None:
    if not transactions and not hanging:
        no_ids = "no transactional ids; a producer with a transactional.id makes one"
        output.note(no_ids if is_whole else "no transaction is open")
        return
    columns = [
        "TRANSACTIONAL ID",
        "STATE",
        "OPEN FOR",
        "PARTITIONS",
        "PRODUCER",
        "EPOCH",
        "TRANSACTION COORDINATOR",
    ]
    rows: list[list[object]] = []
    for txn in hanging:
        partition = format_partitions([_partition_of(txn)])
        rows.append([None, "Hanging", None, partition, txn.producer_id, txn.producer_epoch, None])
    rows += [
        [
            txn.transactional_id,
            txn.state,
            _format_age(txn.started_ms, now_ms),
            format_partitions(txn.partitions) or None,
            txn.producer_id,
            txn.producer_epoch,
            txn.coordinator,
        ]
        for txn in transactions
    ]
    output.table(columns, rows, numbers=columns[4:], is_whole=True)
    for txn in hanging:
        command = runnable(_abort_command_hint(txn))
        output.note(f"{_partition_of(txn)} has a hanging transaction; to end it: {command}")
    if len(hanging) > 1:
        command = runnable("kcluster transaction abort --hanging")
        output.note(f"to end all hanging transactions: {command}")


@app.command()
@traits(only_reads=True)
def describe(
    names: list[str] = argument(
        "NAME|TOPIC[-PARTITION]...", "Transactional ids, topics, or partitions like orders-0."
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Show transactions, and which partitions wait for them.

    Consumers with read_committed read up to the last stable offset, where the first open
    transaction of a partition begins. The metric kafka_cluster_partition_laststableoffsetlag counts
    the records that they cannot read yet, and `kcluster events --type transaction` shows the
    transactions that the cluster has aborted.

    \b
    kcluster transaction describe billing
    kcluster transaction describe orders-0
    """
    at = cluster_hint_options(cluster, bootstrap)
    with open_group_or_txn_admin(cluster, bootstrap, SUBJECT) as admin:
        described = admin.describe_transactions(names)
        partitions = {tp for txn in described for tp in txn.partitions}
        for name in set(names) - {txn.transactional_id for txn in described}:
            partitions.update(_find_partitions(admin, name, at))
        open_by_partition: dict[TopicPartition, list[OpenTransaction]] = {
            tp: [] for tp in admin.partitions_with_leader(partitions)
        }
        for txn in admin.open_transactions(list(open_by_partition)):
            open_by_partition[_partition_of(txn)].append(txn)
        ends = {tp: end.offset for tp, end in admin.offsets(list(open_by_partition)).items()}
    now_ms = _now_ms()

    def print_text() -> None:
        for transaction in described:
            output.print_line(_transaction_headline(transaction, now_ms))
        for tp in sorted(partitions - open_by_partition.keys()):
            output.print_line(f"{tp}: it has no leader, or its topic was deleted")
        for tp, transactions in open_by_partition.items():
            explain_stable_offset(tp, transactions, ends[tp])
        _print_open_transactions(
            [txn for tp in open_by_partition for txn in open_by_partition[tp]], now_ms
        )

    logs = [
        {
            **tp._asdict(),
            "last_stable_offset": _last_stable_offset(transactions, ends[tp]),
            "high_watermark": ends[tp],
            "open": [_open_transaction_json(txn) for txn in transactions],
        }
        for tp, transactions in open_by_partition.items()
    ]
    json_transactions = [_transaction_json(txn, now_ms) for txn in described]
    display(output_format, print_text, transactions=json_transactions, partitions=logs)


def _print_open_transactions(transactions: list[OpenTransaction], now_ms: int) -> None:
    columns = ["TOPIC", "PARTITION", "FIRST OFFSET", "TRANSACTIONAL ID", "STATE", "OPEN FOR",
               "PRODUCER", "EPOCH"]  # fmt: skip
    rows = [
        [
            txn.topic,
            txn.partition,
            txn.first_offset,
            txn.transaction.transactional_id if txn.transaction else None,
            txn.transaction.state if txn.transaction else "Hanging",
            _format_age(_start_time_ms(txn), now_ms),
            txn.producer_id,
            txn.producer_epoch,
        ]
        for txn in transactions
    ]
    if rows:
        output.table(columns, rows, numbers=["PARTITION", "FIRST OFFSET", "PRODUCER", "EPOCH"])


def _transaction_json(transaction: Transaction, now_ms: int) -> dict[str, Any]:
    started_ms = transaction.started_ms
    open_ms = None if started_ms is None else max(0, now_ms - started_ms)
    partitions = partitions_json(transaction.partitions)
    return asdict(transaction) | {"open_ms": open_ms, "partitions": partitions}


def _open_transaction_json(txn: OpenTransaction) -> dict[str, Any]:
    row = asdict(txn)
    transaction = row.pop("transaction")
    return {**row, "transactional_id": transaction.transactional_id if transaction else None}


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _format_age(since_ms: int | None, now_ms: int) -> str | None:
    return None if since_ms is None else duration_text(max(0, now_ms - since_ms))


def _partition_of(txn: OpenTransaction) -> TopicPartition:
    return TopicPartition(txn.topic, txn.partition)


def _transaction_headline(transaction: Transaction, now_ms: int) -> str:
    age = _format_age(transaction.started_ms, now_ms)
    return (
        f"{transaction.transactional_id}  {transaction.state}"
        + (f"  open for {age}" if age else "  no open transaction")
        + f"  timeout {duration_text(transaction.timeout_ms)}"
        f"  transaction coordinator {transaction.coordinator}"
    )


def explain_stable_offset(
    tp: TopicPartition, transactions: Sequence[OpenTransaction], high_watermark: int
) -> None:
    """Print why the last stable offset of a partition does not advance, and how to end the
    cause."""
    if not transactions:
        output.print_line(
            f"{tp}: no transaction is open; the last stable offset is {high_watermark}"
        )
        return
    first = transactions[0]
    offset = _last_stable_offset(transactions, high_watermark)
    whose = f"a hanging transaction of producer {first.producer_id}"
    if first.transaction:
        whose = f"transactional id {first.transaction.transactional_id}"
    age = _format_age(_start_time_ms(first), _now_ms())
    position = f"stays at {offset}" if age is None else f"has been {offset} for {age}"
    output.print_line(
        f"{tp}: the last stable offset {position}, because of {whose};"
        f" the high watermark is {high_watermark}"
    )
    command = runnable(_abort_command_hint(first))
    if first.transaction is None:
        # No program can commit a transaction that has no transaction coordinator.
        output.print_line(f"  to end it: {command}")
    else:
        output.print_line(f"  {RESTART_ADVICE}")
        output.print_line(f"  {ABORT_RISK}; to abort anyway: {command}")


def _last_stable_offset(transactions: Sequence[OpenTransaction], high_watermark: int) -> int:
    return min([high_watermark, *(txn.first_offset for txn in transactions)])


def _start_time_ms(txn: OpenTransaction) -> int | None:
    """Return when the transaction began.

    For a hanging transaction, return None: DescribeProducers has only the client's timestamp.
    """
    return txn.transaction.started_ms if txn.transaction is not None else None


def _abort_command_hint(txn: OpenTransaction) -> str:
    if txn.transaction is not None:
        return command_with_name("transaction abort", txn.transaction.transactional_id)
    partition = str(_partition_of(txn))
    return command_with_name("transaction abort", partition, f" --offset {txn.first_offset}")


def _find_partitions(admin: Admin, name: str, hint_options: str) -> list[TopicPartition]:
    """Return the partitions that `TOPIC` or `TOPIC-PARTITION` names. Raises UsageError if there are
    none."""
    topics = {topic.name for topic in admin.topics(internal=True)}
    tp = parse_partition_name(name)
    if name not in topics and (tp is None or tp.topic not in topics):
        raise _unknown_id_error(admin, name, hint_options)
    return find_partitions(admin, [name], hint_options)


def _unknown_id_error(admin: Admin, id: str, hint_options: str) -> UsageError:
    near = []
    with contextlib.suppress(ApiError):  # There may be too many ids to list.
        near = similar_names(id, [txn.transactional_id for txn in admin.transactions()])
    what = f"there is no transactional id {id}"
    if not near:
        why = "no transaction coordinator knows it"
        return NotFound(what, why, f"kcluster transaction ls{hint_options}")
    hint = command_with_name("transaction describe", near[0], hint_options)
    return NotFound(what, similar_names_text(id, near), hint)


@app.command()
@traits(deletes=True, deletes_records=True)
def abort(
    name: str | None = argument(
        "[NAME|TOPIC-PARTITION]",
        "A transactional id, or with --offset a partition like orders-0.",
        default=None,
    ),
    offset: int | None = option(
        "--offset N", "First offset of a hanging transaction in the partition.", min=0
    ),
    hanging: bool = flag("--hanging", "Abort all transactions that hang, and no others."),
    confirm: str | None = option(
        "--confirm NAME",
        "Repeat the name here, or with --hanging the word hanging, to abort without a prompt.",
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
) -> None:
    """Abort a transaction, and fence its producer.

    If the producer's program has stopped, restart it first. A program with two-phase commit, such
    as Flink, may still finish the transaction, and aborting loses the records that it has
    checkpointed.

    A producer that is fenced has to start again. Consumers with read_committed skip the records of
    the transaction, and read on. A transaction that hangs has no transactional id: it is named by
    its partition and its first offset. With --hanging, the command succeeds only if it is certain
    at the end that no transaction hangs.

    \b
    kcluster transaction abort billing
    kcluster transaction abort orders-0 --offset 118 --confirm orders-0
    kcluster transaction abort --hanging --confirm hanging
    """
    at = cluster_hint_options(cluster, bootstrap)
    if hanging and name is None and offset is None:
        _abort_all_hanging(cluster, bootstrap, confirm)
        return
    if hanging or name is None:
        what = "transaction abort needs either a name or --hanging"
        why = "a name, with or without --offset, chooses one transaction; --hanging, all that hang"
        raise InvalidInput(what, why, f"kcluster transaction ls --open{at}")
    if offset is not None:
        tp = parse_partition(name, f"kcluster transaction abort orders-0 --offset {offset}")
        options = f" --offset {offset}{at}"
        _confirm_abort(f"abort the transaction at offset {offset} of {tp}?", name, confirm, options)
        with open_group_or_txn_admin(cluster, bootstrap, SUBJECT) as admin:
            _find_partitions(admin, name, at)
            try:
                admin.abort_transaction(tp, offset)
            except ApiError as error:
                if error.code is not ErrorCode.INVALID_TXN_STATE:
                    raise
                hint = command_with_name("transaction describe", str(tp), at)
                raise UsageError("nothing was aborted", str(error), hint) from None
        output.success(f"the transaction at offset {offset} of {tp} is aborted")
        return
    with open_group_or_txn_admin(cluster, bootstrap, SUBJECT) as admin:
        transactions = admin.describe_transactions([name])
        if not transactions:
            _find_partitions(admin, name, at)
            what = f"{name} is not a transactional id"
            why = "a transaction in a partition is named by its first offset, too"
            raise InvalidInput(what, why, command_with_name("transaction describe", name, at))
        [transaction] = transactions
        if transaction.state == "Ongoing":
            output.warning(f"{name} has an open transaction; {RESTART_ADVICE}")
            output.warning(ABORT_RISK)
        what = "and abort its transaction" if transaction.is_open else "which has no transaction"
        _confirm_abort(f"fence the producer of {name}, {what}?", name, confirm, at)
        admin.fence_producer(name)
    outcome_text = (
        "its transaction is aborted" if transaction.is_open else "it had no open transaction"
    )
    output.success(f"the producer of {name} is fenced; {outcome_text}")


def _abort_all_hanging(cluster: str, bootstrap: str | None, confirm: str | None) -> None:
    from kcluster.cluster.operations.abort_hanging import abort_hanging, find_hanging
    from kcluster.observe.diagnosis.texts import ABORT_WARNING

    def print_aborted(txn: OpenTransaction) -> None:
        tp = _partition_of(txn)
        output.success(f"the transaction at offset {txn.first_offset} of {tp} is aborted")

    at = cluster_hint_options(cluster, bootstrap)
    with open_group_or_txn_admin(cluster, bootstrap, SUBJECT) as admin:
        if not _is_owner(cluster, bootstrap):
            _refuse_cluster_with_acls(admin, at)
        transactions = find_hanging(admin)
        if transactions:
            count = pluralize(len(transactions), "hanging transaction")
            partitions = format_partitions(sorted(set(map(_partition_of, transactions))))
            output.note(f"found {count} in {partitions}")
            output.warning(ABORT_WARNING)
            hint = f"kcluster transaction abort --hanging{at} --confirm {ALL_HANGING}"
            _require_confirmation(f"abort {count}?", ALL_HANGING, confirm, hint)
        abort_hanging(admin, transactions, at, print_aborted)
    output.success("no transaction hangs")


def _is_owner(cluster: str, bootstrap: str | None) -> bool:
    """Whether the command connects as the owner of a local cluster, to whom ACLs do not apply."""
    target = connection_options.broker_target(cluster, bootstrap)
    return target.where is None and target.user is None and target.security is None


def _refuse_cluster_with_acls(admin: Admin, hint_options: str) -> None:
    """Raise UsageError unless the cluster has no authorizer. A transaction coordinator silently
    leaves out the ids and topics that a user may not describe, so their transactions seem to
    hang."""
    try:
        admin.describe_acls()
    except ApiError as error:
        if error.code is ErrorCode.SECURITY_DISABLED:
            return
        if error.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise
    why = "the cluster has ACLs, and a live transaction that they hide from you would seem to hang"
    raise UsageError("nothing was aborted", why, f"kcluster transaction ls --open{hint_options}")


def _confirm_abort(question: str, name: str, confirm: str | None, options: str) -> None:
    """Have the user confirm the abort of the transactional id or the partition `name`."""
    hint = command_with_name("transaction abort", name, f"{options} --confirm {shell_quote(name)}")
    _require_confirmation(question, name, confirm, hint)


def _require_confirmation(question: str, name: str, confirm: str | None, hint: str) -> None:
    """Ask `question`, unless `--confirm` gives `name`. Raises UsageError if the answer is no."""
    if confirm is not None and confirm != name:
        why = f"that is {name}"
        raise InvalidInput(f"--confirm {confirm} is not the name of what to abort", why, hint)
    if confirm is None and not output.ask_yes_no(question):
        raise UsageError("nothing was aborted", "aborting has to be confirmed", hint)
