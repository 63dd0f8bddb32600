"""The settings of a producer."""

from __future__ import annotations

from dataclasses import dataclass

from kcluster.errors import InvalidInput
from kcluster.wire.records.compression import Compression


@dataclass(frozen=True, slots=True)
class ProducerSettings:
    """The settings of a producer. The names of Kafka's settings are in parentheses."""

    acks: int = -1
    """Which replicas must store a record before it is acknowledged: -1 all in sync, 1 only the
    leader, 0 none (`acks`)."""
    compression: Compression = Compression.NONE
    """The codec of record batches (`compression.type`)."""
    enable_idempotence: bool = True
    """Whether brokers drop repeated batches, so that a retry writes no record twice
    (`enable.idempotence`). Has an effect only with acks=-1."""
    linger_ms: int = 5
    """How long a batch waits for more records (`linger.ms`)."""
    batch_bytes: int = 65_536
    """A batch of this size is sent at once (`batch.size`)."""
    request_bytes: int = 1 << 20
    """Largest size of a request, unless a single batch is larger (`max.request.size`)."""
    buffer_bytes: int = 32 << 20
    """`send` waits while this number of bytes is not acknowledged (`buffer.memory`)."""
    delivery_timeout_ms: int = 60_000
    """A record that is not acknowledged after this time has failed (`delivery.timeout.ms`)."""
    request_ms: int = 10_000
    """How long the leader waits for the other replicas (`request.timeout.ms`)."""
    transactional_id: str | None = None
    """Makes all records part of transactions.

    A new producer with the same id ends the transaction of the previous producer, which can write
    no more (`transactional.id`)."""
    transaction_timeout_ms: int = 60_000
    """The transaction coordinator aborts a transaction that takes longer, and refuses its producer
    from then on (`transaction.timeout.ms`)."""
    min_isr_retries: int | None = None
    """How often a batch is sent again after NOT_ENOUGH_REPLICAS. With None, and after other
    retriable errors, only `delivery_timeout_ms` ends the attempts (`retries`)."""

    def __post_init__(self) -> None:
        if self.transactional_id == "":
            raise InvalidInput(
                "the transactional id is empty",
                "an id tells the producers of a cluster apart",
                "leave it out for a producer without transactions",
            )
        if self.transactional_id is not None and not (self.enable_idempotence and self.acks == -1):
            raise InvalidInput(
                "a producer with a transactional id needs acks='all' and enable_idempotence=True",
                "otherwise a record could be lost or written twice in a committed transaction",
                "leave out both arguments: these are their defaults",
            )
