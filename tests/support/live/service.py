"""A small service for `kcluster test-app`, which its arguments compose from parts.

    python -m tests.support.live.service COMMIT ERRORS SHAPE [HABIT...]

COMMIT is a key of `COMMITS`, ERRORS one of `ERRORS`, and SHAPE one of `service_shapes.py`. `HABITS`
explains the further words, of which one may also be a store of `stores.py`, and one a form of the
input of `service_inputs.py`.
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

from tests.support.live import service_old_requests, stores
from tests.support.live.service_inputs import FORMS, form_name
from tests.support.live.service_shapes import CHANGELOG, SHAPES, STORE, Write, database

HABITS = {
    "one-by-one": "It handles and commits one record at a time.",
    "latest": "Without a committed offset, it begins at the end of the log.",
    "uncommitted": "It reads with read_uncommitted.",
    "acks=1": "It writes with acks=1.",
    "lock-file": "It does not start while the file of an earlier start exists.",
    "fragile": "A malformed record makes it exit.",
    "gives-up": "A malformed record makes it exit with 0, as it does with Kafka Streams.",
    "sticks": "It never gets past a malformed record.",
    "unchecked": "It flushes after each write, looks at no delivery report, and catches no error.",
    "drops-batch": "A malformed record makes it drop all records that it has read with it.",
    "assigns": "It assigns its partitions itself, and joins no group.",
    "job": "It exits with 0 when it has read all input.",
    "lease": "The relay of its outbox sends a row again only 10 s after it has claimed it.",
    "no-tombstones": "A tombstone makes it exit.",
    "tombstone-drops-batch": "A tombstone makes it drop all records that it has read with it.",
    "one-connection": "It never opens a second connection to PostgreSQL.",
    "logs-errors": "It only logs the errors of its store.",
    "fixed-port": "The relay of its webhook has a fixed port.",
    "impatient": "It takes a request of HTTP for a success when it has had no response for 15 s.",
    "any-status": "It takes any response of HTTP for a success.",
    "schemas": "It asks the schema registry before its first write, which fails if that does.",
    "commits-at-sigterm": "At SIGTERM, it commits all that it has read, and exits.",
    "commits-at-revocation": "It commits all that it has read when its partitions are revoked.",
    "drains": "At SIGTERM, it waits for its worker, commits all that it has read, and exits.",
    "stops-at-outage": "It hangs when it has lost its connections to all brokers.",
    "stops-at-eviction": "It hangs when its group has removed it.",
    "idempotent": "Its producer is idempotent.",
    "no-retries": "Its producer sends one request at a time, and never sends one again.",
    "ignores-changelog": "It ignores failed writes to the topic service-changelog.",
    "commits-one-less": "It commits the offset of its last record, and not that of the next.",
    "commits-v1": "It commits with OffsetCommit v1, and ignores that it gets no response.",
    "lists-offsets-v0": "It begins to read when it has a response to ListOffsets v0.",
    "seeds-input": "It writes an order to its own input at each start.",
    "slow-restart": "Each start but the first takes 10 s.",
    "pauses": "After a restart, order 31 takes 20 s.",
    "waits-for-lock": "After a restart, its first records wait 45 s for the old lock.",
}

RETRIES = 10
PATIENCE_S = 20
LEASE_S = 10
RESEND_S = 5
SLOW_RESTART_S = 10
PAUSE_S, PAUSING_ORDER = 20, 31
LOCK_S = 45


class Service:
    def __init__(self, commit, errors, shape, *habits):
        store_names = habits - HABITS.keys() - FORMS.keys()
        [self.new_store] = [stores.STORES[name] for name in store_names] or [None]
        self.fetch_schemas = stores.fetch_schemas if "schemas" in habits else bool
        self.form = FORMS[form_name(habits)]
        self.of_thread = threading.local()
        self.queued, self.finished = queue.Queue(), queue.Queue()
        self.commit, self.errors, self.shape, self.habits = commit, errors, shape, habits
        self.brokers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
        self.totals, self.ends, self.committed = {}, {}, {}
        if "lock-file" in habits:
            Path("service.lock").touch(exist_ok=False)
        self.is_restarted = Path("started").exists()
        Path("started").touch()
        self.lacks_lock = self.is_restarted and "waits-for-lock" in habits
        if self.is_restarted and "slow-restart" in habits:
            time.sleep(SLOW_RESTART_S)
        self.database = database()
        if self.new_store:
            self.store_of_thread()  # It imports its driver, which takes a while.
        self.new_producer()

    # --- writing to Kafka -------------------------------------------------------------------

    def new_producer(self):
        """librdkafka remembers that a topic has refused it, so each retry needs a new producer."""
        from confluent_kafka import Producer

        settings = {"acks": 1} if "acks=1" in self.habits else {"acks": "all"}
        if "idempotent" in self.habits:
            settings = {"enable.idempotence": True}
        if "no-retries" in self.habits:
            settings = {"retries": 0, "max.in.flight": 1}
        if self.commit.startswith("transaction"):
            settings = {"transactional.id": f"service-{os.getpid()}"}
        self.producer = Producer(self.brokers | settings | {"linger.ms": 1})
        if self.commit.startswith("transaction"):
            self.producer.init_transactions()

    def try_writes(self, writes):
        """Send the writes, wait for them, and return those that have failed."""
        from confluent_kafka import KafkaException

        stored, is_store_failing = set(), False
        for index, write in enumerate(writes):
            with contextlib.suppress(KafkaException, OSError):
                if write.topic == STORE:
                    # No write may overtake one that has failed.
                    is_store_failing = is_store_failing or not self.put(*write.value)
                    if not is_store_failing or "logs-errors" in self.habits:
                        stored.add(index)
                    continue
                if write.topic != "dead":
                    self.fetch_schemas()
                self.producer.produce(
                    write.topic, write.value, write.key, headers=[*write.headers],
                    on_delivery=lambda error, _, index=index: error or stored.add(index),
                )  # fmt: skip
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
            ERRORS[self.errors](self, failed)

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
        orders = []
        for key, value in keys_and_values:
            try:
                orders.append(self.form.read(key, value))
            except (ValueError, TypeError):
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
        return [write._replace(source=order) for write in SHAPES[self.shape](self, order) or ()]

    def store(self, name, value, on_conflict="nothing"):
        statement = f"insert into results values (?, ?) on conflict do {on_conflict}"
        self.database.execute(statement, (name, value))

    def relay(self):
        """Send the rows of the outbox, and delete them."""
        rows_of, lease_s = database(), LEASE_S * ("lease" in self.habits)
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
        level = "read_uncommitted" if "uncommitted" in self.habits else "read_committed"
        self.consumer = Consumer(
            self.brokers
            | {"group.id": "service", "isolation.level": level, "fetch.wait.max.ms": 200}
            | {"auto.offset.reset": "latest" if "latest" in self.habits else "earliest"}
            | {"enable.auto.commit": self.commit == "auto", "auto.commit.interval.ms": 500}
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
        finished = set()
        while "job" not in self.habits or finished < self.input_partitions:
            self.commit_finished()
            events = self.consumer.consume(1 if "one-by-one" in self.habits else 500, 0.2)
            if records := [event for event in events if not event.error()]:
                COMMITS[self.commit](self, records)
            finished |= {
                event.partition() for event in events if event.error() == KafkaError._PARTITION_EOF
            }
        self.consumer.close()

    @functools.cached_property
    def input_partitions(self):
        return {*self.consumer.list_topics("in").topics["in"].partitions}

    def on_error(self, error):
        if error.name() == "_ALL_BROKERS_DOWN" and "stops-at-outage" in self.habits:
            threading.Event().wait()

    def on_revoke(self, *_):
        if "commits-at-revocation" in self.habits:
            self.commit_offsets()

    def on_lost(self, *_):
        if "stops-at-eviction" in self.habits:
            threading.Event().wait()

    def on_sigterm(self, *_):
        if "drains" in self.habits:
            self.queued.join()
        self.commit_offsets()
        os._exit(0)

    def hand_over(self, records):
        for batch in [records] if self.commit == "worker" else [[one] for one in records]:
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
                offsets = [TopicPartition("in", *each) for each in self.ends.items()]
                self.consumer.commit(offsets=offsets, asynchronous=False)
                self.committed = {**self.ends}

    def work(self, records):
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

    def next_offsets(self):
        """Return the next offset of each partition from which the service has read."""
        positions = self.consumer.position(self.consumer.assignment())
        return {each.partition: each.offset for each in positions if each.offset > 0}

    def save_offsets(self, records):
        offsets = [(record.partition(), record.offset() + 1) for record in records]
        self.database.executemany("insert or replace into offsets values (?, ?)", offsets)

    def in_transaction(self, records):
        member = self.consumer.consumer_group_metadata()
        positions = self.consumer.position(self.consumer.assignment())
        self.producer.begin_transaction()
        self.work(records)
        self.producer.send_offsets_to_transaction(positions, member)
        self.producer.commit_transaction()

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
        if self.shape == "outbox":
            threading.Thread(target=self.relay, daemon=True).start()
        for _ in range({"worker": 1, "workers": 3}.get(self.commit, 0)):
            threading.Thread(target=self.work_in_background, daemon=True).start()
        if {"commits-at-sigterm", "drains"} & {*self.habits}:
            signal.signal(signal.SIGTERM, self.on_sigterm)
        self.serve() if self.commit.startswith("fed-") else self.read()


COMMITS = {
    "before": lambda service, records: (service.commit_offsets(), service.work(records)),
    "auto": Service.work,
    "after": lambda service, records: (service.work(records), service.commit_offsets()),
    "worker": Service.hand_over,
    "workers": Service.hand_over,
    "transaction": Service.in_transaction,
    "transaction-then-commit": Service.commit_after_transaction,
    "saved-before": lambda service, records: (service.save_offsets(records), service.work(records)),
    "saved-after": lambda service, records: (service.work(records), service.save_offsets(records)),
    "never": Service.work,
    "fed-before": None,
    "fed-after": None,
}
"""When the service confirms its input. `saved-` keeps the offsets in its own database, and `fed-`
reads no topic. `worker` commits what a thread has finished. So does `workers` with three threads,
of which one may overtake another."""


def envelope(order):
    return json.dumps({"error": "refused", "record": order.value.decode()})


ERRORS = {
    "ignore": lambda service, failed: None,
    "skip": lambda service, failed: service.retry(failed, range(RETRIES), 0.05),
    "slow-skip": lambda service, failed: service.retry(failed, range(4), PATIENCE_S / 4),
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
