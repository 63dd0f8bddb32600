"""A worker that takes jobs from a queue. Any number of workers can share one partition.

KAFKA_BOOTSTRAP_SERVERS=localhost:19092 python examples/workers/worker.py

A job is a number, and its result is the square. The worker accepts a job only after its result is
stored. When a worker dies before that, another one gets the job, so a result may be written twice.

The job `crash` ends each worker that takes it, as a bug would. The group archives it after its last
permitted delivery.
"""

from __future__ import annotations

import os

from kcluster.client import Producer, ShareConsumer


def main() -> None:
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    with (
        Producer(servers) as producer,
        # A worker that dies uses up one delivery of each job that it holds, so it holds only one.
        ShareConsumer(servers, "jobs", group_id="workers", max_records=1) as consumer,
    ):
        for job in consumer:  # asking for the next job accepts the last one
            if job.value == b"crash":
                os._exit(1)
            try:
                number = int(job.value or b"")
            except ValueError:
                consumer.reject(job)  # another attempt would not help
                continue
            producer.send("results", f"{number} squared is {number**2}".encode())
            producer.flush()


if __name__ == "__main__":
    main()
