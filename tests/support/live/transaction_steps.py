"""The transactional producers of five client libraries, which a test drives step by step.

`run(id, step, value)` of each class raises Refused if the library reports an error. A transactional
id is also the number of its partition in the topic `orders`. The steps are:

    start                   replaces the producer of this id with a new one
    begin, commit, abort
    write VALUE             sends a record to `orders`, and checks the result
    send VALUE              does the same, but ignores the result
    copy VALUE              sends a record to partition 0 of `copies`, and ignores the result
    offset N                adds an offset of orders-0 for the group `billing`

A program in another language reads each step as a line "ID STEP VALUE", and prints "ok" or the
error.
"""

from __future__ import annotations

import asyncio
import subprocess
from dataclasses import replace
from pathlib import Path

import aiokafka
import confluent_kafka
import kafka
import pytest

from tests.compat.clients import install
from tests.compat.clients.programs import LATEST
from tests.compat.java import tools
from tests.support.live.stock_clients import TIMEOUT_S
from tests.support.power_loss_sweep import Refused

SENDS = ("write", "send", "copy")


def destination(id, step):
    """Return the topic and the partition to which a step sends its record."""
    return ("copies", 0) if step == "copy" else ("orders", id)


class Confluent:
    marks = (pytest.mark.long,)

    def __init__(self, bootstrap, stack, directory):
        self._settings = {"bootstrap.servers": bootstrap, "log_level": 0}
        self._consumer = confluent_kafka.Consumer({**self._settings, "group.id": "billing"})
        stack.callback(self._consumer.close)
        self._producers = {}
        stack.callback(self._producers.clear)

    def run(self, id, step, value=""):
        try:
            self._run(id, step, value)
        except confluent_kafka.KafkaException as error:
            raise Refused(error) from error

    def _run(self, id, step, value):
        producer = self._producers.get(id)
        if step == "start":
            producer = confluent_kafka.Producer({**self._settings, "transactional.id": str(id)})
            self._producers[id] = producer
            producer.list_topics("orders", TIMEOUT_S)
            producer.init_transactions(TIMEOUT_S)
        elif step in SENDS:
            topic, partition = destination(id, step)
            errors = []
            producer.produce(
                topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error)
            )
            producer.flush(TIMEOUT_S)
            if step == "write" and errors != [None]:
                raise Refused(errors)
        elif step == "offset":
            offsets = [confluent_kafka.TopicPartition("orders", 0, int(value))]
            group = self._consumer.consumer_group_metadata()
            producer.send_offsets_to_transaction(offsets, group, TIMEOUT_S)
        else:
            getattr(producer, f"{step}_transaction")()


class KafkaPython:
    marks = (pytest.mark.long,)

    def __init__(self, bootstrap, stack, directory):
        self._bootstrap = bootstrap
        self._stack = stack
        self._producers = {}

    def run(self, id, step, value=""):
        try:
            self._run(id, step, value)
        except kafka.errors.KafkaError as error:
            raise Refused(error) from error

    def _run(self, id, step, value):
        producer = self._producers.get(id)
        if step == "start":
            producer = kafka.KafkaProducer(
                bootstrap_servers=self._bootstrap, transactional_id=str(id)
            )
            self._producers[id] = producer
            self._stack.callback(producer.close, 0)
            producer.init_transactions()
        elif step in SENDS:
            topic, partition = destination(id, step)
            result = producer.send(topic, value.encode(), partition=partition)
            if step == "write":
                result.get(TIMEOUT_S)
        elif step == "offset":
            offset = kafka.OffsetAndMetadata(int(value), "", -1)
            offsets = {kafka.TopicPartition("orders", 0): offset}
            producer.send_offsets_to_transaction(offsets, "billing")
        else:
            getattr(producer, f"{step}_transaction")()


class AioKafka:
    marks = (pytest.mark.long,)

    def __init__(self, bootstrap, stack, directory):
        self._bootstrap = bootstrap
        self._producers = {}
        self._runner = stack.enter_context(asyncio.Runner())
        stack.callback(lambda: self._runner.run(self._stop()))

    def run(self, id, step, value=""):
        try:
            self._runner.run(self._run(id, step, value))
        # After a fatal error, aiokafka refuses each further step with one of the last two.
        except (
            aiokafka.errors.KafkaError,
            aiokafka.errors.IllegalOperation,
            AssertionError,
        ) as error:
            raise Refused(error) from error

    async def _run(self, id, step, value):
        producer = self._producers.get(id)
        if step == "start":
            if producer is not None:
                await producer.stop()
            producer = aiokafka.AIOKafkaProducer(
                bootstrap_servers=self._bootstrap, transactional_id=str(id)
            )
            self._producers[id] = producer
            await producer.start()
        elif step in SENDS:
            topic, partition = destination(id, step)
            result = await producer.send(topic, value.encode(), partition=partition)
            [outcome] = await asyncio.gather(result, return_exceptions=True)
            if step == "write" and isinstance(outcome, Exception):
                raise outcome
        elif step == "offset":
            offsets = {aiokafka.TopicPartition("orders", 0): int(value)}
            await producer.send_offsets_to_transaction(offsets, "billing")
        else:
            await getattr(producer, f"{step}_transaction")()

    async def _stop(self):
        for producer in self._producers.values():
            await producer.stop()


class StepProgram:
    def __init__(self, command, stack):
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
        stack.enter_context(self._process)
        stack.callback(self._process.kill)

    def run(self, id, step, value=""):
        print(id, step, value, file=self._process.stdin, flush=True)
        result = self._process.stdout.readline()
        assert result, "the program has exited"
        if result != "ok\n":
            raise Refused(result)


class Java(StepProgram):
    marks = (pytest.mark.compat(target="java"),)

    def __init__(self, bootstrap, stack, directory):
        source = Path(tools.__file__).with_name("TransactionSteps.java")
        classes = tools.compiled(source, directory)
        super().__init__(tools.java(source.stem, bootstrap, classes=classes), stack)


class FranzGo(StepProgram):
    marks = (pytest.mark.compat(target="clients"), pytest.mark.timeout(install.INSTALL_S))

    def __init__(self, bootstrap, stack, directory):
        release = replace(LATEST["franz-go"], program="go/franz_transactions.go")
        super().__init__([*install.command(release), bootstrap, "steps"], stack)


def case(client_class, *values):
    """Return the parameters of a test, in the suite that has the tools for this client."""
    return pytest.param(client_class, *values, marks=client_class.marks)
