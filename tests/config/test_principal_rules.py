"""`ssl.principal.mapping.rules`, with the results of Kafka's `SslPrincipalMapper`."""

from __future__ import annotations

import re

import pytest

from kcluster.config.principal_rules import parse_rules, user_of_subject
from tests.support.config.user_cases import MAPPED, REFUSED, UNSUPPORTED


@pytest.mark.parametrize(("rules", "subject", "user"), MAPPED)
def test_a_subject_names_the_user_that_it_names_in_kafka(
    rules: str, subject: str, user: str
) -> None:
    if user == REFUSED:
        with pytest.raises(ValueError, match=r"Invalid|no rule"):
            user_of_subject(parse_rules(rules), subject)
    else:
        assert user_of_subject(parse_rules(rules), subject) == user


@pytest.mark.parametrize(("rules", "subject", "why"), UNSUPPORTED)
def test_what_could_name_another_user_than_in_kafka_is_refused(
    rules: str, subject: str, why: str
) -> None:
    with pytest.raises(ValueError, match=re.escape(why)):
        user_of_subject(parse_rules(rules), subject)
