"""The two-phase commit of the service of `service.py`, in the order of Flink's EXACTLY_ONCE sink.

The service flushes a transaction, saves its offsets and the transaction's identity in a checkpoint,
and only then commits. A restart continues behind the checkpoint, so the results are lost unless the
service finishes that commit.
"""

from __future__ import annotations

import itertools
import os
import struct
import time

from confluent_kafka import Producer, TopicPartition

from kcluster.client import Admin
from tests.support.live.service_old_requests import response_to, string

END_TXN = 26
RETRIABLE_ERRORS = (14, 15, 16, 51)
"""COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR and
CONCURRENT_TRANSACTIONS."""

TRANSACTIONAL_IDS = ("sink-0", "sink-1")
"""The ids take turns, because all transactions of a producer have the same epoch. With one id, a
restart could commit a transaction that had begun after the checkpoint."""

TRANSACTION_TIMEOUT_MS = 600_000


class TwoPhaseCommit:
    def __init__(self, service):
        self.service = service
        self.database = service.database
        self.finishes_transaction = "finishes-transaction" in service.habits
        self.admin = Admin(os.environ["KAFKA_BOOTSTRAP_SERVERS"])
        self.database.execute("create table if not exists prepared(id, producer_id, epoch)")
        if self.finishes_transaction:
            for identity in self.database.execute("select * from prepared").fetchall():
                commit_prepared(*identity)
        # A new producer aborts the open transaction of its id, so it has to come second.
        producers = {name: self.new_producer(name) for name in TRANSACTIONAL_IDS}
        self.turns = itertools.cycle(producers.items())

    def new_producer(self, transactional_id):
        settings = {
            "transactional.id": transactional_id,
            "transaction.timeout.ms": TRANSACTION_TIMEOUT_MS,
        }
        producer = Producer(self.service.brokers | settings)
        producer.init_transactions()
        return producer

    def handle(self, records):
        transactional_id, producer = next(self.turns)
        self.service.producer = producer
        producer.begin_transaction()
        self.service.work(records)
        self.save_checkpoint(transactional_id, records)
        # Flink's source and sink commit independently, so the offsets may come first or last.
        if self.finishes_transaction:
            self.publish_offsets()
            producer.commit_transaction()
        else:
            producer.commit_transaction()
            self.publish_offsets()

    def save_checkpoint(self, transactional_id, records):
        [transaction] = self.admin.describe_transactions([transactional_id])
        identity = (transactional_id, transaction.producer_id, transaction.producer_epoch)
        self.database.execute("begin immediate")
        self.service.save_offsets(records)
        self.database.execute("delete from prepared")
        self.database.execute("insert into prepared values (?, ?, ?)", identity)
        self.database.execute("commit")

    def publish_offsets(self):
        """Commit the offsets of the checkpoint to the group, which only serves to show the lag."""
        saved = self.database.execute("select * from offsets")
        if offsets := [TopicPartition("in", partition, offset) for partition, offset in saved]:
            self.service.consumer.commit(offsets=offsets, asynchronous=False)


def commit_prepared(transactional_id, producer_id, producer_epoch):
    """Send EndTxn v1 for the transaction of an earlier process, which librdkafka cannot do.

    Like Flink, the service only logs that the transaction is fenced or aborted.
    """
    is_commit = True
    body = string(transactional_id) + struct.pack(">qh?", producer_id, producer_epoch, is_commit)
    for address in itertools.cycle(os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")):
        _throttle_time_ms, error = struct.unpack(">ih", response_to(address, END_TXN, 1, body))
        if error not in RETRIABLE_ERRORS:
            print(f"EndTxn of {transactional_id} has the error code {error}")
            return
        time.sleep(0.1)
