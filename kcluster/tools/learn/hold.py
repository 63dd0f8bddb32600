"""A worker for lessons: it takes one record from a share group, and never finishes it.

    python -m kcluster.tools.learn.hold NAME CLUSTER

NAME is that of the topic and of the share group.
"""

from __future__ import annotations

import contextlib
import sys
import time
from typing import Final

from kcluster.client.share_consumer import ShareConsumer

RENEW_S: Final = 5
"""The time between two renewals of the lock, which lasts at least 15 seconds by default."""


def main(name: str, cluster: str) -> None:
    shown_record = None
    with ShareConsumer(
        cluster=cluster, topics=name, group_id=name, acknowledgement="explicit", max_records=1
    ) as consumer:
        while True:
            for record in consumer.poll():
                if record is not shown_record:
                    shown_record = record
                    sys.stdout.write(f"holds offset {record.offset}\n")
                    sys.stdout.flush()
                time.sleep(RENEW_S)
                consumer.renew(record)


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
