"""A small service for `kcluster test-app`, which its arguments compose from parts.

    python service.py COMMIT ERRORS SHAPE [HABIT...]    runs the service
    python service.py feed                              sends it standard input, for --feed

COMMIT is a key of `COMMITS`, ERRORS one of `ERRORS`, and SHAPE one of `SHAPES`. `HABITS` explains
the further words, of which one may also be a store of `stores.py`.
tests/live/trials/catalogue.py says which verdict each combination must get.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import queue
import runpy
import signal
import socket
import sqlite3
import sys
import threading
import time
import types
from pathlib import Path
from typing import NamedTuple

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
}

RETRIES = 10
PATIENCE_S = 20
LEASE_S = 10
CREATE_RESULTS = "create table if not exists results(name unique, value)"
STORE = "the store"
"""Takes the place of the topic in a write to a store."""


class Write(NamedTuple):
    topic: str
    key: bytes | None
    value: str | bytes
    source: bytes = b""
    """The input record of which this is a result."""
    headers: tuple = ()


def database():
    connection = sqlite3.connect("app.db", isolation_level=None, timeout=30)
    connection.execute("pragma synchronous=off")
    connection.execute(CREATE_RESULTS)
    connection.execute("create table if not exists outbox(key, value, claimed default 0)")
    connection.execute("create table if not exists offsets(part primary key, next)")
    return connection


PRINT_STATE = (
    "import _sqlite3; database = _sqlite3.connect('app.db', isolation_level=None, timeout=30);"
    f" database.execute('pragma synchronous=off'); database.execute({CREATE_RESULTS!r});"
    " [print(*row, sep='|') for row in database.execute('select * from results')]"
)
"""A program for --state. It runs often, and starts much faster than this file."""


def import_stores():
    """The service runs with -P, so that no module beside it hides one of a library."""
    return types.SimpleNamespace(**runpy.run_path(str(Path(__file__).with_name("stores.py"))))


class Service:
    def __init__(self, commit, errors, shape, *habits):
        [self.new_store] = [import_stores().STORES[one] for one in habits - HABITS.keys()] or [None]
        self.fetch_schemas = import_stores().fetch_schemas if "schemas" in habits else bool
        self.of_thread = threading.local()
        self.queued, self.finished = queue.Queue(), queue.Queue()
        self.commit, self.errors, self.shape, self.habits = commit, errors, shape, habits
        self.brokers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
        self.totals, self.ends, self.committed = {}, {}, {}
        if "lock-file" in habits:
            Path("service.lock").touch(exist_ok=False)
        self.database = database()
        if self.new_store:
            self.store_of_thread()  # It imports its driver, which takes a while.
        self.new_producer()

    # --- writing to Kafka -------------------------------------------------------------------

    def new_producer(self):
        """librdkafka remembers that a topic has refused it, so each retry needs a new producer."""
        from confluent_kafka import Producer

        settings = {"acks": 1} if "acks=1" in self.habits else {"acks": "all"}
        if self.commit == "transaction":
            settings = {"transactional.id": f"service-{os.getpid()}"}
        self.producer = Producer(self.brokers | settings | {"linger.ms": 1})
        if self.commit == "transaction":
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

    def divert(self, failed, topic, text=lambda source: source):
        """Write something for each input record that has a failed write to another topic."""
        self.new_producer()
        sources = {write.source: write.key for write in failed}
        if self.try_writes([Write(topic, key, text(source)) for source, key in sources.items()]):
            os._exit(1)

    # --- processing -------------------------------------------------------------------------

    def process(self, values):
        orders = []
        for value in values:
            try:
                orders.append((json.loads(value), value))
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
        writes = [
            write._replace(source=value)
            for order, value in orders
            for write in SHAPES[self.shape](self, order) or ()
        ]
        if self.shape == "late-topic":
            self.write([write for write in writes if write.topic == "out"])
            self.consumer.commit(asynchronous=False)
        self.write(
            [write for write in writes if self.shape != "late-topic" or write.topic != "out"]
        )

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
                [TopicPartition("in", n, saved.get(n, OFFSET_STORED)) for n in (0, 1)]
            )
        else:
            self.consumer.subscribe(["in"], on_revoke=self.on_revoke, on_lost=self.on_lost)
        finished = set()
        while len(finished) < 2:
            self.commit_finished()
            events = self.consumer.consume(1 if "one-by-one" in self.habits else 500, 0.2)
            if records := [event for event in events if not event.error()]:
                COMMITS[self.commit](self, records)
            finished |= {
                event.partition() for event in events if event.error() == KafkaError._PARTITION_EOF
            }
        self.consumer.close()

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
        self.process([record.value() for record in records])

    def commit_offsets(self):
        from confluent_kafka import KafkaException

        with contextlib.suppress(KafkaException):  # The partitions have another owner now.
            self.consumer.commit(asynchronous=False)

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

    def give_up_transaction(self):
        self.producer.abort_transaction()
        self.producer.begin_transaction()

    def serve(self):
        """Take one order from each connection to PORT, and acknowledge it."""
        with socket.create_server(("127.0.0.1", int(os.environ["PORT"]))) as server:
            while True:
                with server.accept()[0] as connection, connection.makefile("rb") as lines:
                    order = lines.readline()
                    if self.commit == "fed-before":
                        connection.sendall(b"ok")
                    self.process([order])
                    if self.commit == "fed-after":
                        connection.sendall(b"ok")

    def run(self):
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
    "saved-before": lambda service, records: (service.save_offsets(records), service.work(records)),
    "saved-after": lambda service, records: (service.work(records), service.save_offsets(records)),
    "never": Service.work,
    "fed-before": None,
    "fed-after": None,
}
"""When the service confirms its input. `saved-` keeps the offsets in its own database, and `fed-`
reads no topic. `worker` commits what a thread has finished. So does `workers` with three threads,
of which one may overtake another."""


def envelope(source):
    return json.dumps({"error": "refused", "record": source.decode()})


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
    "envelope": lambda service, failed: service.divert(failed, "dead", envelope),
    "first-dead-letter": lambda service, failed: service.divert(failed[:1], "dead"),
    "error-topic": lambda service, failed: service.divert(failed, "dead", lambda _: "it failed"),
    "requeue": lambda service, failed: (time.sleep(1), service.divert(failed, "in")),
}
"""What the service does with the writes that have failed."""


def record(order, topic="out", **more):
    value = json.dumps({"id": order["id"], "at": time.time(), **more})
    return Write(topic, order["user"].encode(), value)


def with_json_header(order):
    """The keys of the header have another order when the order is processed a second time."""
    fields = [("id", order["id"]), ("user", order["user"])]
    restarted = Path(f"seen-{order['id']}")
    header = json.dumps(dict(fields[::-1] if restarted.exists() else fields))
    restarted.touch()
    return [record(order)._replace(headers=(("trace", header),))]


def in_two_steps(order):
    """The service writes each order to its own input again, and its result after that."""
    if "is_checked" in order:
        return [record(order)]
    return [Write("in", order["user"].encode(), json.dumps(order | {"is_checked": True}))]


def running_total(service, order, *, is_kept, amount=1):
    user = order["user"]
    if is_kept:
        service.store(user, amount, ADD)
        query = service.database.execute("select value from results where name = ?", (user,))
        [(total,)] = query
    else:
        total = service.totals[user] = service.totals.get(user, 0) + amount
    return [Write("out", user.encode(), json.dumps({"total": total}))]


def to_outbox(service, order):
    write = record(order)
    service.database.execute("insert into outbox(key, value) values (?, ?)", write[1:3])


def to_store(mode, name, value):
    return [Write(STORE, None, (str(name), value, mode))]


REPLACE, ADD = "update set value = excluded.value", "update set value = value + excluded.value"

SHAPES = {
    "records": lambda service, order: [record(order)],
    "pairs": lambda service, order: [record(order, step=step) for step in ("begun", "done")],
    "equal-records": lambda service, order: [Write("out", order["user"].encode(), "paid")],
    "json-header": lambda service, order: with_json_header(order),
    "topics": lambda service, order: [record(order), record(order, "audit")],
    "late-topic": lambda service, order: [record(order), record(order, "audit")],
    "own-input": lambda service, order: in_two_steps(order),
    "totals": lambda service, order: running_total(service, order, is_kept=True),
    "memory-totals": lambda service, order: running_total(service, order, is_kept=False),
    "memory-balances": lambda service, order: running_total(
        service, order, is_kept=False, amount=order["amount"]
    ),
    "rows": lambda service, order: service.store(None, order["id"]),
    "unique-rows": lambda service, order: service.store(order["id"], order["user"]),
    "upserts": lambda service, order: service.store(order["user"], f"order {order['id']}", REPLACE),
    "rare-upserts": lambda service, order: (
        service.store(order["user"], order["id"], REPLACE) if order["id"] % 8 == 2 else None
    ),
    "first-seen": lambda service, order: service.store(order["user"], "seen"),
    "counters": lambda service, order: service.store(order["user"], 1, ADD),
    "balances": lambda service, order: service.store(order["user"], order["amount"], ADD),
    "outbox": to_outbox,
    "stored-rows": lambda service, order: to_store("append", order["id"], order["id"]),
    "stored-once": lambda service, order: to_store("once", order["id"], order["id"]),
    "stored-upserts": lambda service, order: to_store("replace", order["user"], order["id"]),
    "stored-counters": lambda service, order: to_store("add", order["user"], 1),
    "stored-and-written": lambda service, order: [
        *to_store("once", order["id"], order["id"]),
        record(order),
    ],
}
"""What the service makes of an order: writes to Kafka or to a store, or a change of its database in
SQLite. `late-topic` commits before it writes to `audit`."""


def feed():
    with socket.create_connection(("127.0.0.1", int(os.environ["PORT"]))) as connection:
        connection.sendall(sys.stdin.buffer.read() + b"\n")
        sys.exit(connection.recv(2) != b"ok")


if __name__ == "__main__":
    if sys.argv[1] == "feed":
        feed()
    elif Path("broken").exists():
        threading.Event().wait()
    else:
        Service(*sys.argv[1:]).run()
