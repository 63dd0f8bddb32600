"""The cause of a finding as the brokers have seen it, and its fix in the words of the library."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import msgspec

from kcluster.wire.bus.monitoring import ClientConnection

NAMELESS: Final = {
    "aiokafka": "aiokafka",
    "kafka-python": "kafka-python",
    "kafkajs": "KafkaJS",
    "roundrobinassigner": "KafkaJS",
    "kafka-go": "kafka-go",
    "sarama": "Sarama",
}
"""The libraries that send no software name, at least in their older releases."""

LIBRARIES: Final = {
    "streamthread": "Kafka Streams",
    "apache-kafka-java": "Java",
    "librdkafka": "librdkafka",
    "confluent-kafka": "librdkafka",
    **NAMELESS,
    "kgo": "franz-go",
}
"""Each library by a part of the name of its software (KIP-511), of its default client id, or of
its default assignor."""

SPRING: Final = "Spring Kafka"
ON_JAVA: Final = {"spring-kafka": SPRING, "kafkamessagelistenercontainer": SPRING}
"""Brokers cannot tell Spring Kafka from the Java client. Its jar may be on the command line, and
its listener container logs each assignment."""


def _detect_library(libraries: dict[str, str], *names: str) -> str:
    text = " ".join(names).lower()
    return next((library for part, library in libraries.items() if part in text), "")


class ClientProfile(msgspec.Struct, frozen=True):
    """How one connection of the program writes or reads."""

    library: str
    software: str
    acks: int | None
    is_idempotent: bool
    is_transactional: bool
    isolation_level: str

    @classmethod
    def from_connection(
        cls, client: ClientConnection, names: Collection[str] = ()
    ) -> ClientProfile:
        """Detect the library and the settings of a client connection. `names` are the program's
        client ids and assignors, its command line and the start of its output. They identify Spring
        Kafka, and a library that sends no software name: the Writer of kafka-go has no client id,
        and that of KafkaJS is often set."""
        library = _detect_library(LIBRARIES, client.software, client.client_id)
        if library == "Java" or not (library or client.software):
            library = _detect_library(ON_JAVA if library else NAMELESS, *names) or library
        software = f"{client.software} {client.software_version}".strip() or library
        return cls(
            library, software or "an unknown library", client.acks, client.is_idempotent,
            client.is_transactional, client.isolation_level,
        )  # fmt: skip

    @property
    def producer_summary(self) -> str:
        kind = "with idempotence" if self.is_idempotent else "without idempotence"
        kind = "in transactions" if self.is_transactional else kind
        return f"{self.software} writes with acks={'all' if self.acks == -1 else self.acks}, {kind}"

    @property
    def consumer_summary(self) -> str:
        return f"{self.software} reads with {self.isolation_level}"


def describe_clients(clients: Collection[ClientProfile]) -> list[str]:
    """Return sentences about the libraries and settings of the program's clients, as the brokers
    saw them."""
    reads = {client.consumer_summary for client in clients if client.isolation_level}
    writes = {client.producer_summary for client in clients if client.acks is not None}
    return sorted(reads) + sorted(writes)


class FindingCause(msgspec.Struct, frozen=True):
    text: str
    fix: str
    """The fix in general words."""
    library_fixes: dict[str, str] = {}
    """The fix in the words of each client library."""
    is_of_reader: bool = False
    """Whether the library of the consumer has the fix, and not that of the producer."""
    needs_acks_all: bool = False
    """Whether the fix makes the producer idempotent, which clients refuse with other acks."""
    in_share_group: FindingCause | None = None
    """The cause that replaces this one if the program reads in a share group."""

    def fix_for(self, clients: Collection[ClientProfile]) -> str:
        """Return the fix in the words of the client library that has the cause."""
        readers = [client for client in clients if client.isolation_level]
        writers = [client for client in clients if client.acks is not None]
        # Kafka Streams and Spring Kafka sort after Java, as which they may also have been seen.
        chosen = readers if self.is_of_reader else writers
        library = max((client.library for client in chosen), default="")
        fix = self.library_fixes.get(library, self.fix)
        if library == "Java" and library in self.library_fixes:  # The program may still use Spring.
            fix += f"; with {SPRING} instead: {self.library_fixes[SPRING]}"
        if self.needs_acks_all and any(client.acks != -1 for client in writers):
            fix = f"{WEAK_ACKS.fix_for(clients)}; {fix}"
        return fix


# Spring's DefaultErrorHandler and DefaultAfterRollbackProcessor skip a record after ten attempts
# (SeekUtils.DEFAULT_BACK_OFF). Without that limit, they would retry a malformed record for ever.
_NO_SKIP: Final = (
    "(new FixedBackOff()), since the default skips a record after ten attempts; name the"
    " exceptions of malformed records in its addNotRetryableExceptions(), and skip null values"
)
_SAFE_COMMIT: Final = {
    "librdkafka": "set enable.auto.commit=false; call flush(), exit if a delivery report has an"
    " error, and then commit()",
    "Java": "set enable.auto.commit=false; call get() on the result of each send(), exit on an"
    " exception, and then commitSync()",
    SPRING: "call get() on the result of each send() in the listener, and declare the bean"
    f" DefaultErrorHandler{_NO_SKIP}",
    "kafka-python": "set enable_auto_commit=False; call get() on the result of each send(), exit on"
    " an error, and then commit()",
    "aiokafka": "set enable_auto_commit=False; write with await send_and_wait(), exit on an error,"
    " and then await commit()",
    "KafkaJS": "await producer.send() in eachMessage, let its error leave eachMessage, and exit"
    " at the consumer's CRASH event",
    "kafka-go": "read with FetchMessage, not ReadMessage; call WriteMessages without Async, exit on"
    " an error, and then CommitMessages",
    "franz-go": "set kgo.DisableAutoCommit(); write with ProduceSync, exit on an error, and then"
    " CommitUncommittedOffsets",
    "Sarama": "write with a SyncProducer, exit on an error of SendMessage, and then MarkMessage",
}
"""Each of these fixes both waits for a write and handles its error, because one without the other
still loses records. The program has to exit, or its next commit would cover the failed record."""

_TRANSACTION: Final = {
    "librdkafka": "set enable.auto.commit=false, and a transactional.id for each instance; write in"
    " transactions, commit only with send_offsets_to_transaction(), and exit on an error",
    "Java": "set enable.auto.commit=false, and a transactional.id for each instance; write in"
    " transactions, commit only with sendOffsetsToTransaction(), and exit on an exception",
    SPRING: "set a spring.kafka.producer.transaction-id-prefix for each instance, and replace the"
    f" error handler with the bean DefaultAfterRollbackProcessor{_NO_SKIP}",
    "Kafka Streams": "set processing.guarantee=exactly_once_v2",
    # These two calls send no generation (KIP-447), so only the transactional id fences a zombie.
    "aiokafka": "set enable_auto_commit=False, and a transactional_id for each input partition;"
    " write in transactions, commit only with send_offsets_to_transaction(), and exit on an error",
    "Sarama": "set Producer.Idempotent = true, Net.MaxOpenRequests = 1, and a"
    " Producer.Transaction.ID for each input partition; write in transactions, call"
    " AddMessageToTxn in place of MarkMessage, and exit on an error",
    "kafka-go": "kafka-go has no transactional Writer; franz-go has GroupTransactSession",
    "franz-go": "set a kgo.TransactionalID for each instance; write with ProduceSync between Begin"
    " and End of a GroupTransactSession, and exit on an error",
}

WEAK_ACKS: Final = FindingCause(
    "a write counts as done before all in-sync replicas have it",
    "write with acks=all",
    {
        SPRING: "set spring.kafka.producer.acks=all",
        **dict.fromkeys(("kafka-python", "aiokafka"), 'set acks="all"'),
        "KafkaJS": "send with acks: -1",
        "kafka-go": "set RequiredAcks: kafka.RequireAll in the Writer",
        "franz-go": "set kgo.RequiredAcks(kgo.AllISRAcks())",
        "Sarama": "set Producer.RequiredAcks = sarama.WaitForAll",
    },
)
EARLY_COMMIT: Final = FindingCause(
    "offsets are committed while results of their records are not stored yet",
    "commit an offset only when the results of all records before it are stored, and exit without"
    " a commit when a write has failed",
    _SAFE_COMMIT,
    is_of_reader=True,
    in_share_group=FindingCause(
        "records are accepted while their results are not stored yet",
        "wait until the results are stored before you acknowledge their records or poll again",
    ),
)
EARLY_ANSWER: Final = FindingCause(
    "an input is acknowledged while its result is not stored yet",
    "wait until the broker has acknowledged the record, and report its error to the caller",
    {
        SPRING: "call get() on the result of send(), and report its exception to the caller",
        "aiokafka": "write with await send_and_wait(), and report its error to the caller",
        "Sarama": "write with a SyncProducer, and report the error of SendMessage to the caller",
    },
)
ANSWER_BEFORE_RESPONSE: Final = FindingCause(
    EARLY_ANSWER.text, "wait until the request has succeeded, and report its error to the caller"
)
IGNORED_ERROR: Final = FindingCause(
    "input is committed although the write of its result has failed",
    "check the result of each write before the commit, and exit without one if a write has failed",
    _SAFE_COMMIT,
    in_share_group=FindingCause(
        "records are accepted although the write of their results has failed",
        "check the result of each write, and exit without an acknowledgement when one has failed",
    ),
)
COMMIT_AT_SHUTDOWN: Final = FindingCause(
    "offsets of records whose results are not stored yet are committed, as at SIGTERM or at a"
    " rebalance",
    "at SIGTERM, and when partitions are revoked, wait until the results are stored before you"
    " commit; with automatic commits, the consumer commits in both cases all that it has delivered",
)
COMMIT_BEFORE_RESPONSE: Final = FindingCause(
    "records are committed, or marked as done, before the requests that store their results have"
    " succeeded",
    "turn automatic commits off, and commit or mark a record only when its requests and those of"
    " all earlier records have succeeded, also in other threads and buffers",
)
_RETRY: Final = "retry without a limit, exit without a commit, or write to a dead-letter topic"
IGNORED_FAILURE: Final = FindingCause(
    "input is committed although its request to the dependency has failed or timed out",
    f"turn automatic commits off, and when a request fails, {_RETRY}",
    {
        SPRING: "let the exception leave the listener, and declare the bean"
        f" DefaultErrorHandler{_NO_SKIP}",
    },
    is_of_reader=True,
)
IGNORED_STATUS: Final = FindingCause(
    "input is committed although its request got the status 503",
    f"check the status of each response, and at a status from 500 on, {_RETRY}",
)
FALLBACK: Final = FindingCause(
    "the program wrote different results while its dependency was failing",
    f"if these values are not right, then {_RETRY}",
)
UNSTORED: Final = FindingCause(
    "input is committed although its results could not be stored",
    f"commit only when the results are stored, and when that fails, {_RETRY}",
    IGNORED_FAILURE.library_fixes,
    is_of_reader=True,
)
LATEST: Final = FindingCause(
    "without a committed offset, the program begins at the end of the log",
    "set auto.offset.reset=earliest",
    {
        SPRING: "set spring.kafka.consumer.auto-offset-reset=earliest",
        **dict.fromkeys(("kafka-python", "aiokafka"), 'set auto_offset_reset="earliest"'),
        "KafkaJS": "subscribe with fromBeginning: true",
        "kafka-go": "set StartOffset: kafka.FirstOffset in the ReaderConfig",
        "franz-go": "begin at kgo.NewOffset().AtStart() in place of AtEnd()",
        "Sarama": "set Consumer.Offsets.Initial = sarama.OffsetOldest",
    },
    is_of_reader=True,
)
NO_IDEMPOTENCE: Final = FindingCause(
    "the broker cannot tell a batch that is sent again from a new one",
    "set enable.idempotence=true, and leave retries and the requests in flight at their defaults",
    {
        SPRING: "set spring.kafka.producer.properties.enable.idempotence=true",
        # After a refused batch, the idempotent producers of these two fail later sends as well.
        **dict.fromkeys(
            ("kafka-python", "aiokafka"), "set enable_idempotence=True, and exit when a send fails"
        ),
        # With concurrent sends, its idempotent producer still reorders records, and loses some.
        "KafkaJS": "create the producer with idempotent: true, and await each send() before the"
        " next",
        "kafka-go": "kafka-go has no idempotent producer; franz-go has one by default",
        "franz-go": "leave out kgo.DisableIdempotentWrite()",
        "Sarama": "set Producer.Idempotent = true and Net.MaxOpenRequests = 1",  # Config.Validate
    },
    needs_acks_all=True,
)
OUT_OF_TURN: Final = FindingCause(
    "the program writes a result after later ones of its key, as when it repeats a failed write",
    "write the results of a key in the order of their input, and exit without a commit when a"
    " write has failed",
)
REPLAY: Final = FindingCause(
    "input whose offset was not committed is processed again",
    "turn automatic commits off, write results and offsets in a transaction, and exit on an error",
    _TRANSACTION,
    needs_acks_all=True,
    in_share_group=FindingCause(
        "records that were not acknowledged are delivered again",
        "there is none, because an acknowledgement cannot be part of a transaction",  # KIP-932
    ),
)
REPLAY_TO_STATE: Final = FindingCause(
    REPLAY.text, "store each result under a unique key, as with INSERT ... ON CONFLICT"
)
REPLAY_TO_SINK: Final = FindingCause(
    REPLAY.text, "send the header Idempotency-Key with an id from the input record"
)
REPEATED_REQUEST: Final = FindingCause(
    "a request takes effect, its response is lost, and the program makes the request again",
    f"{REPLAY_TO_STATE.fix}; for HTTP, {REPLAY_TO_SINK.fix}",
)
WRITTEN_AGAIN: Final = FindingCause(
    "after a restart, the program writes stored results again, as the relay of an outbox does",
    "give each result an id, by which its readers recognise a repetition",
)
OUTSIDE: Final = FindingCause(
    "the transaction has the results, but not the offsets of their input",
    REPLAY.fix,
    _TRANSACTION,
    in_share_group=REPLAY.in_share_group,
)
PARTLY_OUTSIDE: Final = FindingCause(
    "results are repeated, although the program sends its offsets in its transactions",
    "write all results inside the transaction that has the offsets of their input, and exit when a"
    " transaction fails or its producer is fenced",
)
WRITTEN_AT_START: Final = FindingCause(
    "at each start, the program writes records to its own input or to an output",
    "write such records only once, or give them an id by which their readers recognise a"
    " repetition",
)
_READS_ABORTED: Final = "the consumer is given records of aborted transactions"
UNCOMMITTED: Final = FindingCause(
    _READS_ABORTED,
    "set isolation.level=read_committed",
    {
        SPRING: "set spring.kafka.consumer.isolation-level=read-committed",
        **dict.fromkeys(("kafka-python", "aiokafka"), 'set isolation_level="read_committed"'),
        "KafkaJS": "leave out readUncommitted: true",
        "kafka-go": "kafka-go delivers them also with ReadCommitted; use franz-go with"
        " kgo.FetchIsolationLevel(kgo.ReadCommitted())",
        "franz-go": "set kgo.FetchIsolationLevel(kgo.ReadCommitted())",
        "Sarama": "set Consumer.IsolationLevel = sarama.ReadCommitted",
    },
    is_of_reader=True,
    in_share_group=FindingCause(
        _READS_ABORTED, "give the group the setting share.isolation.level=read_committed"
    ),
)
MALFORMED: Final = FindingCause(
    "the program does not get past a record that it cannot read",
    "decode each record where you can catch its error, and skip it or write it to a dead-letter"
    " topic",
    {
        SPRING: "wrap the deserializer in ErrorHandlingDeserializer, and name the listener's own"
        " exceptions for such records in addNotRetryableExceptions() of the error handler",
        "Kafka Streams": "set deserialization.exception.handler to LogAndContinueExceptionHandler,"
        " and catch the error where the topology itself decodes a value",
    },
    is_of_reader=True,
)
TOMBSTONE: Final = FindingCause(
    "the program does not get past a tombstone, which is a record whose value is null",
    "check for a null value before you decode a record",
    {SPRING: "declare the listener's parameter as @Payload(required = false), and check for null"},
    is_of_reader=True,
)
TAKES_OTHERS: Final = FindingCause(
    "the program drops other records together with one that it cannot read", MALFORMED.fix
)
HANGS: Final = FindingCause(
    "the program keeps running, but commits nothing more",
    "exit after an error from which the client does not recover, so that the program is restarted",
    {
        "KafkaJS": "exit on the consumer's CRASH event, so that the program is restarted",
        "Sarama": "read Errors() of each AsyncProducer, which blocks otherwise, and exit"
        " on an error, so that the program is restarted",
    },
    is_of_reader=True,
)
NO_RECONNECTION: Final = FindingCause(
    "the program commits nothing more, although its dependency works again",
    "open a new connection after an error, or exit, so that the program is restarted",
)
NO_FAILOVER: Final = FindingCause(
    "the program commits nothing more while one broker is down, although others have taken over",
    "give the client the addresses of all brokers, and try a newer release of its library; or exit"
    " after a while, so that the program is restarted",
)
EXITS_AT_REBALANCE: Final = FindingCause(
    "the program exits when an instance joins or leaves its group, as in each deployment",
    "go on after a rebalance, also if it has made a commit fail",
)
UNFINISHED_TRANSACTION: Final = FindingCause(
    "the program saves its position before the transaction with the results is committed",
    "send the offsets in the transaction; or save the transaction's id and epoch with the position,"
    " and commit that transaction after a restart",
)
ENDS: Final = FindingCause("the program exits each time it starts", "see what it printed")
DEAD_LETTERS: Final = FindingCause(
    "results are missing, and their input went to a dead-letter topic",
    "process that topic again when the fault is over",
)


def explain_cause(
    cause: FindingCause, clients: Collection[ClientProfile], is_share_group: bool
) -> tuple[str, str]:
    """Return the text of a cause with what the brokers have seen, and its fix for this program."""
    if is_share_group:
        cause = cause.in_share_group or cause
    readers = [client for client in clients if client.isolation_level]
    writers = [client for client in clients if client.acks is not None]
    summaries = {client.consumer_summary for client in readers} if cause is UNCOMMITTED else set()
    if cause in (WEAK_ACKS, NO_IDEMPOTENCE, REPLAY, OUTSIDE):
        summaries = {client.producer_summary for client in writers}
    return "; ".join([cause.text, *sorted(summaries)]), cause.fix_for(clients)
