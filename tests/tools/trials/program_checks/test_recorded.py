"""The checker on the histories of real runs.

Each file is what `test-app` has kept of a service in examples/shipping, with its first ten orders,
and without what the service has printed.
"""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace

from kcluster.tools.trials.printing.history_file import load_histories
from kcluster.tools.trials.program_checks.history import History, InputGiven
from kcluster.tools.trials.program_checks.results import FindingKind
from kcluster.tools.trials.program_checks.run_comparison import find_reference
from kcluster.tools.trials.program_checks.verdict import judge


def recorded(service):
    return load_histories(Path(__file__).with_name("recorded") / f"{service}.json.gz")


def at_least_once(histories):
    options = replace(histories.options, failing_kinds=frozenset({FindingKind.LOST}))
    return replace(histories, options=options)


@pytest.mark.parametrize(
    ("service", "title", "kind", "point"),
    [
        ("shipping", "hold-one", "lost", "Produce to shipments waited"),
        ("shipping_fixed", "no-commit", "duplicates", "Produce to shipments took effect"),
        ("storing", "refuse ($DATABASE_URL)", "lost", "connect, the 1st of 5 requests"),
    ],
)
def test_a_recorded_service_has_its_finding(service, title, kind, point):
    report = judge(recorded(service))
    [finding] = next(trial.findings for trial in report.trials if trial.title == title)
    assert (report.verdict, finding.kind) == ("broken", kind)
    assert finding.point.startswith(point)


def test_no_run_of_a_right_service_passes_without_one_of_its_orders():
    histories = at_least_once(recorded("shipping_fixed"))
    assert judge(histories).verdict == "ok"
    for history in (history for history in histories.trials if not history.abandoned):
        results = history.results["shipments"]
        for order in {result.fields["value.order"] for result in results}:
            rest = [result for result in results if result.fields["value.order"] != order]
            history.results["shipments"] = rest
            assert judge(histories).verdict != "ok"
        history.results["shipments"] = results


@pytest.mark.parametrize("service", ["shipping", "shipping_fixed", "storing"])
def test_a_later_end_of_each_run_changes_no_finding(service):
    def findings(histories):
        trials = judge(histories).trials
        return [[(finding.kind, finding.count) for finding in trial.findings] for trial in trials]

    histories = recorded(service)
    for history in histories.trials:
        history.events[-1:] = [replace(end, at_s=end.at_s + 600) for end in history.events[-1:]]
    assert findings(histories) == findings(recorded(service))


@pytest.mark.parametrize(("lacks_them", "verdict"), [(False, "broken"), (True, "incomplete")])
@pytest.mark.parametrize("service", ["shipping", "storing"])
def test_a_loss_counts_unless_a_later_reference_lacks_the_same(service, lacks_them, verdict):
    histories = at_least_once(recorded(service))
    for history in (history for history in histories.trials if not history.abandoned):
        given = InputGiven(at_s=0, lines=history.lines_given())
        results = {} if lacks_them else find_reference(histories.references, given.lines).results
        histories.references.append(History(events=[given], results=results))
    assert judge(histories).verdict == verdict
