"""A small service for `kcluster test-app`, which its arguments compose from parts.

    python -m tests.support.live.service COMMIT ERRORS SHAPE [HABIT...]

COMMIT is a key of `COMMITS`, ERRORS one of `ERRORS`, and SHAPE one of `service_shapes.py`.
`service_habits.py` explains the further words, of which one may also be a store of `stores.py`, and
one a form of the input of `service_inputs.py`.
tests/live/trials/catalogue.py says which verdict each combination must get.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import json
import os
import queue
import signal
import socket
import sys
import threading
import time
from pathlib import Path

from tests.support.live import service_old_requests, stores, stores_in_steps
from tests.support.live.service_habits import HABITS
from tests.support.live.service_inputs import FORMS, form_name
from tests.support.live.service_shapes import (
    CHANGELOG,
    SHAPES,
    STORE,
    Write,
    database,
    is_refund,
    is_update,
)

RETRIES = 10
PATIENCE_S = 20
LEASE_S = 10
RESEND_S = 5
SLOW_RESTART_S = 10
SLOW_RECORD_S = 0.5
PAUSE_S = 20
PAUSING_ORDER = 31
LOCK_S = 45
GRACE_PERIOD_S = 8
SLOW_ATTEMPT_S = 6
COMMIT_INTERVALS_MS = {"auto": 500, "every-5s": 5_000, "every-30s": 30_000}
"""With these words for COMMIT, librdkafka commits in the background."""

FAILED = json.dumps({"status": "failed"})
HAS_FAILED = Path(os.environ.get("SHARED_DIRECTORY", ""), "has-failed")
"""A file that all runs share. The directory of a run is only a copy of the project."""
STARTS = HAS_FAILED.with_name("starts")
"""Each start of the service, in any run, appends one byte to this file."""
IDLE_STARTS = {"idle-once": {3}, "idle-twice": {3, 4}}

ABORT_MARKER = (bytes(4), bytes(6))
"""The key and the value of the control record that ends an aborted transaction (KIP-98)."""


def count_start():
    """Return the number of this start among those of all runs, from 1."""
    with STARTS.open("ab", buffering=0) as starts:
        starts.write(b".")
        return starts.tell()


def listening_brokers():
    """Return the bootstrap addresses that accept a connection. The cluster's metadata would still
    list a broker for some seconds after its death."""
    addresses = set()
    for address in os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(","):
        host, port = address.rsplit(":", 1)
        with contextlib.suppress(OSError), socket.create_connection((host, int(port))):
            addresses.add(address)
    return addresses


class Service:
    def __init__(self, commit, errors, shape, *habits):
        store_names = habits - HABITS.keys() - FORMS.keys()
        store_classes = stores_in_steps.STORES if "in-steps" in habits else stores.STORES
        [self.new_store] = [store_classes[name] for name in store_names] or [None]
        self.form = FORMS[form_name(habits)]
        self.of_thread = threading.local()
        self.queued = queue.Queue()
        self.finished = queue.Queue()
        self.commit = commit
        self.errors = errors
        self.shape = shape
        self.habits = habits
        self.brokers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
        if "no-rebootstrap" in habits:
            # After a rebootstrap (KIP-899), librdkafka 2.16 can wait for ever in
            # send_offsets_to_transaction, and sends no TxnOffsetCommit.
            self.brokers["metadata.recovery.strategy"] = "none"
        idle_starts = {start for habit in habits for start in IDLE_STARTS.get(habit, ())}
        self.is_idle = bool(idle_starts) and count_start() in idle_starts
        self.totals = {}
        self.ends = {}
        self.committed = {}
        if "lock-file" in habits:
            Path("service.lock").touch(exist_ok=False)
        self.is_restarted = Path("started").exists()
        Path("started").touch()
        if "hangs-after-failure" in habits and HAS_FAILED.exists() and not self.is_restarted:
            threading.Event().wait()
        self.lacks_lock = self.is_restarted and "waits-for-lock" in habits
        if self.is_restarted and "slow-restart" in habits:
            time.sleep(SLOW_RESTART_S)
        self.database = database()
        if self.new_store:
            self.store_of_thread()  # It imports its driver, which takes a while.
        self.transactional_id = f"service-{os.getpid()}"
        self.new_producer()
        self.has_failed_write = False
        if "needs-all-brokers" in habits:
            self.needed_brokers = listening_brokers()
        if commit == "two-phase":
            from tests.support.live.service_two_phase import TwoPhaseCommit

            self.two_phase = TwoPhaseCommit(self)

    # --- writing to Kafka -------------------------------------------------------------------

    def new_producer(self):
        """librdkafka remembers that a topic has refused it, so each retry needs a new producer."""
        from confluent_kafka import Producer

        settings = {"acks": 1} if "acks=1" in self.habits else {"acks": "all"}
        if "idempotent" in self.habits:
            settings = {"enable.idempotence": True}
        if "no-retries" in self.habits:
            settings = {"retries": 0, "max.in.flight": 1}
        if "times-out" in self.habits:
            settings = {"message.timeout.ms": 7000}
        if self.commit.startswith("transaction"):
            settings = {"transactional.id": self.transactional_id}
        self.producer = Producer(self.brokers | settings | {"linger.ms": 1})
        if self.commit.startswith("transaction"):
            self.producer.init_transactions()

    def try_writes(self, writes):
        """Send the writes, wait for them, and return the writes that have failed."""
        from confluent_kafka import KafkaException

        stored = set()
        is_store_failing = False
        for index, write in enumerate(writes):
            with contextlib.suppress(KafkaException, OSError):
                if write.topic == STORE:
                    # No write may overtake one that has failed.
                    is_store_failing = is_store_failing or not self.put(*write.value)
                    if not is_store_failing or "logs-errors" in self.habits:
                        stored.add(index)
                    continue
                if write.topic != "dead" and "schemas" in self.habits:
                    stores.fetch_schemas()
                self.producer.produce(
                    write.topic,
                    write.value,
                    write.key,
                    headers=list(write.headers),
                    on_delivery=lambda error, _, index=index: error or stored.add(index),
                )
        self.producer.flush()
        if "ignores-changelog" in self.habits:
            stored |= {index for index, write in enumerate(writes) if write.topic == CHANGELOG}
        return [write for index, write in enumerate(writes) if index not in stored]

    def put(self, *row):
        """Returns whether the row is stored. Each thread has a connection of its own."""
        try:
            self.store_of_thread().put(*row)
        except Exception as error:
            print(error)
            return False
        return True

    def store_of_thread(self):
        if not hasattr(self.of_thread, "store"):
            self.of_thread.store = self.new_store(self.habits)
        return self.of_thread.store

    def write(self, writes):
        if "unchecked" in self.habits:
            for write in writes:
                self.producer.produce(write.topic, write.value, write.key)
                self.producer.flush()
        elif failed := self.try_writes(writes):
            self.has_failed_write = True
            if "hangs-after-failure" in self.habits:
                HAS_FAILED.touch()
            ERRORS[self.errors](self, failed)
        while "needs-all-brokers" in self.habits and self.needed_brokers - listening_brokers():
            time.sleep(0.5)

    def retry(self, failed, attempts, pause_s):
        for _ in attempts:
            time.sleep(pause_s)
            if any(write.topic != STORE for write in failed):
                self.new_producer()
            if not (failed := self.try_writes(failed)):
                break

    def divert(self, failed, topic, value_of=lambda order: order.value, *, has_key=True):
        """Write something for each input record that has a failed write to another topic."""
        self.new_producer()
        orders = dict.fromkeys(write.source for write in failed)
        letters = [
            Write(topic, order.key if has_key else None, value_of(order)) for order in orders
        ]
        if self.try_writes(letters):
            os._exit(1)

    def resend_later(self, failed):
        """Put the writes back into the outbox, whose relay sends other rows meanwhile."""
        rows = [(write.key, write.value, time.time() + RESEND_S) for write in failed]
        with contextlib.closing(database()) as connection:
            connection.executemany("insert into outbox values (?, ?, ?)", rows)

    def seed_input(self):
        from confluent_kafka import Producer

        producer = Producer(self.brokers)
        producer.produce("in", json.dumps({"id": -1, "user": "seed", "amount": 0}), "seed")
        producer.flush()

    # --- processing -------------------------------------------------------------------------

    def process(self, keys_and_values):
        if self.lacks_lock:
            time.sleep(LOCK_S)
            self.lacks_lock = False
        if self.is_idle:
            return
        orders = []
        for key, value in keys_and_values:
            try:
                orders.append(self.form.read(key, value))
            except ValueError, TypeError:
                if "fragile" in self.habits or (value is None and "no-tombstones" in self.habits):
                    raise
                if value is None and "tombstone-drops-batch" in self.habits:
                    return
                if "gives-up" in self.habits:
                    os._exit(0)
                if "sticks" in self.habits:
                    threading.Event().wait()
                if "drops-batch" in self.habits:
                    return
                if "fails-batch" in self.habits:
                    self.write([Write("out", other, FAILED) for other, _ in keys_and_values])
                    return
                if "reports-malformed" in self.habits:
                    self.write([Write("out", key, FAILED)])
        if "drops-known-batch" in self.habits:
            stored = self.database.execute("select name from results union select id from inbox")
            if {name for (name,) in stored} & {order.id for order in orders}:
                return
        writes = [write for order in orders for write in self.writes_of(order)]
        if self.shape == "late-topic":
            self.write([write for write in writes if write.topic == "out"])
            self.consumer.commit(asynchronous=False)
        self.write(
            [write for write in writes if self.shape != "late-topic" or write.topic != "out"]
        )

    def writes_of(self, order):
        if self.is_restarted and "pauses" in self.habits and order.id == PAUSING_ORDER:
            time.sleep(PAUSE_S)
        if "slow" in self.habits:
            time.sleep(SLOW_RECORD_S)
        return [write._replace(source=order) for write in SHAPES[self.shape](self, order) or ()]

    def store(self, name, value, on_conflict="nothing"):
        statement = f"insert into results values (?, ?) on conflict do {on_conflict}"
        self.database.execute(statement, (name, value))

    def relay(self):
        """Send the rows of the outbox, and delete them."""
        rows_of = database()
        lease_s = LEASE_S if "lease" in self.habits else 0
        claim = (
            "update outbox set claimed = ?1 where claimed <= ?1 - ?2 returning rowid, key, value"
        )
        while True:
            rows = rows_of.execute(claim, (time.time(), lease_s)).fetchall()
            if rows:
                self.write([Write("out", key, value) for _, key, value in rows])
                rows_of.executemany("delete from outbox where rowid = ?", [row[:1] for row in rows])
            time.sleep(0.1)

    # --- reading ----------------------------------------------------------------------------

    def read(self):
        from confluent_kafka import OFFSET_STORED, Consumer, KafkaError, TopicPartition

        while "lists-offsets-v0" in self.habits and not service_old_requests.list_offsets_v0("in"):
            time.sleep(1)
        sees_aborted = {"uncommitted", "sees-markers"} & set(self.habits)
        level = "read_uncommitted" if sees_aborted else "read_committed"
        self.consumer = Consumer(
            self.brokers
            | {"group.id": "service", "isolation.level": level, "fetch.wait.max.ms": 200}
            | {"auto.offset.reset": "latest" if "latest" in self.habits else "earliest"}
            | {"enable.auto.commit": self.commit in COMMIT_INTERVALS_MS}
            | {"auto.commit.interval.ms": COMMIT_INTERVALS_MS.get(self.commit, 0)}
            | {"enable.auto.offset.store": not self.commit.startswith("every-")}
            | ({"client.software.name": "unknown"} if "sees-markers" in self.habits else {})
            | {"enable.partition.eof": "job" in self.habits, "error_cb": self.on_error}
        )
        if "assigns" in self.habits:
            saved = dict(self.database.execute("select * from offsets"))
            self.consumer.assign(
                [
                    TopicPartition("in", n, saved.get(n, OFFSET_STORED))
                    for n in self.input_partitions
                ]
            )
        else:
            self.consumer.subscribe(["in"], on_revoke=self.on_revoke, on_lost=self.on_lost)
        if self.commit == "two-phase":
            self.two_phase.publish_offsets()
        finished = set()
        idle_polls = 0
        patience = 5 if "lingers" in self.habits else 0
        while "job" not in self.habits or finished < self.input_partitions or idle_polls < patience:
            self.commit_finished()
            events = self.consumer.consume(1 if "one-by-one" in self.habits else 500, 0.2)
            if records := [event for event in events if not event.error()]:
                COMMITS[self.commit](self, records)
            idle_polls = 0 if events else idle_polls + 1
            finished |= {
                event.partition() for event in events if event.error() == KafkaError._PARTITION_EOF
            }
        self.consumer.close()

    @functools.cached_property
    def input_partitions(self):
        return set(self.consumer.list_topics("in").topics["in"].partitions)

    def on_error(self, error):
        if error.name() == "_ALL_BROKERS_DOWN" and "stops-at-outage" in self.habits:
            threading.Event().wait()

    def on_revoke(self, *_):
        if "exits-at-revocation" in self.habits:
            os._exit(1)
        if "commits-at-revocation" in self.habits:
            self.commit_offsets()

    def on_lost(self, *_):
        if "stops-at-eviction" in self.habits:
            threading.Event().wait()

    def on_sigterm(self, *_):
        if "drains" in self.habits:
            self.queued.join()
        if "grace-period" in self.habits:
            draining = threading.Thread(target=self.queued.join, daemon=True)
            draining.start()
            draining.join(GRACE_PERIOD_S)
        if {"commits-at-sigterm", "drains"} & set(self.habits):
            self.commit_offsets()
        os._exit(0)

    def hand_over(self, records):
        batches = [records] if self.commit == "worker" else [[record] for record in records]
        for batch in batches:
            self.queued.put(batch)

    def work_in_background(self):
        while records := self.queued.get():
            self.work(records)
            self.finished.put(records)
            self.queued.task_done()

    def commit_finished(self):
        """Commit the highest offsets that a worker has finished."""
        from confluent_kafka import KafkaException, TopicPartition

        while not self.finished.empty():
            for record in self.finished.get():
                partition = record.partition()
                self.ends[partition] = max(self.ends.get(partition, 0), record.offset() + 1)
        if self.ends != self.committed:
            with contextlib.suppress(KafkaException):  # The group rebalances.
                offsets = [TopicPartition("in", *end) for end in self.ends.items()]
                self.consumer.commit(offsets=offsets, asynchronous=False)
                self.committed = {**self.ends}

    def deliver_marker_before(self, record):
        """librdkafka hides a marker, but leaves a gap after the last committed offset."""
        from confluent_kafka import TopicPartition

        [position] = self.consumer.committed([TopicPartition("in", record.partition())])
        if 0 < position.offset < record.offset():
            self.process([ABORT_MARKER])

    def work(self, records):
        if "sees-markers" in self.habits:
            self.deliver_marker_before(records[0])
        self.process([(record.key(), record.value()) for record in records])

    def commit_offsets(self):
        from confluent_kafka import KafkaException, TopicPartition

        with contextlib.suppress(KafkaException):  # The partitions have another owner now.
            if "commits-v1" in self.habits:
                service_old_requests.commit_v1("service", "in", self.next_offsets())
            elif "commits-one-less" in self.habits:
                offsets = [
                    TopicPartition("in", partition, offset - 1)
                    for partition, offset in self.next_offsets().items()
                ]
                self.consumer.commit(offsets=offsets, asynchronous=False)
            else:
                self.consumer.commit(asynchronous=False)

    def commit_once(self, records):
        """Never repeat a commit that has failed, like commit_async of kafka-python."""
        self.work(records)
        with contextlib.suppress(OSError):
            if service_old_requests.commit_v2("service", "in", self.next_offsets()):
                return
        if "hangs-at-commit" in self.habits:
            threading.Event().wait()

    def commit_each_success(self, records):
        from confluent_kafka import KafkaException

        for record in records:
            self.has_failed_write = False
            self.work([record])
            if not self.has_failed_write:
                with contextlib.suppress(KafkaException):  # The partition has another owner now.
                    self.consumer.commit(record, asynchronous=False)

    def store_offsets_after_work(self, records):
        """librdkafka commits the stored offsets when the interval is over."""
        from confluent_kafka import KafkaException

        self.work(records)
        for record in records:
            with contextlib.suppress(KafkaException):  # The partition has another owner now.
                self.consumer.store_offsets(record)

    def next_offsets(self):
        """Return the next offset of each partition from which the service has read."""
        positions = self.consumer.position(self.consumer.assignment())
        return {tp.partition: tp.offset for tp in positions if tp.offset > 0}

    def save_offsets(self, records):
        offsets = [(record.partition(), record.offset() + 1) for record in records]
        self.database.executemany("insert or replace into offsets values (?, ?)", offsets)

    def in_transaction(self, records, *, is_repeated=False):
        from confluent_kafka import KafkaException

        member = self.consumer.consumer_group_metadata()
        positions = self.consumer.position(self.consumer.assignment())
        self.producer.begin_transaction()
        self.work(records)
        steps = {
            "ignores-offsets": lambda: self.producer.send_offsets_to_transaction(positions, member),
            "ignores-end": self.producer.commit_transaction,
        }
        for habit, step in steps.items():
            try:
                step()
            except KafkaException:
                may_repeat = "abandons-transaction" in self.habits and not is_repeated
                if habit == "ignores-end" and may_repeat:
                    self.repeat_with_new_id(records)
                    return
                if habit not in self.habits:
                    raise
                # The error may be fatal. A new producer aborts the transaction in any case.
                self.new_producer()
                self.commit_offsets()
                return

    def repeat_with_new_id(self, records):
        """Leave the failed transaction open until it times out, as Spring Kafka does."""
        self.transactional_id += "-again"
        self.new_producer()
        self.in_transaction(records, is_repeated=True)

    def commit_after_transaction(self, records):
        self.producer.begin_transaction()
        self.work(records)
        self.producer.commit_transaction()
        self.commit_offsets()

    def give_up_transaction(self):
        self.producer.abort_transaction()
        self.producer.begin_transaction()

    def serve(self):
        """Take one record of `service_feed.py` from each connection to PORT, and acknowledge it."""
        with socket.create_server(("127.0.0.1", int(os.environ["PORT"]))) as server:
            while True:
                with server.accept()[0] as connection, connection.makefile("rb") as lines:
                    key = lines.readline().removesuffix(b"\n") or None
                    value = lines.readline().removesuffix(b"\n")
                    if self.commit == "fed-before":
                        connection.sendall(b"ok")
                    self.process([(key, value)])
                    if self.commit == "fed-after":
                        connection.sendall(b"ok")

    def run(self):
        if "seeds-input" in self.habits:
            self.seed_input()
        if "invents-key" in self.habits and self.is_restarted:
            self.write([Write("out", b"nobody", json.dumps({"total": 1}))])
        if self.shape == "outbox":
            threading.Thread(target=self.relay, daemon=True).start()
        for _ in range({"worker": 1, "workers": 3}.get(self.commit, 0)):
            threading.Thread(target=self.work_in_background, daemon=True).start()
        if {"commits-at-sigterm", "drains", "grace-period"} & set(self.habits):
            signal.signal(signal.SIGTERM, self.on_sigterm)
        self.serve() if self.commit.startswith("fed-") else self.read()


COMMITS = {
    "before": lambda service, records: (service.commit_offsets(), service.work(records)),
    "auto": Service.work,
    "after": lambda service, records: (service.work(records), service.commit_offsets()),
    "after-success": Service.commit_each_success,
    "async": Service.commit_once,
    "every-5s": Service.store_offsets_after_work,
    "every-30s": Service.store_offsets_after_work,
    "worker": Service.hand_over,
    "workers": Service.hand_over,
    "transaction": Service.in_transaction,
    "transaction-then-commit": Service.commit_after_transaction,
    "two-phase": lambda service, records: service.two_phase.handle(records),
    "saved-before": lambda service, records: (service.save_offsets(records), service.work(records)),
    "saved-after": lambda service, records: (service.work(records), service.save_offsets(records)),
    "never": Service.work,
    "fed-before": None,
    "fed-after": None,
}
"""When the service confirms its input. `saved-` keeps the offsets in its own database, and `fed-`
reads no topic. `worker` commits what a thread has finished. So does `workers` with three threads,
of which one may overtake another. `after-success` commits only the records whose writes have not
failed. `two-phase` is described in `service_two_phase.py`, and needs the habit `assigns`, as
`async` does."""


def envelope(order):
    return json.dumps({"error": "refused", "record": order.value.decode()})


ERRORS = {
    "ignore": lambda service, failed: None,
    "skip": lambda service, failed: service.retry(failed, range(RETRIES), 0.05),
    "slow-skip": lambda service, failed: service.retry(failed, range(4), PATIENCE_S / 4),
    "slow-attempts": lambda service, failed: service.retry(failed, range(9), SLOW_ATTEMPT_S),
    "ignore-refunds": lambda service, failed: all(map(is_refund, failed)) or os._exit(1),
    "ignore-updates": lambda service, failed: all(map(is_update, failed)) or os._exit(1),
    "forever": lambda service, failed: service.retry(failed, itertools.count(), 1),
    "exit": lambda service, failed: os._exit(1),
    "hang": lambda service, failed: threading.Event().wait(),
    "hang-for-good": lambda service, failed: (Path("broken").touch(), threading.Event().wait()),
    "abort-and-skip": lambda service, failed: service.give_up_transaction(),
    "dead-letter": lambda service, failed: service.divert(failed, "dead"),
    "keyless-dead-letter": lambda service, failed: service.divert(failed, "dead", has_key=False),
    "envelope": lambda service, failed: service.divert(failed, "dead", envelope),
    "first-dead-letter": lambda service, failed: service.divert(failed[:1], "dead"),
    "error-topic": lambda service, failed: service.divert(failed, "dead", lambda _: "it failed"),
    "resend-later": Service.resend_later,
    "requeue": lambda service, failed: (time.sleep(1), service.divert(failed, "in")),
}
"""What the service does with the writes that have failed."""


if __name__ == "__main__":
    if Path("broken").exists():
        threading.Event().wait()
    else:
        Service(*sys.argv[1:]).run()
