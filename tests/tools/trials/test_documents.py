"""The verdict of `kcluster test-app` as text, JSON, JUnit XML and HTML."""

from __future__ import annotations

import json
import signal
from html.parser import HTMLParser
from xml.etree import ElementTree

import pytest

import kcluster
from kcluster.errors import Unhealthy, UsageError
from kcluster.tools.trials.printing import report_text
from kcluster.tools.trials.program_checks import verdict
from kcluster.tools.trials.program_checks.history import CommitExtent
from kcluster.tools.trials.program_checks.results import ResultRecord
from kcluster.tools.trials.runs.run import RunsCancelled
from kcluster.tools.trials.scenario_steps.context import FaultNotTriggered
from kcluster.tools.trials.scheduling import trial_runner
from tests.support.histories import At, SimulatedRun
from tests.support.trials import COUNT, Scripted, results

MARKUP = '<script>&"]]>'
ODD = f"{MARKUP}\x1b[2J\x07\0\r\n\x9b\u202e\uffff"
"""Markup, and characters that a terminal obeys or that XML forbids."""


def with_each_outcome(app: Scripted) -> None:
    app.leaves("hold-one", results(range(2, COUNT)))
    app.leaves("no-commit", results([0, *range(COUNT)]))
    app.raises("overtake", FaultNotTriggered("it wrote nothing"))
    app.raises("leader", FaultNotTriggered("it wrote nothing"))


def with_odd_text(app: Scripted, place: str) -> None:
    """Let the program have `ODD` in its records and field names, or in what it prints."""
    if place == "records":
        app.references = [
            [ResultRecord.parse(0, ODD, ODD, {ODD: run}), *results()] for run in "abc"
        ]
        app.leaves("hold-one", results())
    elif place == "crash":
        app.crashes("garbage", prints=ODD)
    else:
        app.references = [Unhealthy("the program does not read", f"it printed:\n{ODD}")] * 2


def is_plain(text: str) -> bool:
    return text.replace("\n", "").isprintable()


def lines_of(app: Scripted, *options: str) -> list[str]:
    return [" ".join(line.split()) for line in app.command(*options)[1].splitlines()]


def test_a_red_text_has_timelines_and_trials_and_ends_with_the_loss_and_its_fix(app) -> None:
    with_each_outcome(app)
    lines = lines_of(app)
    begin = lines.index("hold-one: lost: 2 in out")
    assert lines[begin + 1 : begin + 4] == [
        'example k0: {"id": 0}',
        'k1: {"id": 1}',
        "timeline 1.0 s it is killed",
    ]
    assert lines.index("warning from no-commit: duplicates: 1 in out") > begin
    assert "".join(line[0] for line in lines[-22:-7]) == "✗!✓✓✓-?✓✓✓✓✓✓✓✓"
    assert lines[-6:-3] == [
        "✗ hold-one: lost: 2 in out",
        'example k0: {"id": 0}',
        "when killed while one write waits",
    ]
    assert lines[-3].startswith("cause likely: offsets are committed while")
    assert lines[-2].startswith("fix commit only after the result is stored")
    assert lines[-1] == "at-least-once failed in hold-one: lost"


def test_trials_that_have_not_run_are_named_in_one_line(app: Scripted, monkeypatch) -> None:
    def run_scenario(setup, *arguments, **more):
        if setup.stops.is_set():
            raise RunsCancelled
        app.run_scenario(setup, *arguments, **more)

    monkeypatch.setattr(trial_runner, "run_scenario", run_scenario)
    app.has_group = False
    app.leaves("refuse", results(range(2, COUNT)))
    lines = lines_of(app, "--jobs", "1")
    assert app.started == ["reference", "reference", "hold-one", "refuse"]
    unfinished = (
        "no-commit, garbage, aborted, leader, overtake, lost-answer, first-commit,"
        " deploy (SIGTERM), deploy (SIGKILL) and outage"
    )
    assert [line for line in lines if line.startswith("-")] == [
        f"- not finished, because a record was lost: {unfinished}",
        "- trials that do not apply: zombie and evict (-o wide has each trial)",
    ]
    app.leaves("refuse", results(range(2, COUNT)))
    wide = "\n".join(lines_of(app, "--jobs", "1", "-o", "wide"))
    assert (wide.count("not finished: "), "not triggered" in wide) == (10, False)
    for form in ("wide", "junit", "html"):
        app.leaves("refuse", results(range(2, COUNT)))
        text = "\n".join(lines_of(app, "--jobs", "1", "-o", form))
        assert f"not finished, because a record was lost: {unfinished}" in text
        assert "could not be tried" not in text


