"""The settings and calls that make a change in each client library, framework and store.

A framework never gets the words of the library under it, because it makes those calls itself.
"""

from __future__ import annotations

import enum
from collections.abc import Collection
from typing import Final

from kcluster.tools.trials.program_checks import libraries
from kcluster.tools.trials.request_shapes import Protocol


class Change(enum.Enum):
    """A change to a program that removes one or more causes."""

    ACKS_ALL = enum.auto()
    MANUAL_COMMITS = enum.auto()
    TRANSACTIONAL_ID = enum.auto()
    IDEMPOTENCE = enum.auto()
    EARLIEST = enum.auto()
    READ_COMMITTED = enum.auto()
    COMMIT_AFTER_WRITE = enum.auto()
    """The program waits for a write to Kafka and also handles its error, because either step alone
    still loses records. The program has to exit, or its next commit would cover the failed
    record."""
    COMMIT_AFTER_WORK = enum.auto()
    """Like `COMMIT_AFTER_WRITE`, for results that may be stored anywhere."""
    ANSWER_AFTER_WRITE = enum.auto()
    TRANSACTION = enum.auto()
    RESUME = enum.auto()
    """A restart goes on from the stored position, and finishes or aborts what was under way."""
    SKIP_MALFORMED = enum.auto()
    ACCEPT_TOMBSTONE = enum.auto()
    SKIP_MARKERS = enum.auto()
    END_STALL = enum.auto()
    UNIQUE_KEY = enum.auto()
    """This change and the following ones are made in the requests to a store."""
    SKIP_STORED = enum.auto()
    CHECK_VERSION = enum.auto()
    CHECK_OFFSET = enum.auto()


Words = dict[Change, str]

_KAFKA_SETTINGS: Final[Words] = {
    Change.ACKS_ALL: "set acks=all",
    Change.IDEMPOTENCE: "set enable.idempotence=true, and leave retries and the requests in flight"
    " at their defaults",
    Change.EARLIEST: "set auto.offset.reset=earliest",
    Change.READ_COMMITTED: "set isolation.level=read_committed",
}
_CLIENT_SETTINGS: Final[Words] = {
    **_KAFKA_SETTINGS,
    Change.MANUAL_COMMITS: "set enable.auto.commit=false",
    Change.TRANSACTIONAL_ID: "set a transactional.id for each instance",
}
MOST_LIBRARIES: Final[Words] = {
    **_CLIENT_SETTINGS,
    Change.COMMIT_AFTER_WRITE: "exit without a commit when a write has failed",
}
"""The words for a library that is not recognised: Kafka's own names, which most others use too."""

