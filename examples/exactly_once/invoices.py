"""A service that writes exactly one invoice for each order, also when it or a broker is killed.

KAFKA_BOOTSTRAP_SERVERS=localhost:19092 python examples/exactly_once/invoices.py invoices-1

Invoices and the offsets of their orders are committed in one transaction. Consumers of the invoices
need the isolation level read_committed. Services that run at the same time share the orders. Each
needs an id of its own, and uses the same one again when it is restarted.
"""

from __future__ import annotations

import os
import sys

from kcluster.client import Consumer, MembershipSettings, Producer, TransactionAborted


def main(id: str) -> None:
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    with (
        # The new producer ends the transaction that its predecessor has left open.
        Producer(servers, transactional_id=id) as producer,
        Consumer(
            servers,
            "orders",
            group_id="invoices",
            enable_auto_commit=False,
            isolation_level="read_committed",
            # With an instance id, a restarted service gets its partitions back at once.
            membership=MembershipSettings(instance_id=id),
        ) as consumer,
    ):
        while True:
            orders = consumer.poll()
            try:
                with producer.transaction():
                    for order in orders:
                        producer.send("invoices", b"invoice for " + (order.value or b""), order.key)
                    producer.send_offsets(consumer)
            except TransactionAborted:
                consumer.rewind()  # `poll` returns the same orders again


if __name__ == "__main__":
    main(sys.argv[1])
