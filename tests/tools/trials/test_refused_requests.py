"""The report names what the brokers have refused without a fault."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks import refusals
from kcluster.tools.trials.program_checks.history import History
from kcluster.wire.bus.monitoring import RefusedRequest
from tests.support.trials import COUNT, Scripted, results

OLD_COMMIT = RefusedRequest(
    client_id="sarama",
    api="OffsetCommit",
    version=1,
    error="",
    topic="",
    description="OffsetCommit v1, which Kafka 4.0 removed",
)
TOO_LARGE = replace(
    OLD_COMMIT,
    api="Produce",
    error="MESSAGE_TOO_LARGE",
    description="Produce to out, with MESSAGE_TOO_LARGE",
)
NEW_TOPIC = replace(
    OLD_COMMIT, api="CreateTopics", description="CreateTopics v0, which Kafka 4.0 removed"
)
TIMED_OUT = Unhealthy("the program has committed only nothing", "", "--timeout 5m")


@pytest.mark.parametrize(
    ("request_", "served", "counts"),
    [
        (OLD_COMMIT, ("sarama", "OffsetCommit"), False),
        (OLD_COMMIT, ("rdkafka", "OffsetCommit"), True),
        (OLD_COMMIT, ("sarama", "Fetch"), True),
        (TOO_LARGE, ("sarama", "Produce"), True),
    ],
)
def test_a_version_does_not_count_if_the_same_client_has_used_another(request_, served, counts):
    history = History(refused_requests={request_}, served_requests={served})
    assert refusals.refused_requests([history]) == [request_] * counts


@pytest.mark.parametrize("request_", [OLD_COMMIT, TOO_LARGE])
def test_a_refusal_that_could_hide_a_loss_leaves_no_verdict(app: Scripted, request_):
    app.refused = {request_}
    code, printed, _ = app.command()
    assert code == 10
    assert printed.splitlines()[0] == f"no verdict: the brokers have refused {request_.description}"
    assert printed.count(request_.description) == 1
    assert set(app.started) == {"reference"}


def test_a_client_that_cannot_work_is_not_advised_to_wait_longer(app: Scripted):
    app.refused = {OLD_COMMIT}
    app.references = [TIMED_OUT] * 2
    code, report = app.report()
    assert (code, report["refused_requests"]) == (10, [OLD_COMMIT.description])
    assert report["problem"].splitlines() == [
        "the brokers have refused OffsetCommit v1, which Kafka 4.0 removed",
        TIMED_OUT.what,
    ]
    assert "newer release" in report["hint"]


@pytest.mark.parametrize(("references", "code"), [([results()] * 2, 0), ([TIMED_OUT] * 2, 10)])
def test_a_harmless_refusal_is_only_named(app: Scripted, references, code):
    app.refused = {NEW_TOPIC}
    app.references = references
    exit_code, printed, _ = app.command()
    assert exit_code == code
    assert f"without a fault, the brokers have refused {NEW_TOPIC.description}" in printed


@pytest.mark.parametrize("trial", ["hold-one", "deploy"])
@pytest.mark.parametrize(
    ("request_", "first", "code"), [(OLD_COMMIT, 0, 10), (OLD_COMMIT, 1, 11), (TOO_LARGE, 0, 0)]
)
def test_a_commit_that_is_refused_only_in_a_trial_leaves_no_verdict(
    app: Scripted, trial, request_, first, code
):
    app.leaves(trial, results(range(first, COUNT)), refused_requests={request_})
    exit_code, report = app.report()
    assert (exit_code, report["refused_requests"]) == (code, [request_.description])