_LIBRDKAFKA: Final[Words] = {
    **_CLIENT_SETTINGS,
    Change.COMMIT_AFTER_WRITE: "call flush(), exit if a delivery report has an error, and then"
    " commit()",
    Change.COMMIT_AFTER_WORK: "commit only with commit(), once the work has succeeded",
    Change.TRANSACTION: "write in transactions, commit only with send_offsets_to_transaction(), and"
    " exit on an error",
}
_JAVA: Final[Words] = {
    **_CLIENT_SETTINGS,
    Change.COMMIT_AFTER_WRITE: "call get() on the result of each send(), exit on an exception, and"
    " then commitSync()",
    Change.COMMIT_AFTER_WORK: "commit only with commitSync(), once the work has succeeded",
    Change.TRANSACTION: "write in transactions, commit only with sendOffsetsToTransaction(), and"
    " exit on an exception",
}
_PYTHON_SETTINGS: Final[Words] = {
    Change.MANUAL_COMMITS: "set enable_auto_commit=False",
    Change.ACKS_ALL: 'set acks="all"',
    # After a refused batch, the idempotent producers of kafka-python and aiokafka fail later sends
    # as well.
    Change.IDEMPOTENCE: "set enable_idempotence=True, and exit when a send fails",
    Change.EARLIEST: 'set auto_offset_reset="earliest"',
    Change.READ_COMMITTED: 'set isolation_level="read_committed"',
}
_KAFKA_PYTHON: Final[Words] = {
    **_PYTHON_SETTINGS,
    Change.COMMIT_AFTER_WRITE: "call get() on the result of each send(), exit on an error, and then"
    " commit()",
    Change.COMMIT_AFTER_WORK: "commit only with commit(), once the work has succeeded",
}
_AIOKAFKA: Final[Words] = {
    **_PYTHON_SETTINGS,
    Change.COMMIT_AFTER_WRITE: "write with await send_and_wait(), exit on an error, and then await"
    " commit()",
    Change.COMMIT_AFTER_WORK: "commit only with await commit(), once the work has succeeded",
    Change.ANSWER_AFTER_WRITE: "write with await send_and_wait()",
    # This call sends no generation (KIP-447), so only the transactional id fences a zombie.
    Change.TRANSACTION: "have a transactional_id for each input partition; write in transactions,"
    " commit only with send_offsets_to_transaction(), and exit on an error",
}
_KAFKAJS: Final[Words] = {
    Change.ACKS_ALL: "send with acks: -1",
    # With concurrent sends, the idempotent producer of KafkaJS still reorders records, and loses
    # some.
    Change.IDEMPOTENCE: "create the producer with idempotent: true, and await each send() before"
    " the next",
    Change.EARLIEST: "subscribe with fromBeginning: true",
    Change.READ_COMMITTED: "leave out readUncommitted: true",
    Change.COMMIT_AFTER_WRITE: "await producer.send() in eachMessage, let its error leave"
    " eachMessage, and exit at the consumer's CRASH event",
    Change.COMMIT_AFTER_WORK: "await the work in eachMessage, let its error leave eachMessage, and"
    " exit at the consumer's CRASH event",
    Change.END_STALL: "exit on the consumer's CRASH event",
}
# In a group, Reader.ReadMessage commits a record before it returns it (reader.go).
_KAFKA_GO: Final[Words] = {
    Change.ACKS_ALL: "set RequiredAcks: kafka.RequireAll in the Writer",
    Change.IDEMPOTENCE: "it has no idempotent producer; franz-go has one by default",
    Change.EARLIEST: "set StartOffset: kafka.FirstOffset in the ReaderConfig",
    Change.READ_COMMITTED: "ReadCommitted is not enough, because it still delivers aborted records;"
    " use franz-go with kgo.FetchIsolationLevel(kgo.ReadCommitted())",
    Change.COMMIT_AFTER_WRITE: "read with FetchMessage, not ReadMessage; call WriteMessages without"
    " Async, exit on an error, and then CommitMessages",
    Change.COMMIT_AFTER_WORK: "read with FetchMessage, not ReadMessage, and call CommitMessages"
    " once the work has succeeded",
    Change.ANSWER_AFTER_WRITE: "call WriteMessages without Async",
    Change.TRANSACTION: "it has no transactional Writer; franz-go has GroupTransactSession",
    Change.SKIP_MARKERS: "its Reader delivers markers also with ReadCommitted; franz-go hides them",
}
_FRANZ_GO: Final[Words] = {
    Change.ACKS_ALL: "set kgo.RequiredAcks(kgo.AllISRAcks())",
    Change.IDEMPOTENCE: "leave out kgo.DisableIdempotentWrite()",
    Change.EARLIEST: "begin at kgo.NewOffset().AtStart() instead of AtEnd()",
    Change.READ_COMMITTED: "set kgo.FetchIsolationLevel(kgo.ReadCommitted())",
    Change.MANUAL_COMMITS: "set kgo.DisableAutoCommit()",
    Change.TRANSACTIONAL_ID: "set a kgo.TransactionalID for each instance",
    Change.COMMIT_AFTER_WRITE: "write with ProduceSync, exit on an error, and then"
    " CommitUncommittedOffsets",
    Change.COMMIT_AFTER_WORK: "call CommitUncommittedOffsets after the work",
    Change.TRANSACTION: "write with ProduceSync between Begin and End of a GroupTransactSession,"
    " and exit on an error",
}
_SARAMA: Final[Words] = {
    Change.ACKS_ALL: "set Producer.RequiredAcks = sarama.WaitForAll",
    # Config.Validate demands both.
    Change.IDEMPOTENCE: "set Producer.Idempotent = true and Net.MaxOpenRequests = 1",
    Change.EARLIEST: "set Consumer.Offsets.Initial = sarama.OffsetOldest",
    Change.READ_COMMITTED: "set Consumer.IsolationLevel = sarama.ReadCommitted",
    Change.COMMIT_AFTER_WRITE: "write with a SyncProducer, exit on an error of SendMessage, and"
    " then MarkMessage",
    Change.COMMIT_AFTER_WORK: "call MarkMessage once the work has succeeded",
    Change.ANSWER_AFTER_WRITE: "write with SendMessage of a SyncProducer",
    # This call sends no generation (KIP-447), so only the transactional id fences a zombie.
    Change.TRANSACTION: "set Producer.Idempotent = true, Net.MaxOpenRequests = 1, and a"
    " Producer.Transaction.ID for each input partition; write in transactions, call"
    " AddMessageToTxn instead of MarkMessage, and exit on an error",
    Change.END_STALL: "read Errors() of each AsyncProducer, which blocks otherwise, and exit on an"
    " error",
}

