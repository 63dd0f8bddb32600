"""The report of a run as one JSON object, and back.

The object has the verdict, the fields of `RunReport`, and those of its `LoadReport`. So the keys
`acknowledged` and `lost` are about the load, and `your_topics` has the counts of the user.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec
from msgspec.structs import asdict, replace

from kcluster.tools.chaos.reports.report import SCHEMA, LoadReport
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.run_texts import compose_report, sum_user_topics
from kcluster.tools.chaos.reports.wording import fault_count_sentence

SCOPE: Final = (
    "lost, acknowledged and the other counts of this object are those of kcluster's own load;"
    " your_topics has those of the program's topics"
)


def verdict_fields(report: RunReport) -> dict[str, object]:
    """Return the verdict, and what the run has done to the topics."""
    parts = compose_report(report)
    impact = report.other_topics
    return {
        "verdict": parts.verdict.name,
        "exit_code": parts.verdict.exit_code,
        "headline": parts.headline.text,
        "problems": [problem.text for problem in parts.verdict.problems],
        "your_topics": None if impact is None else sum_user_topics(impact),
        "topics": parts.rows,
        "other_topics": impact,
    }


def as_json(report: RunReport) -> dict[str, object]:
    of_run = asdict(report)
    del of_run["of_load"]
    of_load = {} if report.of_load is None else asdict(report.of_load)
    load_verdict = of_load.pop("verdict", None)
    lacks_faults = report.faults_struck == 0 or report.has_too_few_faults
    return {
        "schema": SCHEMA,
        "warning": fault_count_sentence(report) if lacks_faults else None,
        "scope": SCOPE if report.has_program else None,
        **verdict_fields(report),
        "load_verdict": load_verdict,
        **of_load,
        **of_run,
    }


def from_json(content: bytes) -> RunReport:
    """Read what `as_json` has returned, in any release. Raises msgspec.DecodeError."""
    fields = msgspec.json.decode(content, type=dict[str, Any])
    if "load" not in fields and "other_topics" in fields:
        return msgspec.convert(fields, RunReport)
    # Releases up to 0.8.0 had no `load_verdict` if it was the verdict of the run.
    verdict = fields.get("load_verdict") or fields.get("verdict")
    load_fields = fields | {"verdict": "ok" if verdict == "untested" else verdict}
    load = msgspec.convert(load_fields, LoadReport)
    return replace(msgspec.convert(fields, RunReport), of_load=load)
