"""Made-up histories of a share group with the delivery limit 3. Its partition has ten records, from
offset 100 on."""

from __future__ import annotations

import pytest

from kcluster.tools.chaos.load.record_generator import EMPTY, OTHER
from kcluster.tools.chaos.load.send_outcomes import LoadMetrics
from kcluster.tools.chaos.load.share_deliveries import DeliveryTracker
from kcluster.tools.chaos.load_checks.check_result import CheckResult
from kcluster.tools.chaos.load_checks.share_groups import (
    FinalLog,
    check_deliveries,
    should_always_release,
    should_release,
)
from kcluster.tools.chaos.reports import html_page, wording
from kcluster.tools.chaos.reports.report import LoadReport, ShareCounts, make_report
from tests.support.chaos.reports import exit_code_of, failed_cases, run_with, small

ORDINARY = 104
POISON = 107
TOKENS = list(range(10))


class History(DeliveryTracker):
    def __init__(self, *, without: int = -1) -> None:
        """All records are accepted at their first delivery, except the one at offset `without`."""
        super().__init__([100, 0], 1_000)
        for offset in set(range(100, 110)) - {without}:
            self.deliver(offset, 1)
            self.accept(offset)

    def deliver(self, offset: int, count: int, fetch: int | None = None) -> None:
        self.on_delivery(0, range(offset, offset + 1), count, fetch or self.on_fetch_start([0]))
        self.on_fetch_response([0])

    def accept(self, offset: int) -> None:
        self.on_accept_start(0, offset)
        self.on_accept_confirmed(0, offset, offset)

    def report(
        self,
        log: FinalLog = FinalLog(TOKENS, 0, 110),  # noqa: B008 - immutable
        *,
        is_unclean: bool = False,
    ) -> LoadReport:
        result = CheckResult()
        share = check_deliveries(result, "jobs", self, [log, FinalLog([], 0, 0)], 3)
        metrics = LoadMetrics(2)
        metrics.sent = metrics.acknowledged = len(TOKENS)
        return make_report(
            load=small().load,
            metrics=metrics,
            result=result,
            replicas=small().replicas,
            notes=[],
            repeated=0,
            is_settled=True,
            share=share,
            has_lost_share_state=is_unclean,
        )


def found(report: LoadReport) -> dict[str, list[str]]:
    return {
        name: [text.split()[0] for text in anomaly.examples]
        for name, anomaly in report.anomalies.items()
    }


def test_a_record_may_be_archived_after_its_last_permitted_delivery() -> None:
    history = History(without=POISON)
    history.deliver(POISON, 3)
    report = history.report()
    assert (exit_code_of(report), report.share) == (0, ShareCounts(3, accepted=9, archived=1))
    assert "proven" not in wording.verdict_sentence(report)


def test_a_delivery_after_a_confirmed_acceptance_is_found() -> None:
    history = History()
    history.deliver(ORDINARY, 2)
    history.accept(ORDINARY)
    assert found(history.report()) == {"delivered-after-accept": ["jobs-0@104"]}


def test_a_delivery_in_the_response_that_confirms_the_acceptance_is_found() -> None:
    history = History(without=ORDINARY)
    history.on_delivery(
        0, range(104, 105), 2, history.on_fetch_start([0]), [range(100, 102), range(103, 106)]
    )
    history.accept(ORDINARY)
    assert found(history.report()) == {"delivered-after-accept": ["jobs-0@104"]}


def test_a_late_response_to_a_fetch_from_before_the_confirmation_is_no_anomaly() -> None:
    history = History(without=ORDINARY)
    early = history.on_fetch_start([0])
    history.deliver(ORDINARY, 2)
    history.accept(ORDINARY)
    history.deliver(ORDINARY, 1, early)
    assert found(history.report()) == {}


