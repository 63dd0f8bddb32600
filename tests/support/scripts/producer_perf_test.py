"""The cases of `kafka-producer-perf-test`."""

from __future__ import annotations

import re
from functools import partial

from tests.support.scripts.console_producer import ONE, SMALL, THREE, has_two_records
from tests.support.scripts.runner import Case, dead_broker, topic

TOOL = "kafka-producer-perf-test"
PERF = f"{TOOL} --topic t --throughput -1"
SIX = f"{PERF} --num-records 6"


def without_figures(stdout: str) -> str:
    """Keep the counts of records, and the number of decimals of each measured figure."""
    stdout = re.sub(r"(?m)^Option --\S+ has been deprecated .*\n", "", stdout)
    stdout = re.sub(r"(?s)\nMetric Name .*", "", stdout)
    stdout = re.sub(r"from: /.*/", "from: <directory>/", stdout)
    figure = r"\d+(\.\d+)?(?= (ms|records/sec|MB/sec))"
    return re.sub(figure, lambda match: "N" + re.sub(r"\d", "n", match[1] or ""), stdout)


def without_letters(record: str) -> str:
    return re.sub(r"b'([A-Z]+)'", lambda match: f"<{len(match[1])} capital letters>", record)


case = partial(Case, mask=without_figures, mask_record=without_letters)

CASES = [
    case(f"{SIX} --record-size 100 --producer-props acks=1 bootstrap.servers={{bootstrap}}", ONE),
    case(f"{PERF} --num-record 2 --record-size 1 --print-metrics"),
    case(
        f"{SIX} --payload-monotonic --producer.config c"
        " --producer-props bootstrap.servers={bootstrap} acks=0 compression.type=lz4",
        ONE,
        files={"c": "acks=none\nbootstrap.servers=none\nunknown=1"},
    ),
    case(
        f"{SIX} --record-size 5 --command-config c --command-property bootstrap.servers=none"
        " partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner",
        THREE,
        files={"c": "linger.ms=0"},
    ),
    case(f"{SIX} --payload-file p", ONE, files={"p": "\ngrüß \r\ngrüß \r\n"}),
    case(f"{SIX} --payload-file p", ONE, files={"p": "\n\n\n\n"}, label="empty lines"),
    case(f"{SIX} --payload-file p --payload-delimiter '(;|,)'", ONE, files={"p": "a\n;a\n,a\n"}),
    case(f"{SIX} --payload-file missing"),
    case(
        f"{TOOL} --topic t --num-records 1 --throughput 0.5 --payload-monotonic"
        " --reporting-interval 1 --command-property linger.ms=50",
        ONE,
    ),
    case(
        f"{TOOL} --topic t --num-records 9 --throughput 0.3 --payload-monotonic"
        " --reporting-interval 100000",
        ONE,
        interrupt_when=has_two_records,
    ),
    case(f"{SIX} --record-size 300 --command-property batch.size=0", SMALL),
    case(f"{SIX} --record-size 2000000", ONE),
    case(f"{TOOL} --topic 'no name' --throughput -1 --num-records 2 --record-size 1"),
    case(f"{SIX} --payload-monotonic", [topic("t", [3, 1, 2]), dead_broker], label="dead broker"),
    case(SIX),
    case(f"{SIX} --record-size 1 --payload-monotonic"),
    case(f"{PERF} --num-records 0 --record-size 1"),
    case(f"{TOOL} --topic t --num-records 1 --record-size 1"),
    case(f"{SIX} --record-size 1 --command-property client.id={{bootstrap}}"),
    case(f"{SIX} --record-size 1 --command-property compression.type=rar"),
]
