"""A program for the lesson about `kcluster test-app`: it writes an invoice for each order.

    python -m kcluster.tools.learn.billing commit-first    loses invoices when it is killed
    python -m kcluster.tools.learn.billing write-first     may write an invoice twice

It finds the cluster in KAFKA_BOOTSTRAP_SERVERS, as a program of a user does.
"""

from __future__ import annotations

import contextlib
import os
import sys

from kcluster.client import Consumer, Producer


def main(*, commits_first: bool) -> None:
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    with (
        Producer(servers) as producer,
        Consumer(servers, "orders", group_id="billing", enable_auto_commit=False) as consumer,
    ):
        while True:
            if not (orders := [order.value or b"" for order in consumer.poll()]):
                continue
            if commits_first:
                consumer.commit()
            for sent in [producer.send("invoices", b"invoice", key=order) for order in orders]:
                producer.wait(sent)
            if not commits_first:
                consumer.commit()


if __name__ == "__main__":
    if sys.argv[1:] not in (["commit-first"], ["write-first"]):
        sys.exit("usage: python -m kcluster.tools.learn.billing commit-first|write-first")
    with contextlib.suppress(KeyboardInterrupt):
        main(commits_first=sys.argv[1] == "commit-first")