def test_a_record_may_come_again_after_an_acceptance_with_an_unknown_result() -> None:
    history = History(without=ORDINARY)
    history.deliver(ORDINARY, 1)
    history.on_accept_start(0, ORDINARY)
    report = history.report()
    assert (exit_code_of(report), report.share) == (0, ShareCounts(3, 9, probably_accepted=1))
    assert wording.verdict_sentence(report) == (
        "9 records accepted, or archived at the delivery limit; for 1 more, that cannot be proven"
    )
    history.deliver(ORDINARY, 2)
    history.accept(ORDINARY)
    assert (exit_code_of(history.report()), history.report().share) == (0, ShareCounts(3, 10))


def test_a_refused_acceptance_does_not_excuse_a_skipped_record() -> None:
    history = History(without=ORDINARY)
    history.deliver(ORDINARY, 1)
    history.on_accept_start(0, ORDINARY)
    history.on_accept_refused(0, ORDINARY, ORDINARY)
    assert found(history.report()) == {"archived-early": ["jobs-0@104"]}


def test_a_delivery_count_above_the_limit_is_found() -> None:
    history = History(without=POISON)
    history.deliver(POISON, 4)
    assert found(history.report()) == {"delivered-too-often": ["jobs-0@107"]}


@pytest.mark.parametrize(
    ("offset", "delivery_count", "lost", "code", "outcome"),
    [
        (POISON, 2, 0, 11, None),
        (POISON, 2, 1, 0, "probably_archived"),
        (POISON, 1, 1, 11, None),
        (POISON, 0, 3, 10, "unexplained"),
        (ORDINARY, 0, 2, 11, None),
        (ORDINARY, 0, 3, 10, "unexplained"),
        (ORDINARY, 2, 1, 10, "unexplained"),
    ],
)
def test_each_lost_response_of_its_partition_excuses_one_missing_delivery(
    offset: int, delivery_count: int, lost: int, code: int, outcome: str | None
) -> None:
    assert should_always_release(POISON - 100)
    history = History(without=offset)
    if delivery_count:
        history.deliver(offset, delivery_count)
    for partitions in [[0, 1]] * lost + [[1]] * 5:
        history.on_fetch_start(partitions)
    report = history.report()
    assert exit_code_of(report) == code
    assert report.share == ShareCounts(3, 9, **({outcome: 1} if outcome else {}))
    assert found(report) == ({} if outcome else {"archived-early": [f"jobs-0@{offset}"]})


def test_a_record_that_the_group_has_not_passed_makes_the_verdict_incomplete() -> None:
    report = History(without=ORDINARY).report(FinalLog(TOKENS, 0, ORDINARY))
    assert (exit_code_of(report), report.share) == (10, ShareCounts(3, 9, unfinished=1))
    assert "not every record" in wording.verdict_sentence(report)
    assert "<dt>unfinished</dt><dd>1" in html_page.render_html(run_with(report))


@pytest.mark.parametrize(
    "log",
    [
        FinalLog([EMPTY, *TOKENS[1:]], 0, 110),
        FinalLog([OTHER, *TOKENS[1:]], 0, 110),
        FinalLog(TOKENS, 101, 110),
    ],
)
def test_markers_records_of_others_and_deleted_records_need_no_delivery(log: FinalLog) -> None:
    report = History(without=100).report(log)
    assert (exit_code_of(report), report.share) == (0, ShareCounts(3, 9))


def test_an_anomaly_fails_a_case_unless_the_state_topic_had_an_unclean_election() -> None:
    history = History(without=ORDINARY)
    [failure] = failed_cases(run_with(history.report())).values()
    assert failure.tag == "failure" and failure.attrib["message"].endswith(": archived-early")
    assert exit_code_of(history.report(is_unclean=True)) == 0


def test_offsets_beyond_the_bound_take_no_memory() -> None:
    history = History()
    history.on_delivery(0, range(1 << 40), 1, 0)
    assert len(history.partitions[0].confirmed) == 1_000


def test_members_release_a_few_records_once_and_fewer_records_always() -> None:
    """Without these, a load would test neither a second delivery nor the delivery limit."""
    record_ids = [OTHER, *range(500)]
    released_first = [record_id for record_id in record_ids if should_release(record_id, 1)]
    released_again = [record_id for record_id in record_ids if should_release(record_id, 2)]
    assert len(released_first) == 11
    assert released_again == [POISON - 100]
