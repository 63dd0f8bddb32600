"""The cause of a finding as the brokers have seen it, and its cure in the words of the library."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import msgspec

from kcluster.wire.bus.monitoring import ClientConnection

LIBRARIES: Final = {
    "streamthread": "Kafka Streams",
    "apache-kafka-java": "Java",
    "librdkafka": "librdkafka",
    "confluent-kafka": "librdkafka",
    "kafka-python": "kafka-python",
    "kafkajs": "KafkaJS",
    "roundrobinassigner": "KafkaJS",
    "kafka-go": "kafka-go",
    "kgo": "franz-go",
}
"""Each library by a part of the name of its software (KIP-511), of its default client id, or of
its default assignor."""


def _library(*names: str) -> str:
    text = " ".join(names).lower()
    return next((library for part, library in LIBRARIES.items() if part in text), "")


class Usage(msgspec.Struct, frozen=True):
    """How one connection of the program writes or reads."""

    library: str
    software: str
    acks: int | None
    is_idempotent: bool
    is_transactional: bool
    isolation_level: str

    @classmethod
    def of(cls, client: ClientConnection, names: Collection[str] = ()) -> Usage:
        """`names` are the program's client ids and assignors. They identify a library that sends no
        software name: the Writer of kafka-go has no client id, and that of KafkaJS is often set."""
        library = _library(client.software, client.client_id)
        if not library and not client.software:
            library = _library(*names)
        software = f"{client.software} {client.software_version}".strip() or library
        return cls(
            library, software or "an unknown library", client.acks, client.is_idempotent,
            client.is_transactional, client.isolation_level,
        )  # fmt: skip

    @property
    def writes(self) -> str:
        kind = "with idempotence" if self.is_idempotent else "without idempotence"
        kind = "in transactions" if self.is_transactional else kind
        return f"{self.software} writes with acks={'all' if self.acks == -1 else self.acks}, {kind}"

    @property
    def reads(self) -> str:
        return f"{self.software} reads with {self.isolation_level}"


def seen(usages: Collection[Usage]) -> list[str]:
    """What the brokers have seen of the program's clients."""
    reads = {each.reads for each in usages if each.isolation_level}
    return sorted(reads) + sorted({each.writes for each in usages if each.acks is not None})


class Cause(msgspec.Struct, frozen=True):
    text: str
    cure: str
    """The cure in general words."""
    cures: dict[str, str] = {}
    """The same in the words of each library."""
    is_of_reader: bool = False
    """Whether the library of the consumer has the cure, and not that of the producer."""


