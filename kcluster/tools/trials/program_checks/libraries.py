"""Recognises the client libraries of a program, and the framework that it uses on top of them.

A wrong name is worse than none. So a sign is a whole name that a library generates, or a line in
its own log format, and never a word that a user could have put into a name or a message.

A run only collects the signs, which come at different times. `identify_clients` applies all of them
at once, so that one client never gets two names.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from kcluster.wire.bus.monitoring import ClientConnection

JAVA: Final = "Java"
LIBRDKAFKA: Final = "librdkafka"
AIOKAFKA: Final = "aiokafka"
KAFKA_PYTHON: Final = "kafka-python"
KAFKAJS: Final = "KafkaJS"
KAFKA_GO: Final = "kafka-go"
FRANZ_GO: Final = "franz-go"
SARAMA: Final = "Sarama"

STREAMS: Final = "Kafka Streams"
FLINK: Final = "Flink"
SPARK: Final = "Spark"
CONNECT: Final = "Kafka Connect"
SPRING: Final = "Spring Kafka"
NESTJS: Final = "NestJS"
FASTSTREAM: Final = "FastStream"

UNKNOWN: Final = "an unknown library"

SOFTWARE_NAMES: Final = {
    "apache-kafka-java": JAVA,
    "librdkafka": LIBRDKAFKA,
    "confluent-kafka": LIBRDKAFKA,
    "aiokafka": AIOKAFKA,
    "kafka-python": KAFKA_PYTHON,
    "kgo": FRANZ_GO,
    "sarama": SARAMA,
}
"""Each library by the beginning of the software name that it sends (KIP-511)."""

FRAMEWORKS: Final = {
    STREAMS: (JAVA,),
    FLINK: (JAVA,),
    SPARK: (JAVA,),
    CONNECT: (JAVA,),
    SPRING: (JAVA,),
    NESTJS: (KAFKAJS,),
    FASTSTREAM: (AIOKAFKA, LIBRDKAFKA),
}
"""The libraries under each framework. If a program has two frameworks, the first in this table
counts: a Spring application may run Kafka Streams, which then does the reading and writing."""


class Place(enum.Enum):
    CLIENT_ID = enum.auto()
    GROUP_ID = enum.auto()
    ASSIGNOR = enum.auto()
    ARGUMENT = enum.auto()
    """An argument in the program's command line."""
    OUTPUT = enum.auto()
    """The start of what the program has printed."""


class Sign(NamedTuple):
    name: str
    """The library or framework that the sign shows."""
    place: Place
    pattern: str
    """A regular expression. Its group `version`, if it has one, is the release."""


_UUID: Final = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_FASTSTREAM_ID: Final = r"^faststream-(?P<version>\d+\.\d+\.\w+)$"  # SERVICE_NAME in __about__.py

SIGNS: Final = (
    # These libraries send no software name, or not in each release or on each connection.
    Sign(AIOKAFKA, Place.CLIENT_ID, r"^aiokafka-(producer-)?\d"),
    Sign(KAFKA_PYTHON, Place.CLIENT_ID, r"^kafka-python-(producer-)?\d"),
    Sign(SARAMA, Place.CLIENT_ID, r"^sarama$"),
    Sign(SARAMA, Place.CLIENT_ID, r"^watermill$"),  # Watermill's DefaultSaramaSubscriberConfig
    Sign(FRANZ_GO, Place.CLIENT_ID, r"^kgo$"),
    Sign(KAFKA_GO, Place.CLIENT_ID, r"\(github\.com/segmentio/kafka-go\)$"),  # DefaultClientID
    Sign(KAFKAJS, Place.CLIENT_ID, r"^kafkajs$"),
    Sign(KAFKAJS, Place.ASSIGNOR, r"^RoundRobinAssigner$"),
    Sign(KAFKAJS, Place.OUTPUT, r'"logger":"kafkajs"'),  # loggers/index.js
    # The other library of FastStream, confluent-kafka, always sends its name.
    Sign(AIOKAFKA, Place.CLIENT_ID, _FASTSTREAM_ID),
    Sign(FASTSTREAM, Place.CLIENT_ID, _FASTSTREAM_ID),
    # StreamThread.create and ClientUtils.consumerClientId
    Sign(STREAMS, Place.CLIENT_ID, r"-StreamThread-\d+-(consumer|producer)$"),
    # KafkaSourceEnumerator.getKafkaAdminClient
    Sign(FLINK, Place.CLIENT_ID, r"-enumerator-admin-client$"),
    # The Java client names a consumer after its group: KafkaSourceProvider.kafkaParamsForExecutors
    Sign(SPARK, Place.CLIENT_ID, rf"^consumer-spark-kafka-source-{_UUID}-"),
    # Worker.baseProducerConfigs and baseConsumerConfigs, with the connector and the task
    Sign(CONNECT, Place.CLIENT_ID, r"^connector-(consumer|producer)-.+-\d+$"),
    # Brokers cannot tell Spring Kafka from the Java client. Its container logs each assignment.
    Sign(SPRING, Place.ARGUMENT, r"\bspring-kafka-\d[\w.-]*\.jar\b"),
    Sign(SPRING, Place.OUTPUT, r"\bKafkaMessageListenerContainer\b"),
    # ServerKafka appends "-server" to its ids, as a user of KafkaJS may do too. So only its default
    # ids count, and the name under which it logs. A NestJS application that uses KafkaJS itself has
    # none of these.
    Sign(NESTJS, Place.CLIENT_ID, r"^nestjs-consumer-server$"),
    Sign(NESTJS, Place.GROUP_ID, r"^nestjs-group-server$"),
    Sign(NESTJS, Place.OUTPUT, r'\[ServerKafka\]|"context":"ServerKafka"'),
)