# Spring's DefaultErrorHandler and DefaultAfterRollbackProcessor skip a record after ten attempts
# (SeekUtils.DEFAULT_BACK_OFF). Without that limit, they would retry a malformed record for ever.
_NO_SKIP: Final = (
    "(new FixedBackOff()), since the default skips a record after ten attempts; name the"
    " exceptions of malformed records in its addNotRetryableExceptions(), and skip null values"
)
_SPRING: Final[Words] = {
    Change.ACKS_ALL: "set spring.kafka.producer.acks=all",
    Change.IDEMPOTENCE: "set spring.kafka.producer.properties.enable.idempotence=true",
    Change.EARLIEST: "set spring.kafka.consumer.auto-offset-reset=earliest",
    Change.READ_COMMITTED: "set spring.kafka.consumer.isolation-level=read-committed",
    Change.COMMIT_AFTER_WRITE: "call get() on the result of each send() in the listener, and"
    f" declare the bean DefaultErrorHandler{_NO_SKIP}",
    Change.COMMIT_AFTER_WORK: "finish the work in the listener, let its exception leave the"
    f" listener, and declare the bean DefaultErrorHandler{_NO_SKIP}",
    Change.ANSWER_AFTER_WRITE: "call get() on the result of send()",
    Change.TRANSACTION: "set a spring.kafka.producer.transaction-id-prefix for each instance, and"
    f" replace the error handler with the bean DefaultAfterRollbackProcessor{_NO_SKIP}",
    Change.SKIP_MALFORMED: "wrap the deserializer in ErrorHandlingDeserializer, and name the"
    " listener's own exceptions for such records in addNotRetryableExceptions() of the error"
    " handler",
    Change.ACCEPT_TOMBSTONE: "declare the listener's parameter as @Payload(required = false)",
}

_LOG_AND_CONTINUE: Final = (
    "deserialization.exception.handler to LogAndContinueExceptionHandler, and catch the error where"
    " the topology itself decodes a value"
)
# StreamsConfig
_STREAMS: Final[Words] = {
    **_KAFKA_SETTINGS,
    Change.COMMIT_AFTER_WRITE: "write with to() and not with a producer of your own, and let a"
    " ProductionExceptionHandler of your own fail, as the default one does",
    Change.COMMIT_AFTER_WORK: "finish the work in the processor, and let its exception leave the"
    " processor",
    Change.TRANSACTION: "set processing.guarantee=exactly_once_v2",
    Change.SKIP_MALFORMED: f"set {_LOG_AND_CONTINUE}",
}

_RESTORE: Final = "start the job from its last checkpoint"
# The page "Apache Kafka Connector" of Flink's DataStream connectors. The default guarantee is NONE,
# and the default transaction timeout is more than a broker's transaction.max.timeout.ms.
_FLINK: Final[Words] = {
    Change.ACKS_ALL: 'call setProperty("acks", "all") on the builder of the KafkaSink',
    Change.IDEMPOTENCE: 'call setProperty("enable.idempotence", "true") on the builder of the'
    " KafkaSink",
    Change.EARLIEST: "call setStartingOffsets(OffsetsInitializer.committedOffsets("
    "OffsetResetStrategy.EARLIEST)) on the builder of the KafkaSource",
    Change.READ_COMMITTED: 'call setProperty("isolation.level", "read_committed") on the builder of'
    " the KafkaSource",
    Change.COMMIT_AFTER_WRITE: "call setDeliveryGuarantee(DeliveryGuarantee.AT_LEAST_ONCE) on the"
    f" builder of the KafkaSink, enable checkpointing, and {_RESTORE}",
    Change.COMMIT_AFTER_WORK: "let the sink finish its work at each checkpoint and fail the job on"
    f" an error, enable checkpointing, and {_RESTORE}",
    Change.TRANSACTION: "call setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE) and"
    " setTransactionalIdPrefix() on the builder of the KafkaSink, set transaction.timeout.ms to"
    f" 900000 or less, enable checkpointing, and {_RESTORE}",
    Change.RESUME: f"retain the checkpoints, and {_RESTORE}",
}