WEAK_ACKS: Final = Cause(
    "a write counts as done before all in-sync replicas have it",
    "write with acks=all",
    {
        "KafkaJS": "send with acks: -1",
        "kafka-go": "set RequiredAcks: kafka.RequireAll in the Writer",
    },
)
EARLY_COMMIT: Final = Cause(
    "offsets are committed while results of their records are not stored yet",
    "commit an offset only when the results of all records before it are stored",
    {
        "librdkafka": "set enable.auto.commit=false; call flush(), check the delivery reports,"
        " and then commit()",
        "Java": "wait for the result of each send() before the commit; in Spring, before the"
        " listener returns",
        "kafka-python": "set enable_auto_commit=False; call get() on the result of each send(),"
        " and then commit()",
        "KafkaJS": "await producer.send() before eachMessage returns",
        "kafka-go": "use FetchMessage in place of ReadMessage, and CommitMessages after"
        " WriteMessages",
    },
    is_of_reader=True,
)
EARLY_ANSWER: Final = Cause(
    "an input is acknowledged while its result is not stored yet",
    "wait until the broker has acknowledged the record, and report its error to the caller",
)
IGNORED_ERROR: Final = Cause(
    "input is committed although the write of its result has failed",
    "check the result of each write, and end without a commit when one has failed",
    {
        "librdkafka": "check each delivery report before commit(), with"
        " enable.auto.commit=false; end at an error",
        "Java": "call get() on the result of each send(), and do not commit after an exception",
        "kafka-python": "call get() on the result of each send(), with enable_auto_commit=False;"
        " end at an error",
        "KafkaJS": "await producer.send(), let its error leave eachMessage, and end the process at"
        " the consumer's CRASH event",
        "kafka-go": "read with FetchMessage; at an error of WriteMessages, end without"
        " CommitMessages",
    },
)
LATEST: Final = Cause(
    "without a committed offset, the program begins at the end of the log",
    "set auto.offset.reset=earliest",
    {
        "kafka-python": 'set auto_offset_reset="earliest"',
        "KafkaJS": "subscribe with fromBeginning: true",
        "kafka-go": "set StartOffset: kafka.FirstOffset in the ReaderConfig",
    },
    is_of_reader=True,
)
NO_IDEMPOTENCE: Final = Cause(
    "the broker cannot tell a batch that is sent again from a new one",
    "use an idempotent producer (enable.idempotence=true)",
    {
        "librdkafka": "set enable.idempotence=true",
        "kafka-python": "set enable_idempotence=True",
        # With concurrent sends, its idempotent producer still reorders records, and loses some.
        "KafkaJS": "create the producer with idempotent: true, and await each send() before the"
        " next",
        "kafka-go": "kafka-go has no idempotent producer; franz-go has one by default",
    },
)
OUT_OF_TURN: Final = Cause(
    "the program writes a result after later ones of its key, as when it repeats a failed write",
    "write the results of a key in the order of their input, and end without a commit when a"
    " write has failed",
)
REPLAY: Final = Cause(
    "input whose offset was not committed is processed again",
    "write results and offsets in one transaction",
    {
        "Kafka Streams": "set processing.guarantee=exactly_once_v2",
        "kafka-go": "kafka-go has no transactional Writer; franz-go has GroupTransactSession",
        "franz-go": "write results and offsets in one transaction, with GroupTransactSession",
    },
)
REPLAY_TO_STATE: Final = Cause(
    REPLAY.text, "store each result under a unique key, as with INSERT ... ON CONFLICT"
)
OUTSIDE: Final = Cause(
    "the transaction has the results, but not the offsets of their input",
    "commit the offsets with sendOffsetsToTransaction, and not with the consumer",
    {"librdkafka": "call send_offsets_to_transaction() in place of the consumer's commit()"},
)
UNCOMMITTED: Final = Cause(
    "the consumer is given records of aborted transactions",
    "set isolation.level=read_committed",
    {
        "kafka-python": 'set isolation_level="read_committed"',
        "KafkaJS": "leave out readUncommitted: true",
        "kafka-go": "kafka-go delivers them also with ReadCommitted; use franz-go with"
        " kgo.FetchIsolationLevel(kgo.ReadCommitted())",
        "franz-go": "set kgo.FetchIsolationLevel(kgo.ReadCommitted())",
    },
    is_of_reader=True,
)
MALFORMED: Final = Cause(
    "the program does not get past a record that it cannot read",
    "catch the error for that one record, and skip it or write it to a dead-letter topic",
)
TAKES_OTHERS: Final = Cause(
    "the program drops other records together with one that it cannot read", MALFORMED.cure
)
HANGS: Final = Cause(
    "the program runs on, but commits nothing more",
    "end the process after an error from which its client does not recover, so that it is"
    " restarted",
    {"KafkaJS": "end the process at the consumer's CRASH event, so that it is restarted"},
    is_of_reader=True,
)
ENDS: Final = Cause("the program ends each time that it starts", "see what it printed")
DEAD_LETTERS: Final = Cause(
    "results are missing, and as many records went to a topic that is empty without faults",
    "process that topic again when the fault is over",
)

IN_SHARE_GROUP: Final = {
    EARLY_COMMIT.text: Cause(
        "records are accepted while their results are not stored yet",
        "wait until the results are stored before you acknowledge their records or poll again",
    ),
    IGNORED_ERROR.text: Cause(
        "records are accepted although the write of their results has failed",
        "check the result of each write, and end without an acknowledgement when one has failed",
    ),
    REPLAY.text: Cause(
        "records that were not acknowledged are delivered again",
        "there is none, because an acknowledgement cannot be part of a transaction",  # KIP-932
    ),
    UNCOMMITTED.text: Cause(
        UNCOMMITTED.text, "give the group the setting share.isolation.level=read_committed"
    ),
}
"""What takes the place of a cause, by its text, if the program reads in a share group."""


def explain(cause: Cause, usages: Collection[Usage], is_share_group: bool) -> tuple[str, str]:
    """The text of a cause with what the brokers have seen, and its cure for this program."""
    if is_share_group and cause is not REPLAY_TO_STATE:
        cause = IN_SHARE_GROUP.get((REPLAY if cause is OUTSIDE else cause).text, cause)
    readers = [each for each in usages if each.isolation_level]
    writers = [each for each in usages if each.acks is not None]
    library = max(
        (each.library for each in (readers if cause.is_of_reader else writers)), default=""
    )
    clients = {each.reads for each in readers} if cause is UNCOMMITTED else set()
    if cause in (WEAK_ACKS, NO_IDEMPOTENCE, REPLAY, OUTSIDE):
        clients = {each.writes for each in writers}
    return "; ".join([cause.text, *sorted(clients)]), cause.cures.get(library, cause.cure)