def find_signs(texts: Mapping[Place, Iterable[str]]) -> dict[str, str]:
    """Return the libraries and frameworks that these texts show, each with its release or ""."""
    signs_by_name = {}
    for sign in SIGNS:
        for text in texts.get(sign.place, ()):
            if match := re.search(sign.pattern, text):
                signs_by_name[sign.name] = match.groupdict().get("version", "")
    return signs_by_name


def _only_library(names: Collection[str]) -> str:
    """Return the one name that is no framework, or "" if there is none or more than one."""
    libraries = [name for name in names if name not in FRAMEWORKS]
    return libraries[0] if len(libraries) == 1 else ""


class ClientProfile(msgspec.Struct, frozen=True, kw_only=True):
    """How one connection of the program writes or reads."""

    library: str
    """Empty if it is not known."""
    software: str
    """The name and the release that the client has sent; empty if it has sent none."""
    acks: int | None
    is_idempotent: bool
    is_transactional: bool
    isolation_level: str
    framework: str = ""
    version: str = ""
    """The release of the framework if its signs show a release, or else the release of the
    library."""

    @classmethod
    def from_connection(cls, client: ClientConnection) -> ClientProfile:
        """Return what a connection shows by itself."""
        names = [
            name for start, name in SOFTWARE_NAMES.items() if client.software.startswith(start)
        ]
        if not client.software:
            names = list(find_signs({Place.CLIENT_ID: [client.client_id]}))
        return cls(
            library=_only_library(names),
            software=f"{client.software} {client.software_version}".strip(),
            acks=client.acks,
            is_idempotent=client.is_idempotent,
            is_transactional=client.is_transactional,
            isolation_level=client.isolation_level,
            version=client.software_version,
        )

    @property
    def release(self) -> tuple[int, int] | None:
        """The major and the minor number of `version`; None if it has none."""
        match = re.match(r"(\d+)\.(\d+)", self.version)
        if not match:
            return None
        # Confluent Platform 7.9 has Kafka 3.9, and 8.0 has Kafka 4.0.
        is_confluent_build = self.version.endswith(("-ccs", "-ce"))
        return int(match[1]) - (4 if is_confluent_build else 0), int(match[2])

    @property
    def may_deliver_markers(self) -> bool:
        """Whether the program may get transaction markers as records.

        A client has to hide them (KIP-98), and the other libraries that kcluster recognises do.
        The Reader of kafka-go does not (its pull request 1446), and only its default client id
        tells it from an unknown library.
        """
        return bool(self.isolation_level) and self.library in (KAFKA_GO, "")

    @property
    def title(self) -> str:
        software = self.software or self.library or UNKNOWN
        return f"{self.framework} on {software}" if self.framework else software

    @property
    def producer_summary(self) -> str:
        kind = "with idempotence" if self.is_idempotent else "without idempotence"
        kind = "in transactions" if self.is_transactional else kind
        return f"{self.title} writes with acks={'all' if self.acks == -1 else self.acks}, {kind}"

    @property
    def consumer_summary(self) -> str:
        return f"{self.title} reads with {self.isolation_level}"


def identify_clients(
    clients: Collection[ClientProfile], signs: Mapping[str, str]
) -> set[ClientProfile]:
    """Complete the clients with the signs of their program. The Writer of kafka-go has no client
    id, for example, and a library may send its software name on only some connections."""
    software_of = {client.library: client.software for client in clients if client.software}
    may_be_nameless = {sign.name for sign in SIGNS}
    library_of_nameless = _only_library(may_be_nameless & {*signs, *software_of})
    identified = set()
    for client in clients:
        library = client.library
        software = client.software
        if not software:
            library = library or library_of_nameless
            software = software_of.get(library, "") if library else ""
        frameworks = [name for name in FRAMEWORKS if name in signs and library in FRAMEWORKS[name]]
        framework = frameworks[0] if frameworks else ""
        version = signs.get(framework) or client.version
        identified.add(
            replace(
                client, library=library, software=software, framework=framework, version=version
            )
        )
    return identified


def describe_clients(clients: Collection[ClientProfile]) -> list[str]:
    """Return sentences about the libraries and settings of the program's clients, as the brokers
    saw them."""
    reads = {client.consumer_summary for client in clients if client.isolation_level}
    writes = {client.producer_summary for client in clients if client.acks is not None}
    return sorted(reads) + sorted(writes)
