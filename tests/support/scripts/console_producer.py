"""The cases of `kafka-console-producer`."""

from __future__ import annotations

import re

from kcluster.basics.partitions import TopicPartition
from tests.support.scripts.runner import Case, CaseContext, dead_broker, topic

PRODUCE = "kafka-console-producer --topic t"
ONE = [topic("t")]
THREE = [topic("t", [1], [2], [3])]
SMALL = [topic("t", max_message_bytes="200")]
KEYED = b"".join(b"key-%d:value:%d\n" % (number, number) for number in range(8))
WITH_LARGE = b"before\n" + b"x" * 300 + b"\nafter\n"


def without_deprecations(stdout: str) -> str:
    """Remove the notices that Kafka's tools print on standard output for old names of options."""
    return re.sub(r"(?m)^(Warning:|Option) --\S+ is deprecated .*\n", "", stdout)


def has_two_records(context: CaseContext, _: bytes) -> bool:
    tp = TopicPartition("t", 0)
    return context.admin.offsets([tp])[tp].offset == 2


def reader(*properties: str) -> str:
    return PRODUCE + "".join(f" --reader-property '{text}'" for text in properties)


CASES = [
    Case(PRODUCE, ONE, b"a\n\n b\t\r\nc\rgr\xc3\xbc\xc3\x9f\n\xff\x00\nlast"),
    Case(PRODUCE, stdin=b"a\n", label="missing topic"),
    Case(PRODUCE, label="no input"),
    Case(PRODUCE, ONE, b"a\nb\nunfinished", interrupt_when=has_two_records, label="Ctrl-C"),
    Case("kafka-console-producer --topic 'no name'", stdin=b"a\n"),
    Case("kafka-console-producer --sync"),
    Case(
        "kafka-console-producer --broker-list {bootstrap} --topic t --property parse.key=true"
        " --property key.separator=: --producer-property acks=1 --producer.config c",
        THREE,
        KEYED,
        files={"c": "client.id=a\nacks=none\nunknown=1"},
        kafka_line=f"{PRODUCE} --property parse.key=true --property key.separator=:"
        " --producer-property acks=1 --producer.config c",
        mask=without_deprecations,
    ),
    Case(reader("parse.key=true"), ONE, b"k\tv\n\t\nbad\nk\tlater\n"),
    Case(
        reader("parse.key=true", "parse.headers=true", "null.marker=N"),
        ONE,
        b"a:1,b:N,c:,d:x:y,,\tk\tv\nN\tN\tN\nN:1\tk\tv\nN\tk\tlater\n",
    ),
    Case(
        reader("parse.key=true", "parse.headers=TRUE", "ignore.error=true"),
        ONE,
        b"plain\na:1\tv\na,,b:2\tk\tv\n\tk\tv\n,\tk\tv\n",
    ),
    Case(
        reader("headers.separator=[;&]", "headers.key.separator==")
        + " --reader-config r --line-reader org.apache.kafka.tools.LineMessageReader",
        ONE,
        b"a=1;b=2&c=3||v\nbad||v\n",
        files={"r": "parse.headers=true\nheaders.delimiter=||\nheaders.separator=x"},
    ),
    Case(
        f"{PRODUCE} --sync --command-config c --reader-config r"
        " --line-reader org.apache.kafka.tools.LineMessageReader",
        THREE,
        KEYED,
        files={"c": "linger.ms=0", "r": "parse.key=true\nkey.separator=:"},
    ),
    Case(reader("print.key=true", "value.serializer=my.Own", "key.seperator=:"), ONE, b"k:v\n"),
    Case(reader("headers.separator=:"), stdin=b"a\n"),
    Case(
        f"{PRODUCE} --command-property"
        " partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner",
        THREE,
        b"same\n" * 6,
    ),
    Case(
        f"{PRODUCE} --compression-codec --request-required-acks 0 --timeout 10 --batch-size 100"
        " --max-partition-memory-bytes 200 --max-memory-bytes 100000 --max-block-ms 20000"
        " --message-send-max-retries 5 --retry-backoff-ms 50 --request-timeout-ms 5000"
        " --metadata-expiry-ms 60000",
        ONE,
        KEYED,
        mask=without_deprecations,
    ),
    Case(f"{PRODUCE} --compression-codec rar", stdin=b"a\n"),
    Case(
        f"{PRODUCE} --request-required-acks 1 --command-config c",
        stdin=b"a\n",
        files={"c": "enable.idempotence=true"},
    ),
    Case(f"{PRODUCE} --sync --timeout 0", SMALL, WITH_LARGE),
    Case(f"{PRODUCE} --command-property max.request.size=200", ONE, WITH_LARGE),
    Case(f"{PRODUCE} --compression-codec zstd", [topic("t", cleanup_policy="compact")], b"a\n"),
    Case(PRODUCE, [topic("t", [3, 1, 2]), dead_broker], b"a\nb\n", label="dead broker"),
    Case(
        PRODUCE,
        [topic("t", [1, 2, 3], min_insync_replicas="3"), dead_broker],
        b"a\nb\n",
        label="too few replicas",
    ),
]
