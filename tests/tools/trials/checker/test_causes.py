"""A program's library is recognised, and its cure has all that the library needs."""

from __future__ import annotations

import pytest

from kcluster.tools.trials.checker import causes
from kcluster.tools.trials.checker.causes import SPRING, ClientProfile, FindingCause
from kcluster.wire.bus.monitoring import ClientConnection

GO_READER = "app@host (github.com/segmentio/kafka-go)"
JAVA = "apache-kafka-java"
SPRING_LINE = "INFO [ntainer#0-0-C-1] o.s.k.l.KafkaMessageListenerContainer : partitions assigned"
CAUSES = [each for each in vars(causes).values() if isinstance(each, FindingCause)]


def usage(library: str, acks: int = -1) -> ClientProfile:
    return ClientProfile(library, library, acks, False, False, "read_uncommitted")


@pytest.mark.parametrize(
    ("client_id", "software", "name", "library"),
    [
        ("aiokafka-producer-1", "", "", "aiokafka"),
        ("billing", "", "aiokafka-0.14.0", "aiokafka"),
        ("sarama", "", "", "Sarama"),
        ("billing", "sarama", "", "Sarama"),
        ("producer-1", JAVA, "java -jar billing.jar", "Java"),
        ("producer-1", JAVA, ":: Spring Boot ::", "Java"),
        ("producer-1", JAVA, SPRING_LINE, SPRING),
        ("producer-1", JAVA, "java -cp lib/spring-kafka-4.0.0.jar Billing", SPRING),
        ("app-StreamThread-1-producer", JAVA, SPRING_LINE, "Kafka Streams"),
        ("rdkafka", "librdkafka", SPRING_LINE, "librdkafka"),
        ("billing", "", "the token is aKgoX, and librdkafka is not installed", ""),
    ],
)
def test_a_library_is_recognised(client_id: str, software: str, name: str, library: str) -> None:
    client = ClientConnection(1, "127.0.0.1", client_id, software)
    assert ClientProfile.from_connection(client, [name]).library == library


@pytest.mark.parametrize(
    ("client_id", "software", "names", "library"),
    [
        ("", "", [GO_READER, "range"], "kafka-go"),
        ("billing", "", ["billing", "RoundRobinAssigner"], "KafkaJS"),
        ("billing", "", ["billing", "roundrobin"], ""),
        ("billing", "kgo", [GO_READER], "franz-go"),
        ("billing", "sarama", [GO_READER], "Sarama"),
        ("rdkafka", "confluent-kafka-go", [], "librdkafka"),
        ("app-StreamThread-1-producer", "apache-kafka-java", [], "Kafka Streams"),
    ],
)
def test_other_names_identify_only_a_library_that_sends_none(
    client_id: str, software: str, names: list[str], library: str
) -> None:
    client = ClientConnection(1, "127.0.0.1", client_id, software)
    assert ClientProfile.from_connection(client, names).library == library


@pytest.mark.parametrize("cause", [causes.NO_IDEMPOTENCE, causes.REPLAY])
@pytest.mark.parametrize(
    ("library", "words"),
    [("librdkafka", "acks=all"), ("aiokafka", 'acks="all"'), ("Sarama", "WaitForAll")],
)
def test_a_cure_with_idempotence_names_acks_where_they_are_weak(
    cause: FindingCause, library: str, words: str
) -> None:
    assert words in cause.fix_for([usage(library, 0)])
    assert words in cause.fix_for([usage(library), usage(library, 1)])
    assert words not in cause.fix_for([usage(library)])


@pytest.mark.parametrize("cause", [each for each in CAUSES if "Java" in each.library_fixes])
def test_a_cure_for_java_also_has_that_for_spring(cause: FindingCause) -> None:
    assert cause.fix_for([usage("Java")]).startswith(cause.library_fixes["Java"])
    assert cause.fix_for([usage("Java")]).endswith(cause.library_fixes[SPRING])


def test_spring_gets_its_own_cure_although_it_was_first_seen_as_java() -> None:
    cause = causes.IGNORED_ERROR
    assert cause.fix_for([usage("Java"), usage(SPRING)]) == cause.library_fixes[SPRING]


def test_each_cure_belongs_to_a_library_that_can_be_recognised() -> None:
    known = {*causes.LIBRARIES.values(), SPRING}
    assert {library for cause in CAUSES for library in cause.library_fixes} <= known
