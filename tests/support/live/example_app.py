"""The user's program in the examples of `test-app`.

python example_app.py copy      copies the topic `in` to `out`, exactly once
python example_app.py notify    posts each record of the topic `in` to WEBHOOK_URL
"""

from __future__ import annotations

import os
import sys
import urllib.request

from kcluster.client import Consumer, MembershipSettings, Producer

SERVERS = os.environ.get("KAFKA_BOOTSTRAP_SERVERS")


def join_group() -> Consumer:
    return Consumer(
        SERVERS,
        "in",
        group_id="app",
        enable_auto_commit=False,
        isolation_level="read_committed",
        membership=MembershipSettings(instance_id="app"),
    )


def copy() -> None:
    with Producer(SERVERS, transactional_id="app") as producer, join_group() as consumer:
        while True:
            if records := consumer.poll():
                with producer.transaction():
                    for record in records:
                        producer.send("out", record.value, record.key)
                    producer.send_offsets(consumer)


def notify() -> None:
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with join_group() as consumer:
        while True:
            if records := consumer.poll():
                for record in records:
                    without_proxy.open(os.environ["WEBHOOK_URL"], record.value).close()
                consumer.commit()


if __name__ == "__main__":
    {"copy": copy, "notify": notify}[sys.argv[1]]()
