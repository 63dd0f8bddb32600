"""What the service of `service.py` makes of an order: writes, or a change of its own database."""

from __future__ import annotations

import json
import sqlite3
import time
from pathlib import Path
from typing import NamedTuple

from tests.support.live.service_inputs import Order

STORE = "the store"
"""Takes the place of the topic in a write to a store."""

CHANGELOG = "service-changelog"
"""An ordinary output, whose name looks like that of an internal topic of Kafka Streams."""

CREATE_RESULTS = "create table if not exists results(name unique, value)"
REPLACE = "update set value = excluded.value"
ADD = "update set value = value + excluded.value"

PRINT_STATE = (
    "import _sqlite3; database = _sqlite3.connect('app.db', isolation_level=None, timeout=30);"
    f" database.execute('pragma synchronous=off'); database.execute({CREATE_RESULTS!r});"
    " [print(*row, sep='|') for row in database.execute('select * from results')]"
)
"""A program for --state. It runs often, and starts much faster than the service."""


class Write(NamedTuple):
    topic: str
    key: bytes | None
    value: str | bytes
    source: Order | None = None
    """The order of which this is a result."""
    headers: tuple = ()


def database():
    connection = sqlite3.connect("app.db", isolation_level=None, timeout=30)
    connection.execute("pragma synchronous=off")
    connection.execute(CREATE_RESULTS)
    connection.execute("create table if not exists inbox(id primary key)")
    connection.execute("create table if not exists outbox(key, value, claimed default 0)")
    connection.execute("create table if not exists offsets(part primary key, next)")
    return connection


def record(service, order, topic="out", **more):
    """The result has the key of its input, and is plain text if that is."""
    return Write(
        topic, order.key, service.form.value_of({"id": order.id, "at": time.time(), **more})
    )


def in_two_topics(service, order, second="audit"):
    return [record(service, order), record(service, order, second)]


def with_json_header(service, order):
    """The keys of the header have another order when the order is processed a second time."""
    fields = [("id", order.id), ("user", order.user)]
    restarted = Path(f"seen-{order.id}")
    header = json.dumps(dict(fields[::-1] if restarted.exists() else fields))
    restarted.touch()
    return [record(service, order)._replace(headers=(("trace", header),))]


def in_two_steps(service, order):
    """The service writes each order to its own input again, and its result after that."""
    if "is_checked" in order.fields:
        return [record(service, order)]
    return [Write("in", order.key, json.dumps(order.fields | {"is_checked": True}))]


def running_total(service, order, *, is_kept, amount=1):
    user = order.user
    if is_kept:
        service.store(user, amount, ADD)
        query = service.database.execute("select value from results where name = ?", (user,))
        [(total,)] = query
    else:
        total = service.totals[user] = service.totals.get(user, 0) + amount
    return [Write("out", user.encode(), json.dumps({"total": total}))]


def add_to_balance_once(service, order):
    """One transaction notes the order in the inbox, and changes the balance if the order is new."""
    service.database.execute("begin immediate")
    if service.database.execute("insert or ignore into inbox values (?)", (order.id,)).rowcount:
        service.store(order.user, order.amount, ADD)
    service.database.execute("commit")


def to_outbox(service, order):
    write = record(service, order)
    service.database.execute("insert into outbox(key, value) values (?, ?)", write[1:3])


def to_store(mode, name, value):
    return [Write(STORE, None, (str(name), value, mode))]


def with_refund(service, order):
    """A refund needs a second request, with another command."""
    writes = to_store("once", order.id, order.id)
    if order.fields["kind"] == "refund":
        writes += to_store("replace", f"refund-{order.id}", order.amount)
    return writes


def stored_then_paid(service, order):
    return to_store("once", order.id, "new") + to_store("replace", order.id, "paid")


def is_update(write):
    _name, _value, mode = write.value
    return mode == "replace"


def is_refund(write):
    name, _value, _mode = write.value
    return name.startswith("refund-")


SHAPES = {
    "records": lambda service, order: [record(service, order)],
    "late-records": lambda service, order: [record(service, order)] if order.id >= 45 else [],
    "pairs": lambda service, order: [
        record(service, order, step=step) for step in ("begun", "done")
    ],
    "equal-records": lambda service, order: [Write("out", order.key, "paid")],
    "json-header": with_json_header,
    "topics": in_two_topics,
    "late-topic": in_two_topics,
    "changelog": lambda service, order: in_two_topics(service, order, CHANGELOG),
    "own-input": in_two_steps,
    "totals": lambda service, order: running_total(service, order, is_kept=True),
    "memory-totals": lambda service, order: running_total(service, order, is_kept=False),
    "memory-balances": lambda service, order: running_total(
        service, order, is_kept=False, amount=order.amount
    ),
    "rows": lambda service, order: service.store(None, order.id),
    "unique-rows": lambda service, order: service.store(order.id, order.user),
    "upserts": lambda service, order: service.store(order.user, f"order {order.id}", REPLACE),
    "rare-upserts": lambda service, order: (
        service.store(order.user, order.id, REPLACE) if order.id % 8 == 2 else None
    ),
    "created-or-updated": lambda service, order: service.store(
        order.id, "created", "update set value = 'updated'"
    ),
    "first-seen": lambda service, order: service.store(order.user, "seen"),
    "counters": lambda service, order: service.store(order.user, 1, ADD),
    "balances": lambda service, order: service.store(order.user, order.amount, ADD),
    "inbox-balances": add_to_balance_once,
    "outbox": to_outbox,
    "stored-rows": lambda service, order: to_store("append", order.id, order.id),
    "stored-once": lambda service, order: to_store("once", order.id, order.id),
    "stored-upserts": lambda service, order: to_store("replace", order.user, order.id),
    "stored-counters": lambda service, order: to_store("add", order.user, 1),
    "stored-refunds": with_refund,
    "stored-then-paid": stored_then_paid,
    "stored-and-written": lambda service, order: [
        *to_store("once", order.id, order.id),
        record(service, order),
    ],
}
"""Each shape returns the writes to Kafka or to a store, or changes the service's database in
SQLite. With `late-topic`, the service commits before it writes to `audit`."""