_CHECKPOINT: Final = "give the query a checkpointLocation that outlasts a restart"
_IN_FOREACH: Final = (
    f"{_CHECKPOINT}; in foreach or foreachBatch, wait for each write, and let its error fail the"
    " query"
)
# Spark's "Structured Streaming + Kafka Integration Guide"
_SPARK: Final[Words] = {
    Change.ACKS_ALL: "set the option kafka.acks=all of the sink",
    Change.IDEMPOTENCE: "set the option kafka.enable.idempotence=true of the sink",
    Change.EARLIEST: "set the option startingOffsets=earliest of the source",
    Change.READ_COMMITTED: "set the option kafka.isolation.level=read_committed of the source",
    Change.COMMIT_AFTER_WRITE: _IN_FOREACH,
    Change.COMMIT_AFTER_WORK: _IN_FOREACH,
    Change.TRANSACTION: "its Kafka sink has no transactions, so give each result an id, by which"
    " its readers recognise a repetition",
    Change.RESUME: _CHECKPOINT,
}

_NO_TOLERANCE: Final = "set errors.tolerance=none in the connector"
_EXACTLY_ONCE_SOURCE: Final = (
    "for a source connector that supports it, set exactly.once.source.support=enabled in a"
    " distributed worker, and exactly.once.support=required in the connector"
)
# ConnectorConfig, and KIP-618 for exactly-once. Debezium's connectors take the same settings.
_CONNECT: Final[Words] = {
    Change.ACKS_ALL: "set producer.override.acks=all in the connector",
    Change.IDEMPOTENCE: "set producer.override.enable.idempotence=true in the connector",
    Change.EARLIEST: "set consumer.override.auto.offset.reset=earliest in the connector",
    Change.READ_COMMITTED: "set consumer.override.isolation.level=read_committed in the connector",
    Change.COMMIT_AFTER_WRITE: _NO_TOLERANCE,
    Change.COMMIT_AFTER_WORK: f"{_NO_TOLERANCE}; a SinkTask of your own has to finish its work in"
    " flush(), and throw an exception if that fails",
    Change.ANSWER_AFTER_WRITE: f"{_NO_TOLERANCE}, and keep the worker's offsets across a restart",
    Change.TRANSACTION: _EXACTLY_ONCE_SOURCE,
    Change.RESUME: _EXACTLY_ONCE_SOURCE,
    Change.SKIP_MALFORMED: "set errors.tolerance=all and errors.deadletterqueue.topic.name in the"
    " sink connector",
    # KIP-745
    Change.END_STALL: "a worker does not restart a failed task, so watch the tasks, and POST to"
    " /connectors/NAME/restart?includeTasks=true&onlyFailed=true",
}

# ServerKafka and ClientKafka of @nestjs/microservices pass these options on to KafkaJS. emit()
# returns an Observable, for which await does not wait. An error of an event handler has the record
# delivered again (ServerKafka.handleEvent).
_NESTJS: Final[Words] = {
    Change.ACKS_ALL: "set send: { acks: -1 } in the options of the ClientKafka",
    Change.IDEMPOTENCE: "set producer: { idempotent: true } in the options of the ClientKafka, and"
    " await lastValueFrom() of each emit() before the next",
    Change.EARLIEST: "set subscribe: { fromBeginning: true } in the options of the microservice",
    Change.READ_COMMITTED: "leave out consumer: { readUncommitted: true } in the options of the"
    " microservice",
    Change.COMMIT_AFTER_WRITE: "await lastValueFrom(client.emit()) in the @EventPattern handler,"
    " and let its error leave the handler",
    Change.COMMIT_AFTER_WORK: "await the work in the @EventPattern handler, and let its error leave"
    " the handler",
    Change.ANSWER_AFTER_WRITE: "await lastValueFrom(client.emit())",
}


def _faststream_commits(setting: str) -> Words:
    return {
        Change.COMMIT_AFTER_WRITE: f"the subscriber needs {setting}; publish without no_confirm,"
        " and let its error leave the handler",
        Change.COMMIT_AFTER_WORK: f"the subscriber needs {setting}; await the work in the handler,"
        " and let its error leave the handler",
    }


