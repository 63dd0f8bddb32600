"""A fix says what has to be true, and then has what the library or framework needs."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace

from kcluster.tools.trials.program_checks import causes, libraries
from kcluster.tools.trials.program_checks.causes import FindingCause
from kcluster.tools.trials.program_checks.fixes import WORDS, Change
from kcluster.tools.trials.program_checks.libraries import FRAMEWORKS, SPRING, ClientProfile
from kcluster.tools.trials.request_shapes import Protocol

CAUSES = [cause for cause in vars(causes).values() if isinstance(cause, FindingCause)]
LOSSES = [
    causes.EARLY_COMMIT,
    causes.IGNORED_ERROR,
    causes.COMMIT_AT_SHUTDOWN,
    causes.COMMIT_BEFORE_RESPONSE,
    causes.IGNORED_FAILURE,
    causes.IGNORED_STATUS,
    causes.UNSTORED,
]


def usage(name: str, acks: int = -1, version: str = "") -> ClientProfile:
    """Return a client of this library or framework that reads and writes."""
    library, framework = (FRAMEWORKS[name][0], name) if name in FRAMEWORKS else (name, "")
    return ClientProfile(
        library=library,
        software="",
        acks=acks,
        is_idempotent=False,
        is_transactional=False,
        isolation_level="read_uncommitted",
        framework=framework,
        version=version,
    )


@pytest.mark.parametrize("name", ["", *WORDS])
def test_each_fix_begins_with_what_has_to_be_true(name: str) -> None:
    for cause in CAUSES:
        assert cause.fix_for([usage(name, acks=1)]).startswith(cause.fix)
        assert not re.search(r"\(\)|\w=\w", cause.fix)


@pytest.mark.parametrize("name", WORDS)
def test_each_loss_has_words_of_each_library_and_framework(name: str) -> None:
    for cause in LOSSES:
        assert f"; with {name}: " in cause.fix_for([usage(name)])


@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_a_framework_is_not_told_to_do_what_it_does_itself(framework: str) -> None:
    for cause in CAUSES:
        fix = cause.fix_for([usage(framework)])
        assert not re.search(r"eachMessage|commit(Sync)?\(\)|enable.auto.commit", fix)


@pytest.mark.parametrize(
    ("name", "cause", "words"),
    [
        ("Flink", causes.EARLY_COMMIT, "setDeliveryGuarantee(DeliveryGuarantee.AT_LEAST_ONCE)"),
        ("Flink", causes.REPLAY, "setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)"),
        ("Spark", causes.LATEST, "startingOffsets=earliest"),
        ("Kafka Connect", causes.UNCOMMITTED, "consumer.override.isolation.level=read_committed"),
        ("kafka-go", causes.COMMIT_BEFORE_RESPONSE, "FetchMessage"),
        ("kafka-go", causes.IGNORED_FAILURE, "FetchMessage"),
        ("", causes.LATEST, "with most libraries: set auto.offset.reset=earliest"),
    ],
)
def test_a_fix_has_the_words_of_the_program(name: str, cause: FindingCause, words: str) -> None:
    assert words in cause.fix_for([usage(name)])


@pytest.mark.parametrize(
    ("name", "version", "cause", "words"),
    [
        ("Kafka Streams", "3.9.1", causes.MALFORMED, "set default.deserialization.exception"),
        ("Kafka Streams", "7.9.0-ccs", causes.MALFORMED, "set default.deserialization.exception"),
        ("Kafka Streams", "2.8.2", causes.MALFORMED, "set default.deserialization.exception"),
        ("Kafka Streams", "4.0.0", causes.MALFORMED, "set deserialization.exception"),
        ("Kafka Streams", "8.0.0-ce", causes.MALFORMED, "set deserialization.exception"),
        ("Kafka Streams", "unknown", causes.MALFORMED, "set deserialization.exception"),
        ("Kafka Streams", "3.0.0", causes.REPLAY, "=exactly_once_v2$"),
        ("Kafka Streams", "2.8.2", causes.REPLAY, "=exactly_once$"),
        ("FastStream", "0.5.48", causes.EARLY_COMMIT, "auto_commit=False and retry=True"),
        ("FastStream", "0.10.0", causes.EARLY_COMMIT, "ack_policy=AckPolicy.NACK_ON_ERROR"),
    ],
)
def test_a_fix_has_the_settings_of_the_release(
    name: str, version: str, cause: FindingCause, words: str
) -> None:
    assert re.search(words, cause.fix_for([usage(name, version=version)]))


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


def test_a_cure_for_java_also_has_that_for_spring() -> None:
    fix = causes.IGNORED_ERROR.fix_for([usage("Java")])
    assert WORDS["Java"][Change.COMMIT_AFTER_WRITE] in fix
    assert fix.endswith(f"; with {SPRING}: {WORDS[SPRING][Change.COMMIT_AFTER_WRITE]}")


@pytest.mark.parametrize("name", ["", "librdkafka", "Java", "kafka-python", "aiokafka", "franz-go"])
@pytest.mark.parametrize("cause", [*LOSSES, causes.REPLAY])
def test_a_fix_turns_off_automatic_commits_unless_they_are_off(name, cause) -> None:
    setting = r"(?i)auto.?commit"
    assert re.search(setting, cause.fix_for([usage(name)]))
    assert not re.search(setting, cause.fix_for([usage(name)], has_manual_commits=True))


@pytest.mark.parametrize("name", ["", *WORDS])
def test_a_program_without_commits_is_told_of_its_own_position(name: str) -> None:
    for cause in [*LOSSES, causes.REPLAY]:
        fix = cause.fix_for([usage(name)], has_commits=False)
        if name in FRAMEWORKS:
            assert fix == cause.fix_for([usage(name)])
        elif cause is causes.REPLAY:
            assert "continue from that group's offsets" in fix
            assert not re.search(r"(?i)auto.?commit", fix)
        else:
            assert fix.endswith("to commit means to save its own position")


def test_only_a_framework_has_more_to_do_if_commits_are_manual() -> None:
    cause = causes.IGNORED_FAILURE
    assert cause.fix_for([usage("librdkafka")], has_manual_commits=True) == cause.fix
    assert "DefaultErrorHandler" in cause.fix_for([usage(SPRING)], has_manual_commits=True)


def test_a_transactional_producer_is_not_told_to_become_one() -> None:
    client = usage(libraries.JAVA)
    assert "transactional.id" in causes.OUTSIDE.fix_for([client])
    assert "transactional.id" not in causes.OUTSIDE.fix_for(
        [replace(client, is_transactional=True)]
    )


def test_all_that_can_be_recognised_has_words() -> None:
    names = {*libraries.SOFTWARE_NAMES.values(), *(sign.name for sign in libraries.SIGNS)}
    assert names == WORDS.keys()


def test_a_program_without_a_producer_is_not_told_to_flush_one():
    consumer = usage(libraries.LIBRDKAFKA, acks=None)
    fix = causes.EARLY_COMMIT.fix_for([consumer])
    assert "commit()" in fix
    assert "flush" not in fix


DIALECTS = {
    Protocol.POSTGRES: "ON CONFLICT",
    Protocol.MYSQL: "ON DUPLICATE KEY",
    Protocol.REDIS: "Lua script|HSETNX",
}


@pytest.mark.parametrize("protocol", Protocol)
def test_a_fix_has_the_words_of_no_other_store_than_that_of_the_program(protocol) -> None:
    fixes = "\n".join(cause.fix_for([], protocols=[protocol]) for cause in CAUSES)
    for other, words in DIALECTS.items():
        assert bool(re.search(words, fixes)) is (other is protocol)
    assert protocol is not Protocol.REDIS or not re.search("INSERT|UPDATE|WHERE", fixes)
