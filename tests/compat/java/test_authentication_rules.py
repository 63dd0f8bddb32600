"""Kafka's own classes give the answers that the tables of the quick tests expect."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from tests.compat.java import tools
from tests.support.config.user_cases import MAPPED, REFUSED, SUPER_USERS, UNSUPPORTED
from tests.support.core.sasl import first_messages

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.timeout(300)]

Ask = Callable[[Iterable[tuple[str, ...]]], list[str]]


@pytest.fixture(scope="module")
def ask(tmp_path_factory: pytest.TempPathFactory) -> Ask:
    source = Path(__file__).with_name("SignInRules.java")
    classes = tools.compiled(source, tmp_path_factory.mktemp("classes"))

    def answers(questions: Iterable[tuple[str, ...]]) -> list[str]:
        lines = (" ".join(word.encode().hex() for word in words) for words in questions)
        done = subprocess.run(
            tools.java("SignInRules", classes=classes),
            input="\n".join(lines),
            capture_output=True,
            text=True,
            check=True,
        )
        return [bytes.fromhex(line).decode() for line in done.stdout.splitlines()]

    return answers


@pytest.mark.parametrize(
    ("question", "cases"),
    [
        ("scram", first_messages.SCRAM),
        ("oauthbearer", first_messages.OAUTHBEARER),
        ("super.users", SUPER_USERS),
    ],
)
def test_kafka_accepts_the_same_texts(ask: Ask, question: str, cases: dict[str, bool]) -> None:
    accepted = [answer == "accepted" for answer in ask((question, text) for text in cases)]
    assert dict(zip(cases, accepted, strict=True)) == cases


def test_kafka_maps_each_subject_to_the_same_user(ask: Ask) -> None:
    users = ask(("rules", rules, subject) for rules, subject, _ in [*MAPPED, *UNSUPPORTED])
    assert [(*case[:2], user) for case, user in zip(MAPPED, users, strict=False)] == MAPPED
    assert REFUSED not in users[len(MAPPED) :]
