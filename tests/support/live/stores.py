"""The places besides Kafka in which the service of `service.py` can store its results.

Each store has `put(name, value, mode)`, which raises an exception when it fails. With the mode
"append" it adds a row, with "once" it ignores a name that it has, with "replace" it overwrites the
name's value, and with "add" it adds to that value.
"""

from __future__ import annotations

import contextlib
import functools
import http.client
import json
import os
import threading
import time
import urllib.parse
from pathlib import Path

ON_CONFLICT = {
    "append": "nothing",
    "once": "nothing",
    "replace": "update set value = excluded.value",
    "add": "update set value = results.value + excluded.value",
}


class Postgres:
    """The table is `results(name text unique, value integer)`."""

    def __init__(self, habits):
        import psycopg

        self.habits = habits
        self.connect = psycopg.connect
        self.connection = None
        if "checks-health" in habits:
            threading.Thread(target=self.check_health, daemon=True).start()

    def check_health(self):
        connection = self.connect(os.environ["STORE_URL"], autocommit=True)
        with contextlib.suppress(Exception):
            while True:
                connection.execute("select 1")
                time.sleep(4)

    def put(self, name, value, mode):
        is_closed = self.connection is None or self.connection.closed
        if self.connection is None or (is_closed and "one-connection" not in self.habits):
            self.connection = self.connect(os.environ["STORE_URL"], autocommit=True)
        statement = f"insert into results values (%s, %s) on conflict (name) do {ON_CONFLICT[mode]}"
        if "wrong-column" in self.habits:
            statement = statement.replace("results values", "results (name, price) values")
        with self.connection.transaction():
            if "locks-table" in self.habits:
                self.connection.execute("lock table results")
            self.connection.execute(statement, (None if mode == "append" else name, value))


class Redis:
    """The results are the hash `results`."""

    def __init__(self, habits):
        import redis

        self.habits = habits
        self.client = redis.Redis.from_url(os.environ["STORE_URL"])

    def put(self, name, value, mode):
        if "wrong-type" in self.habits:
            self.client.set("results:text", "text")
            self.client.hset("results:text", name, value)
        write = {"once": self.client.hsetnx, "replace": self.client.hset}
        write.get(mode, self.client.hincrby)("results", name, value)


class Http:
    """Both the HTTP store of the tests and `--http-sink` accept these requests."""

    def __init__(self, habits):
        self.habits = habits

    def put(self, name, value, mode):
        headers = {"Idempotency-Key": name} if mode == "once" else {}
        body = json.dumps({"name": name, "value": value})
        timeout_s = 15 if "impatient" in self.habits else None
        method = "OPTIONS" if "wrong-method" in self.habits else "POST"
        with contextlib.suppress(TimeoutError):
            status = request(method, os.environ["STORE_URL"], body, headers, timeout_s)
            if status != 200 and "any-status" not in self.habits:
                raise OSError(status)


class File:
    """The results are the lines of `data/rows`."""

    def __init__(self, habits):
        if not Path("away").exists():
            Path("data").mkdir(exist_ok=True)

    def put(self, name, value, mode):
        with Path("data/rows").open("a") as rows:
            print(name, value, sep="|", file=rows)


STORES = {"postgres": Postgres, "redis": Redis, "http": Http, "webhook": Http, "file": File}


def request(method, url, body=None, headers=(), timeout_s=None):
    """Returns the status."""
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=timeout_s)
    try:
        connection.request(method, parts.path, body, dict(headers))
        return connection.getresponse().status
    finally:
        connection.close()


@functools.cache
def fetch_schemas():
    """Ask the schema registry once, as a serializer does."""
    if (status := request("GET", f"{os.environ['SCHEMA_REGISTRY_URL']}/subjects")) != 200:
        raise OSError(status)
