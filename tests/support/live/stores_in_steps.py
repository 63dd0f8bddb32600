"""Stores to which the service of `service.py` sends three requests for each row.

The error of any request fails the write, unless a habit ignores it. The service then sends no
further request for that row, and takes the row for stored. The compared state lacks something
whichever request is left out.
"""

from __future__ import annotations

import functools
import json
import os

from tests.support.live.stores import request

IGNORING_HABITS = ("ignores-1st", "ignores-2nd", "ignores-3rd")


class StoreInSteps:
    def __init__(self, habits):
        self.habits = habits

    def requests_for(self, name, value):
        """Return three functions, each of which sends one request, and raises if that fails."""
        raise NotImplementedError

    def put(self, name, value, mode):
        for habit, send in zip(IGNORING_HABITS, self.requests_for(name, value), strict=True):
            try:
                send()
            except Exception as error:
                if habit not in self.habits:
                    raise
                print(error)
                return


class Postgres(StoreInSteps):
    """The requests are BEGIN, INSERT and COMMIT. psycopg prepares the INSERT when it has run five
    times, so that later requests do not have its text."""

    def __init__(self, habits):
        import psycopg

        super().__init__(habits)
        self.connect = functools.partial(psycopg.connect, os.environ["STORE_URL"], autocommit=True)
        self.connection = None

    def requests_for(self, name, value):
        if self.connection is None or self.connection.closed:
            self.connection = self.connect()
        insert = "insert into results values (%s, %s) on conflict (name) do nothing"
        return [
            lambda: self.execute("begin", prepare=False),
            lambda: self.execute(insert, (name, value)),
            lambda: self.execute("commit", prepare=False),
        ]

    def execute(self, statement, parameters=None, prepare=None):
        """An error closes the connection, so that the next row inherits no transaction."""
        try:
            self.connection.execute(statement, parameters, prepare=prepare)
        except Exception:
            self.connection.close()
            raise


class Redis(StoreInSteps):
    """The requests are HSET, HSETNX and HSET, so only its position tells the last from the first.
    The client repeats none of them."""

    def __init__(self, habits):
        import redis
        from redis.backoff import NoBackoff
        from redis.retry import Retry

        super().__init__(habits)
        no_retry = Retry(NoBackoff(), retries=0)
        self.client = redis.Redis.from_url(os.environ["STORE_URL"], retry=no_retry)

    def requests_for(self, name, value):
        return [
            lambda: self.client.hset("results", f"ordered-{name}", value),
            lambda: self.client.hsetnx("results", f"paid-{name}", value),
            lambda: self.client.hset("results", f"shipped-{name}", value),
        ]


class Http(StoreInSteps):
    """The requests are POST, PUT and PATCH, each on a connection of its own."""

    def requests_for(self, name, value):
        accepted_last = (200, 503) if "ignores-last-503" in self.habits else (200,)
        return [
            lambda: self.send("POST", {"name": f"ordered-{name}", "value": value}),
            lambda: self.send("PUT", {"name": f"paid-{name}", "value": value}),
            lambda: self.send("PATCH", {"name": f"shipped-{name}", "value": value}, accepted_last),
        ]

    def send(self, method, fields, accepted_statuses=(200,)):
        status = request(method, os.environ["STORE_URL"], json.dumps(fields))
        if status not in accepted_statuses:
            raise OSError(status)


STORES = {"postgres": Postgres, "redis": Redis, "http": Http}
