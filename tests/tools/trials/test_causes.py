"""A finding gets the cure that fits the program's library and its kind of group."""

from __future__ import annotations

import pytest

from kcluster.tools.trials import causes, verdict
from kcluster.tools.trials.catalog import ROWS
from kcluster.tools.trials.result_comparison import FindingKind, ResultDifference
from kcluster.wire.bus.monitoring import ClientConnection

GO_READER = "app@host (github.com/segmentio/kafka-go)"


def writer(client_id: str = "", software: str = "", *, is_idempotent: bool) -> ClientConnection:
    return ClientConnection(
        1, "127.0.0.1", client_id, software, acks=-1, is_idempotent=is_idempotent
    )


def cause_of(trial: str, kind: FindingKind, usage: causes.ClientProfile) -> causes.FindingCause:
    row = next(row for row in ROWS if row.name == trial)
    return verdict.diagnose_difference(
        row, ResultDifference(kind, "out", 1, []), [usage], True, has_feed=False
    )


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
    client = writer(client_id, software, is_idempotent=False)
    assert causes.ClientProfile.from_connection(client, names).library == library


@pytest.mark.parametrize(
    ("trial", "is_idempotent", "cause"),
    [
        ("overtake", False, causes.NO_IDEMPOTENCE),
        ("overtake", True, causes.OUT_OF_TURN),
        ("refuse", False, causes.OUT_OF_TURN),
    ],
)
def test_idempotence_is_the_cure_of_a_wrong_order_only_where_the_producer_retries(
    trial: str, is_idempotent: bool, cause: causes.FindingCause
) -> None:
    usage = causes.ClientProfile.from_connection(writer(is_idempotent=is_idempotent))
    assert cause_of(trial, FindingKind.REORDERED, usage) is cause


@pytest.mark.parametrize(
    ("trial", "kind"),
    [
        ("hold-one", FindingKind.LOST),
        ("refuse", FindingKind.LOST),
        ("no-commit", FindingKind.DUPLICATES),
    ],
)
def test_a_share_group_is_told_nothing_of_offsets_and_commits(
    trial: str, kind: FindingKind
) -> None:
    usage = causes.ClientProfile.from_connection(writer(software="librdkafka", is_idempotent=True))
    text = " ".join(causes.explain_cause(cause_of(trial, kind, usage), [usage], True))
    assert "acknowledg" in text
    assert "offset" not in text
    assert "commit" not in text
