"""The service of `storing.py` without its bug: it retries an INSERT until it succeeds.

`storing.py` has the command that tests it. A retry can store no order twice, because the id of the
order is the primary key.
"""

from __future__ import annotations

import json
import os
import sys
import time

import psycopg
from confluent_kafka import Consumer

TABLE = "create table if not exists orders(id integer primary key, item text)"
INSERT = "insert into orders values (%s, %s) on conflict (id) do nothing"


def store(rows: list[tuple[int, str]]) -> None:
    while True:
        try:
            with psycopg.connect(os.environ["DATABASE_URL"]) as database:
                database.execute(TABLE)
                database.cursor().executemany(INSERT, rows)
            return
        except psycopg.OperationalError as error:
            print(f"could not store {len(rows)} orders yet: {error}", file=sys.stderr)
            time.sleep(1)


def main() -> None:
    orders = Consumer(
        {
            "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
            "group.id": "storing",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    orders.subscribe(["orders"])
    while True:
        batch = [record for record in orders.consume(100, timeout=0.2) if not record.error()]
        rows = []
        for record in batch:
            try:
                order = json.loads(record.value() or b"")
                rows.append((order["id"], order["item"]))
            except (ValueError, KeyError, TypeError):
                print(f"skipped the malformed order at offset {record.offset()}", file=sys.stderr)
        if batch:
            store(rows)
            orders.commit(asynchronous=False)


if __name__ == "__main__":
    main()
