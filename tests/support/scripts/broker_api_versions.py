"""The cases of `kafka-broker-api-versions`."""

from __future__ import annotations

import re

from tests.support.scripts.runner import Case, dead_broker


def offered_apis(stdout: str) -> str:
    """Keep the line of each broker, and the APIs that the first one offers.

    The order of the brokers is random, and Kafka's tool also lists the APIs that kcluster lacks."""
    offered = re.sub(r"\t.*: UNSUPPORTED,?\n|,(?=\n)", "", stdout)
    brokers = sorted(offered.split("\n)\n"))
    first_lines = [broker.partition("\n")[0] for broker in brokers]
    return "\n".join([*first_lines, brokers[-1].partition("\n")[2]])


CASES = [
    Case("kafka-broker-api-versions", mask=offered_apis),
    Case(
        "kafka-broker-api-versions --command-config c",
        [dead_broker],
        files={"c": "client.id=a"},
        mask=offered_apis,
    ),
]
