"""The cases of `kafka-get-offsets`."""

from __future__ import annotations

from tests.support.scripts.runner import FIRST_TIMESTAMP, Case, dead_broker, filled, topic

FILLED = [topic("orders", [1], [2], [3]), filled("orders", 3, 0, 1), topic("wide", *[[1]] * 11)]

CASES = [
    Case("kafka-get-offsets --exclude-internal-topics", FILLED),
    Case("kafka-get-offsets --topic 'o.*' --command-config c", FILLED, files={"c": "client.id=a"}),
    Case("kafka-get-offsets --topic orders --partitions 0,2", FILLED),
    Case(
        "kafka-get-offsets --broker-list {bootstrap} --topic orders",
        FILLED,
        kafka_line="kafka-get-offsets --topic orders",
    ),
    Case("kafka-get-offsets --topic-partitions orders:1,wide:2-4,w.de:9-,wide:-1", FILLED),
    Case("kafka-get-offsets --topic-partitions :10,orders", FILLED),
    Case("kafka-get-offsets --topic-partitions orders:x", FILLED),
    Case("kafka-get-offsets --topic-partitions orders --topic orders", FILLED),
    *(
        Case(f"kafka-get-offsets --topic orders --time {time}", FILLED)
        for time in ("-1", "-2", "earliest", "max-timestamp", FIRST_TIMESTAMP + 1, "soon")
    ),
    Case("kafka-get-offsets --topic missing", FILLED),
    Case(
        "kafka-get-offsets --topic orders --command-config c",
        [*FILLED, dead_broker],
        files={"c": "default.api.timeout.ms=2000\nrequest.timeout.ms=1000"},
        label="dead broker",
    ),
]