# KafkaSubscriberConfig derives enable_auto_commit from the policy. All other automatic policies
# commit a record whose handler has failed (AcknowledgementMiddleware).
_FASTSTREAM: Final[Words] = {
    Change.ACKS_ALL: 'set acks="all" in the KafkaBroker',
    Change.IDEMPOTENCE: "set enable_idempotence=True in the KafkaBroker, and when a publish()"
    " fails, call app.exit() and raise the error again",
    Change.EARLIEST: 'set auto_offset_reset="earliest" in the subscriber',
    Change.READ_COMMITTED: 'set isolation_level="read_committed" in the subscriber',
    **_faststream_commits("ack_policy=AckPolicy.NACK_ON_ERROR"),
    Change.ANSWER_AFTER_WRITE: "await publish() without no_confirm",
    Change.TRANSACTION: "its subscribers do not commit in transactions, so give each result an id,"
    " by which its readers recognise a repetition",
    # After sys.exit() in a handler, the application of 0.7.8 runs on without its subscriber.
    Change.END_STALL: "call app.exit() in the handler, and raise the error again",
}

WORDS: Final = {
    libraries.LIBRDKAFKA: _LIBRDKAFKA,
    libraries.JAVA: _JAVA,
    libraries.KAFKA_PYTHON: _KAFKA_PYTHON,
    libraries.AIOKAFKA: _AIOKAFKA,
    libraries.KAFKAJS: _KAFKAJS,
    libraries.KAFKA_GO: _KAFKA_GO,
    libraries.FRANZ_GO: _FRANZ_GO,
    libraries.SARAMA: _SARAMA,
    libraries.SPRING: _SPRING,
    libraries.STREAMS: _STREAMS,
    libraries.FLINK: _FLINK,
    libraries.SPARK: _SPARK,
    libraries.CONNECT: _CONNECT,
    libraries.NESTJS: _NESTJS,
    libraries.FASTSTREAM: _FASTSTREAM,
}

WORDS_BEFORE: Final[dict[tuple[str, tuple[int, int]], Words]] = {
    (libraries.STREAMS, (4, 0)): {  # KIP-1056
        Change.SKIP_MALFORMED: f"set default.{_LOG_AND_CONTINUE}"
    },
    (libraries.STREAMS, (3, 0)): {  # KIP-732
        Change.TRANSACTION: "set processing.guarantee=exactly_once"
    },
    # AckPolicy has replaced these two arguments of KafkaRegistrator.subscriber.
    (libraries.FASTSTREAM, (0, 6)): _faststream_commits("auto_commit=False and retry=True"),
}
"""The words that differ before a release."""


_SQL: Final[Words] = {
    Change.UNIQUE_KEY: "use INSERT ... ON CONFLICT",
    Change.SKIP_STORED: "use INSERT ... ON CONFLICT DO NOTHING",
    Change.CHECK_VERSION: "use ON CONFLICT ... DO UPDATE ... WHERE stored.version <"
    " excluded.version",
    Change.CHECK_OFFSET: "use UPDATE ... WHERE next_offset <= the offset of the record, and check"
    " that it has changed a row",
}
# dev.mysql.com/doc/refman/8.4/en/insert-on-duplicate.html. This clause has no WHERE.
_MYSQL: Final[Words] = {
    **_SQL,
    Change.UNIQUE_KEY: "use INSERT ... ON DUPLICATE KEY UPDATE",
    Change.SKIP_STORED: "use INSERT ... ON DUPLICATE KEY UPDATE id = id",
    Change.CHECK_VERSION: "use UPDATE ... WHERE version < the new version",
}
# Redis runs a script atomically: redis.io/docs/latest/develop/programmability/eval-intro
_REDIS: Final[Words] = {
    Change.UNIQUE_KEY: "write with SET or HSET under the id of the record; for a counter or a list,"
    " add that id to a set with SADD, and write only if it is new, both in one Lua script",
    Change.SKIP_STORED: "write each record with SET ... NX or HSETNX",
    Change.CHECK_VERSION: "compare the version and write in one Lua script",
    Change.CHECK_OFFSET: "compare the offset, advance it and write in one Lua script",
}
_WORDS_OF_STORES: Final = {Protocol.POSTGRES: _SQL, Protocol.MYSQL: _MYSQL, Protocol.REDIS: _REDIS}


def words_of_stores(protocols: Collection[Protocol]) -> dict[str, Words]:
    """Return the words of each store that the program uses, by its name. Without any, the store
    is unknown, and the most common words serve as an example."""
    if not protocols:
        return {"PostgreSQL or SQLite": _SQL}
    return {name.value: words for name, words in _WORDS_OF_STORES.items() if name in protocols}


def words_of(name: str, release: tuple[int, int] | None = None) -> Words:
    """Return the words of a library or framework. An unknown release counts as the newest."""
    words = WORDS[name]
    for (other, first_without), older in WORDS_BEFORE.items():
        if other == name and release is not None and release < first_without:
            words = words | older
    return words