def test_after_ctrl_c_the_text_has_the_results_that_were_still_missing(app, monkeypatch) -> None:
    def run_scenario(setup, *arguments, **more):
        def note(run, text):  # The run notes that it waits for missing results.
            run.setup = setup
            raise RunsCancelled

        monkeypatch.setattr(SimulatedRun, "note", note)
        with pytest.raises(RunsCancelled):
            app.run_scenario(setup, *arguments, **more)
        raise KeyboardInterrupt

    monkeypatch.setattr(trial_runner, "run_scenario", run_scenario)
    app.leaves("hold-one", results(range(2, COUNT)))
    *_, reason, conclusion = lines_of(app, "--trial", "hold-one")
    assert reason.endswith("still lacked 2 results of committed records")
    assert conclusion == "no verdict: the command was interrupted"


def test_ctrl_c_during_the_reference_after_a_loss_keeps_the_loss(app, monkeypatch) -> None:
    def run_reference(setup, *arguments, **more):
        signal.raise_signal(signal.SIGINT)
        assert setup.stops.wait(10)
        raise RunsCancelled

    monkeypatch.setattr(trial_runner, "run_reference", run_reference)
    app.leaves("hold-one", results(range(2, COUNT)))
    assert "✗ hold-one: lost: 2 in out" in lines_of(app, "--trial", "hold-one")


def test_after_ctrl_c_an_unfinished_trial_is_not_said_not_to_apply(app: Scripted) -> None:
    """With one broker, only the first run of `outage` applies."""
    app.has_group = False
    app.raises("outage", KeyboardInterrupt())
    lines = lines_of(app, "--trial", "outage", "--trial", "zombie", "--jobs", "1")
    assert "- trials that do not apply: zombie (-o wide has each trial)" in lines


@pytest.mark.parametrize(
    ("in_trial", "later", "code", "run_count"), [(0, 2, 0, 0), (2, 0, 11, 1), (2, 2, 10, 1)]
)
def test_only_a_loss_is_followed_by_a_run_without_faults(
    app: Scripted, monkeypatch, in_trial: int, later: int, code: int, run_count: int
) -> None:
    def run_reference(*arguments, **more):
        runs.append(app.run_reference(*arguments, **more))
        del runs[-1].results["out"][:later]
        return runs[-1]

    runs = []
    monkeypatch.setattr(trial_runner, "run_reference", run_reference)
    app.leaves("hold-one", results(range(in_trial, COUNT)))
    assert (app.command("--trial", "hold-one")[0], len(runs)) == (code, run_count)


def test_a_green_text_ends_with_a_short_list(app: Scripted, monkeypatch) -> None:
    monkeypatch.setattr(report_text, "GAPS_MAX", 2)
    assert lines_of(app, "--trial", "no-commit", "--results", "out")[-8:] == [
        "covered:",
        "- compared out",
        "- withstood no-commit",
        "NOT covered:",
        "- writes to out never failed",
        "- no database or other service was compared or made to fail",
        "- and 3 more, which -o wide shows",
        "at-least-once held in 1 trial",
    ]


def test_a_text_without_a_verdict_ends_with_the_reasons(app: Scripted) -> None:
    app.raises("overtake", FaultNotTriggered("it wrote nothing"))
    assert lines_of(app)[-2] == "? overtake: not triggered: it wrote nothing"


@pytest.mark.parametrize(("form", "count"), [("table", 1), ("wide", 2)])
def test_only_the_wide_text_explains_a_cause_twice(app: Scripted, form: str, count: int) -> None:
    for trial in ("hold-one", "zombie"):
        app.leaves(trial, results(range(2, COUNT)))
    assert app.command("-o", form)[1].count("  fix ") == count


def test_the_text_says_what_was_not_compared(app: Scripted) -> None:
    app.references = [results(list(range(COUNT)) * 2, at=run) for run in range(3)]
    printed = app.command()[1]
    assert "without the fields that vary: value.at" in printed
    assert "  - fields that vary or are ignored were not compared: value.at\n" in printed
    assert "a duplicate can hide a loss" in printed


@pytest.mark.parametrize("form", ["junit", "html"])
def test_the_verdict_says_what_it_covers(app: Scripted, form: str) -> None:
    printed = app.command("-o", form)[1]
    assert "covered: compared out; made the writes to out fail" in printed
    assert "NOT covered: no database or other service was compared or made to fail" in printed
    printed = app.command("-o", form, "--trial", "no-commit", "--results", "out")[1]
    assert "made the writes" not in printed
    assert "NOT covered: writes to out never failed; no database" in printed
    assert "--results leaves out audit; --trial leaves out 12 trials" in printed


