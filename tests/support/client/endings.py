"""A program that ends a producer or a consumer in one of the usual ways.

    python endings.py CLIENT ENDING BOOTSTRAP TOPIC

It connects, prints a line, and does its work after it has read a line. The topic is also the group.
"""

import asyncio
import sys

import kcluster

RECORDS = 20
VALUE_BYTES = 2_000
LAST_PROCESSED = 2
"""A consumer ends while it processes the record after this offset."""


class ProgramError(Exception):
    """The program's own exception, which no client may replace."""


def await_start():
    print("connected", flush=True)
    sys.stdin.readline()


def finish(ending):
    if "exception" in ending:
        raise ProgramError
    if "sys.exit" in ending:
        sys.exit(0)


def values():
    return [str(number).encode().ljust(VALUE_BYTES) for number in range(RECORDS)]


def producer_options():
    # Only the end sends the records, and a dead cluster lets them fail soon.
    return {"linger_ms": 60_000, "delivery_timeout_ms": 3_000}


def produce(ending, bootstrap, topic):
    def work():
        await_start()
        for value in values():
            producer.send(topic, value)
        finish(ending)

    producer = kcluster.Producer(bootstrap, **producer_options())
    end(ending, producer, work)


async def produce_async(ending, bootstrap, topic):
    async def work():
        await_start()
        for value in values():
            await producer.send(topic, value)
        finish(ending)

    async def close():
        producer.close()

    producer = kcluster.AsyncProducer(bootstrap, **producer_options())
    await producer._wait_until_connected()
    await end_async(ending, producer, work, close)


def consume(kind, ending, bootstrap, topic):
    def work():
        for record in consumer:
            if record.offset > LAST_PROCESSED:
                await_start()
                finish(ending)
                break

    consumer = kind(bootstrap, topic, group_id=topic)
    end(ending, consumer, work)


async def consume_async(kind, ending, bootstrap, topic):
    async def work():
        async for record in consumer:
            if record.offset > LAST_PROCESSED:
                await_start()
                finish(ending)
                break

    consumer = kind(bootstrap, topic, group_id=topic)
    await end_async(ending, consumer, work, consumer.close)


def end(ending, client, work):
    if ending.startswith("with"):
        with client:
            work()
    elif ending.startswith("finally"):
        try:
            work()
        finally:
            client.close()
    else:
        work()
        if ending == "close":
            client.close()


async def end_async(ending, client, work, close):
    if ending.startswith("with"):
        async with client:
            await work()
    elif ending.startswith("finally"):
        try:
            await work()
        finally:
            await close()
    else:
        await work()
        if ending == "close":
            await close()


def main(client, *arguments):
    kind = getattr(kcluster, client)
    if client == "Producer":
        produce(*arguments)
    elif client == "AsyncProducer":
        asyncio.run(produce_async(*arguments))
    elif client.startswith("Async"):
        asyncio.run(consume_async(kind, *arguments))
    else:
        consume(kind, *arguments)


if __name__ == "__main__":
    main(*sys.argv[1:])
