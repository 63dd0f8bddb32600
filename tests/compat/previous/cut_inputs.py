"""Writes random inputs with whichever kcluster package it imports, and prints what was stored.

    python -P cut_inputs.py BOOTSTRAP FIRST_SEED COUNT

Each seed decides the command, its input, and the places at which its reads of that input end. The
program prints one JSON line for each: the exit code, the messages, and the records of the topic as
confluent-kafka reads them.
"""

from __future__ import annotations

import contextlib
import io
import json
import os
import re
import sys
import tempfile
from random import Random
from unittest import mock

import confluent_kafka

from kcluster.cli import main
from kcluster.cli.records import sender
from kcluster.client import Admin

PARTITIONS = 3
TEXTS = ("", " ", "tea", "a:b", "k\tv", "é", "猫", "😀", '"', "\\", "x" * 300, "value")
ODD_LINES = (b"\xff", b"caf\xe9", b"\x00\x01\xfe", b"\r", b"\x1a", b"{", b"[1]", b"y" * 40_000)
ODD_FIELDS = (
    '"key": "again"',
    '"k\\u0065y": "escaped"',
    '"value" : 2',
    '"unknown": 1',
    '"partition": -1',
    '"headers": {"h": "1", "h": "2"}',
    '"value_base64": "!"',
)
COMMANDS = (
    "produce",
    "produce -K :",
    "produce -K \\t -H source=test -z gzip",
    "produce -k same --file -",
    "produce -p 1 --encoding binary",
    "produce -p 2 --rate 50000",
    "produce -i jsonl",
    "produce -i jsonl -H source=test -p 0",
    "kafka-console-producer",
    "kafka-console-producer --reader-property parse.key=true --reader-property key.separator=:",
)


def random_json(random: Random) -> str:
    value = random.choice([*TEXTS, None, 1.5, [1, "a b"], {"key": 1, "value": {"key": "\n"}}])
    record = {"key": random.choice([*TEXTS, None, {"id": 7}]), "value": value}
    if random.random() < 0.2:
        record["headers"] = {"h": random.choice([*TEXTS, None])}
    if random.random() < 0.2:
        record["partition"] = random.randrange(PARTITIONS)
    if random.random() < 0.2:
        record["timestamp"] = 4_000_000_000 if random.random() < 0.1 else -1
    return json.dumps(record, ensure_ascii=random.random() < 0.3)


def random_input(random: Random, command: str) -> bytes:
    count = random.choice([0, 1, 5, 40, 1200])
    if "jsonl" in command:
        texts = [random_json(random) for _ in range(count)]
        odd = f"{random_json(random)[:-1]}, {random.choice(ODD_FIELDS)}}}".encode()
    else:
        texts = [f"{random.choice(TEXTS)}:\t{random.choice(TEXTS)}{n}" for n in range(count)]
        odd = b"no separator"
    lines = [text.encode() for text in texts]
    for extra in (b"", random.choice([odd, random.choice(ODD_LINES)])):
        if random.random() < 0.5:
            lines.insert(random.randint(0, len(lines)), extra)
    end = random.choice([b"\n", b"\n", b"\r\n", b"\r"])
    content = end.join(lines) + random.choice([end, b""])
    encoding = random.choice([None, None, None, "utf-8-sig", "utf-16"])
    return content.decode(errors="replace").encode(encoding) if encoding else content


def run(words: list[str], content: bytes, random: Random) -> tuple[int, str]:
    """Return the exit code and the messages of a command whose reads return random amounts."""
    most = random.choice([7, 200, 5000, 1 << 20]) if len(content) < 20_000 else 1 << 16
    read = os.read
    readv = os.readv

    def read_a_part(descriptor: int, size: int) -> bytes:
        return read(descriptor, min(size, random.randint(1, most)) if descriptor == 0 else size)

    def read_a_part_into(descriptor: int, buffers: list[memoryview]) -> int:
        return readv(descriptor, [memoryview(buffers[0])[: random.randint(1, most)]])

    printed = io.StringIO()
    with (
        tempfile.TemporaryFile() as file,
        mock.patch.multiple(os, read=read_a_part, readv=read_a_part_into),
        mock.patch.object(sender, "BLOCK_RECORDS_MAX", random.choice([1, 3, 500]), create=True),
        contextlib.redirect_stderr(printed),
    ):
        file.write(content)
        file.seek(0)
        os.dup2(file.fileno(), 0)
        return main.run(words), printed.getvalue()


def stored_records(consumer: confluent_kafka.Consumer, topic: str) -> list[list[object]]:
    """Return each record as (partition, key, value, headers, timestamp if the line has one)."""
    consumer.list_topics(topic)
    consumer.assign([confluent_kafka.TopicPartition(topic, n, 0) for n in range(PARTITIONS)])
    records = []
    ends = 0
    while ends < PARTITIONS:
        message = consumer.poll(30)
        if message.error():
            assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF
            ends += 1
            continue
        timestamp = message.timestamp()[1]
        content = message.key(), message.value(), message.headers()
        records.append([message.partition(), *map(repr, content), timestamp * (timestamp < 1e10)])
    consumer.unassign()
    return records


def try_seeds(bootstrap: str, seeds: range) -> None:
    settings = {"group.id": "unused", "enable.partition.eof": True, "fetch.wait.max.ms": 5}
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, **settings})
    with Admin(bootstrap) as admin, contextlib.closing(consumer):
        for seed in seeds:
            random = Random(seed)
            command = COMMANDS[seed % len(COMMANDS)]
            topic = f"cut-{os.getpid()}-{seed}x"
            admin.create_topic(topic, PARTITIONS, configs={"retention.ms": -1})
            name, *options = command.split()
            target = ["--bootstrap-server", bootstrap, "--topic"]
            if name == "produce":
                target = ["-b", bootstrap]
            words = [name, *options, *target, topic]
            code, printed = run(words, random_input(random, command), random)
            # The producer chooses a partition at random for a record without a key.
            records = sorted(stored_records(consumer, topic), key=lambda record: record[0])
            placed = [one for one in records if one[1] != "None" or " -p " in command]
            others = sorted(one[1:] for one in records if one[1] == "None")
            printed = re.sub(rf"{topic}(-\d)?", "TOPIC", printed)
            print(json.dumps([seed, command, code, printed, placed, others]), flush=True)


if __name__ == "__main__":
    first = int(sys.argv[2])
    try_seeds(sys.argv[1], range(first, first + int(sys.argv[3])))
