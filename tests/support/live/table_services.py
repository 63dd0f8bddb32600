"""Services that store orders in PostgreSQL, each beside its right or losing twin.

    python table_services.py NAME

A service exits without a commit when its handler raises an error.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
import time
import uuid
from collections.abc import Callable

import psycopg
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer

SCHEMA = """
create table orders (
    id int primary key, customer text, amount int, created_at timestamptz default now(),
    paid_at timestamptz, updated_at timestamptz, attempts int, is_open int
);
create table balances (customer text primary key, currency text, total int);
create table dead_letters (id serial primary key, payload jsonb, at timestamptz default now());
create table customers (id serial primary key, name text unique);
create table purchases (
    id bigint generated always as identity primary key, number int unique,
    customer_id int references customers, amount int
);
create table positions (part int primary key, next_offset bigint);
create table invoices (id serial primary key, amount int);
create sequence shipment_ids increment 50;
create table shipments (id bigint primary key, number int unique);
create table parcels (id uuid primary key, shipment_id bigint unique references shipments);
create table accounts (customer text primary key, total int, seen_at timestamptz default now());
insert into accounts select 'c' || n, 1000 from generate_series(0, 999) n;
"""

INSERT = (
    "insert into orders (id, customer, amount) values (%(id)s, %(customer)s, %(amount)s)"
    " on conflict do nothing"
)
ADD_TO_BALANCE = (
    "insert into balances values (%(customer)s, 'EUR', %(amount)s)"
    " on conflict (customer) do update set total = balances.total + excluded.total"
)
MARK_AS_PAID = "update orders set paid_at = now() where id = %(id)s"
ADD_TO_ACCOUNT = (
    "update accounts set total = total + %(amount)s, seen_at = now() where customer = %(customer)s"
)
RETRY_TOPIC = "orders.retry"

HANDLERS: dict[str, Callable[[dict], None]] = {}


def service(handler):
    HANDLERS[handler.__name__.replace("_", "-")] = handler
    return handler


def connect(**options):
    return psycopg.connect(os.environ["DATABASE_URL"], **options)


def execute(statement, values):
    """Run a statement on a connection of its own, and return its first row if it has rows."""
    with connect(autocommit=True) as database:
        cursor = database.execute(statement, values)
        return cursor.fetchone() if cursor.description else None


def ignoring_errors(statement, values):
    try:
        execute(statement, values)
    except psycopg.Error as error:
        print("ignored:", error)


_lasting = []


def lasting_connection():
    if not _lasting:
        _lasting.append(connect())
    return _lasting[0]


def produce(topic, order):
    errors = []
    producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
    value = json.dumps({name: order[name] for name in ("id", "customer", "amount")})
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    assert errors == [None]


@service
def rolls_back_and_goes_on(order):
    database = lasting_connection()
    try:
        database.execute(INSERT, order)
        database.commit()
    except psycopg.Error as error:
        database.rollback()
        print("ignored:", error)


@service
def rolls_back_and_retries(order):
    database = lasting_connection()
    while True:
        try:
            database.execute(INSERT, order)
            return database.commit()
        except psycopg.Error:
            database.rollback()
            time.sleep(0.2)


@service
def retries_only_deadlocks(order):
    while True:
        try:
            return execute(INSERT, order)
        except psycopg.Error as error:
            if error.sqlstate not in (None, "40001", "40P01"):  # A lost connection has no code.
                return print("ignored:", error)
            time.sleep(0.2)


@service
def loses_balance(order):
    execute(INSERT, order)
    ignoring_errors(ADD_TO_BALANCE, order)


@service
def keeps_balance(order):
    with connect() as database:
        if database.execute(INSERT, order).rowcount:
            database.execute(ADD_TO_BALANCE, order)


@service
def loses_account(order):
    execute(INSERT, order)
    ignoring_errors(ADD_TO_ACCOUNT, order)


@service
def keeps_account(order):
    execute(ADD_TO_ACCOUNT, order)


@service
def loses_paid_at(order):
    execute(INSERT, order)
    ignoring_errors(MARK_AS_PAID, order)


@service
def keeps_paid_at(order):
    execute(INSERT, order)
    execute(MARK_AS_PAID, order)


def store_or_retry(order, give_up):
    try:
        execute(INSERT, order)
    except psycopg.Error:
        if order["topic"] == RETRY_TOPIC:
            give_up()
        else:
            produce(RETRY_TOPIC, order)


@service
def drops_after_retry(order):
    store_or_retry(order, lambda: print("gave up"))


@service
def parks_after_retry(order):
    store_or_retry(order, lambda: produce("orders.dead", order))


UPSERT = INSERT.replace("do nothing", "(id) do update set updated_at = now()")


@service
def upserts(order):
    execute(UPSERT, order)


@service
def loses_upsert(order):
    ignoring_errors(UPSERT, order)


def store_or_park(order, letter):
    for _ in range(3):
        try:
            return execute(INSERT, order)
        except psycopg.Error:
            time.sleep(0.2)
    return execute("insert into dead_letters (payload) values (%s)", [json.dumps(letter)])


@service
def parks_in_table(order):
    store_or_park(order, {"order": order})


@service
def parks_another_order(order):
    store_or_park(order, {"order": {"id": 101, "customer": "c3", "amount": 52}})


def store_purchase(order, execute_last):
    [customer_id] = execute(
        "insert into customers (name) values (%(customer)s)"
        " on conflict (name) do update set name = excluded.name returning id",
        order,
    )
    execute_last(
        "insert into purchases (number, customer_id, amount) values (%s, %s, %s)"
        " on conflict do nothing",
        [order["id"], customer_id, order["amount"]],
    )


@service
def has_serial_ids(order):
    store_purchase(order, execute)


@service
def loses_with_serial_ids(order):
    store_purchase(order, ignoring_errors)


@service
def takes_ids_like_an_orm(order):
    with connect() as database:
        [number] = database.execute("select nextval('shipment_ids')").fetchone()
        shipment = "insert into shipments values (%s, %s) on conflict do nothing"
        if database.execute(shipment, [number, order["id"]]).rowcount:
            database.execute("insert into parcels values (%s, %s)", [uuid.uuid4(), number])


@service
def fills_serial_from_input(order):
    execute("insert into invoices values (%(id)s, 1) on conflict do nothing", order)


def block_and_release(order, execute_last):
    execute("update accounts set total = 0 where customer = %(customer)s", order)
    execute(INSERT, order)
    execute_last("update accounts set total = 1000 where customer = %(customer)s", order)


@service
def releases(order):
    block_and_release(order, execute)


@service
def loses_release(order):
    block_and_release(order, ignoring_errors)


@service
def skips_rare_statement(order):
    execute(INSERT, order)
    for _ in range(3 if order["id"] > 155 else 0):
        with contextlib.suppress(psycopg.errors.DeadlockDetected):
            execute("insert into invoices values (%(id)s, 1) on conflict do nothing", order)
            break


def count_attempts(order, repeats_all):
    """The order is stored as open. One transaction then closes it, and stores the attempts."""
    execute("insert into orders (id, is_open) values (%(id)s, 1) on conflict do nothing", order)
    database = lasting_connection()
    attempts = 1
    while True:
        try:
            if repeats_all or attempts == 1:
                database.execute("update orders set is_open = 0 where id = %(id)s", order)
            stored = attempts if repeats_all else 1
            database.execute("update orders set attempts = %s where id = %s", [stored, order["id"]])
            return database.commit()
        except psycopg.errors.DeadlockDetected:
            database.rollback()
            attempts += 1
            time.sleep(0.2)


@service
def counts_attempts(order):
    count_attempts(order, repeats_all=True)


@service
def retries_only_the_second(order):
    count_attempts(order, repeats_all=False)


@service
def drops_known_pair(*orders):
    """It reads two orders at a time, so the orders that a kill repeats fill a whole batch."""
    rows = ", ".join(f"({order['id']})" for order in orders)
    with contextlib.suppress(psycopg.errors.UniqueViolation):
        execute(f"insert into orders (id) values {rows}", {})


SET_NEWEST = (
    "insert into balances values (%(customer)s, 'EUR', %(id)s)"
    " on conflict (customer) do update set total = excluded.total"
)
ADVANCE = (
    "insert into positions values (%(partition)s, %(offset)s + 1)"
    " on conflict (part) do update set next_offset = excluded.next_offset"
)


@service
def overwrites_newer_row(order):
    execute(SET_NEWEST, order)


@service
def checks_version(order):
    execute(f"{SET_NEWEST} where balances.total < excluded.total", order)


def add_with_offset(order, advance):
    database = lasting_connection()
    if database.execute(advance, order).rowcount:
        database.execute(ADD_TO_BALANCE, order)
    database.commit()


@service
def trusts_stored_offset(order):
    add_with_offset(order, ADVANCE)


@service
def checks_stored_offset(order):
    add_with_offset(order, f"{ADVANCE} where positions.next_offset <= %(offset)s")


@service
def locks_out_successor(order):
    """The lock lasts as long as the connection, so no second instance writes beside this one."""
    database = lasting_connection()
    database.execute("select pg_advisory_lock(1)")
    database.execute(INSERT, order)
    database.commit()


def seek_to_stored_offsets(consumer, partitions):
    for partition in partitions:
        if partition.topic == "orders":
            query = "select coalesce(max(next_offset), %s) from positions where part = %s"
            [partition.offset] = execute(query, [OFFSET_BEGINNING, partition.partition])
    consumer.assign(partitions)


def order_of(record):
    place = {"topic": record.topic(), "partition": record.partition(), "offset": record.offset()}
    return json.loads(record.value()) | place


def main():
    handler = HANDLERS[sys.argv[1]]
    settings = {"group.id": "app", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], **settings})
    stores_offsets = handler in (trusts_stored_offset, checks_stored_offset)
    callbacks = {"on_assign": seek_to_stored_offsets} if stores_offsets else {}
    consumer.subscribe(["orders", RETRY_TOPIC], **callbacks)
    while True:
        events = consumer.consume(2 if handler is drops_known_pair else 1, 0.2)
        records = [event for event in events if not event.error()]
        if not records:
            continue
        try:
            orders = list(map(order_of, records))
        except ValueError, TypeError:
            print("skipped a malformed record")
        else:
            handler(*orders)
        if stores_offsets:
            continue
        for record in records:
            consumer.commit(record, asynchronous=False)


if __name__ == "__main__":
    main()