@pytest.mark.parametrize("form", ["table", "junit", "html"])
@pytest.mark.parametrize("code", [0, 10, 11, 130])
def test_each_report_ends_with_the_changed_tables_of_the_real_database(
    app: Scripted, monkeypatch, form: str, code: int
) -> None:
    def judge_with_changes(histories, judge=verdict.judge):
        histories.changed_source_tables = ["shop: public.orders"]
        return judge(histories)

    monkeypatch.setattr(verdict, "judge", judge_with_changes)
    if code == 10:
        app.references = [[], []]
    elif code == 11:
        app.leaves("hold-one", results(range(2, COUNT)))
    elif code == 130:
        app.raises("hold-one", KeyboardInterrupt())
    exit_code, printed, _ = app.command("-o", form, "--trial", "hold-one")
    assert exit_code == code
    assert "(shop: public.orders)" in printed[-200:].rpartition("NOT covered: ")[2]


def test_a_topic_that_is_written_only_under_a_fault_is_named(app: Scripted) -> None:
    lifetime = At(1, commits=CommitExtent.ALL, results={"out": results(), "alerts": results([1])})
    app.lifetimes("refuse", [lifetime])
    code, printed, _ = app.command()
    assert (code, "the program writes to alerts only under faults" in printed) == (0, True)


def test_a_topic_that_the_program_asks_for_in_vain_is_named(app: Scripted) -> None:
    app.missing_topics = ["billing"]
    assert "the program asks for billing, which does not exist" in app.command()[1]


def test_junit_has_a_case_for_each_trial(app: Scripted) -> None:
    with_each_outcome(app)
    code, printed, _ = app.command("-o", "junit")
    [suite] = ElementTree.fromstring(printed)
    counts = [suite.get(name) for name in ("tests", "failures", "errors", "skipped")]
    assert (code, counts) == (11, ["19", "1", "1", "4"])
    assert {case.attrib["name"].partition(":")[0]: case[0].tag for case in suite if len(case)} == {
        "hold-one": "failure",
        "no-commit": "system-out",
        "leader": "skipped",
        "overtake": "error",
        "there is a verdict": "system-out",
        "outage (leader)": "skipped",
        "outage (group coordinator)": "skipped",
        "outage (transaction coordinator)": "skipped",
    }
    assert "with librdkafka: " in suite.findtext("*/failure", "")


def test_junit_is_green_only_with_a_verdict(app: Scripted) -> None:
    root = ElementTree.fromstring(app.command("-o", "junit")[1])
    assert (root.get("failures"), root.get("errors")) == ("0", "0")
    app.references = [[], []]
    root = ElementTree.fromstring(app.command("-o", "junit")[1])
    assert "no results" in root.findtext(".//error", "")


@pytest.mark.parametrize("place", ["records", "crash", "start"])
class TestTheTextOfAProgramStaysText:
    @pytest.mark.parametrize("form", ["table", "wide"])
    def test_in_the_terminal(self, app: Scripted, place: str, form: str) -> None:
        with_odd_text(app, place)
        _, printed, notes = app.command("-o", form)
        assert MARKUP in printed and is_plain(printed + notes)

    def test_in_json(self, app: Scripted, place: str) -> None:
        with_odd_text(app, place)
        _, printed, notes = app.command("-o", "json", program=ODD)
        assert json.loads(printed)["program"][-1] == ODD
        assert "\x1b" not in printed and not notes

    def test_in_junit(self, app: Scripted, place: str) -> None:
        with_odd_text(app, place)
        root = ElementTree.fromstring(app.command("-o", "junit")[1])
        text = "".join(root.itertext())
        assert MARKUP in text and is_plain(text)
        assert root.find(".//script") is None

    def test_in_html(self, app: Scripted, place: str) -> None:
        with_odd_text(app, place)
        tags = []
        texts = []
        parser = HTMLParser()
        parser.handle_starttag = lambda tag, attrs: tags.append(tag)
        parser.handle_data = texts.append
        parser.feed(app.command("-o", "html", program=ODD)[1])
        assert "script" not in tags
        assert sum(MARKUP in text for text in texts) >= 2 and is_plain("".join(texts))

    def test_in_the_error_of_run_trials(self, app: Scripted, place: str) -> None:
        with_odd_text(app, place)
        with pytest.raises(UsageError) as error:
            kcluster.run_trials(["app"], {"in": "in.jsonl"}, strict=True)
        assert MARKUP in error.value.why and is_plain(error.value.why)


@pytest.mark.extended
@pytest.mark.parametrize(
    "form",
    [
        "table",
        "junit",
        "html",
        "json",
    ],
)
def test_half_a_character_in_the_name_of_a_field_can_be_printed(app: Scripted, form: str) -> None:
    app.references = [results(**{"\ud83d": run}) for run in range(3)]
    assert app.command("-o", form)[0] == 0
