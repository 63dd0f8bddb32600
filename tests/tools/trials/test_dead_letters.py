"""A dead letter excuses the input record that it has, and no other."""

from __future__ import annotations

import base64
import json
from pathlib import Path

import pytest

from kcluster.observe.files.jsonl import InputRecord
from kcluster.tools.trials.dead_letters import match_dead_letters
from kcluster.tools.trials.plan import InputFile
from kcluster.tools.trials.result_comparison import ResultRecord

ORDERS = [
    {"id": number, "user": f"usér {number % 3}", "amount": 100 + number} for number in range(9)
]
FILE = InputFile(
    "in", Path("in"), [InputRecord(order["id"], json.dumps(order).encode()) for order in ORDERS]
)
ORDER = ORDERS[4]
LETTERS = {
    "the value": json.dumps(ORDER),
    "another order of keys": json.dumps(ORDER, sort_keys=True, ensure_ascii=False),
    "an envelope": json.dumps({"attempts": 7, "record": ORDER}),
    "a string in an envelope": json.dumps({"offset": 5, "record": json.dumps(ORDER)}),
    "base64": json.dumps({"record": base64.b64encode(json.dumps(ORDER).encode()).decode()}),
    "the text of an object": "Order[id=4, user=usér 1, amount=104]",
}


@pytest.mark.parametrize("form", LETTERS)
def test_a_record_is_found_in_its_dead_letter(form: str) -> None:
    found = match_dead_letters(
        [ResultRecord.parse(0, None, LETTERS[form], {"error": "refused"})], [FILE]
    )
    assert (found.inputs, found.others) == ({("in", 4)}, [])


@pytest.mark.parametrize("value", ["order 4 has failed", '{"id": 4}', None])
def test_a_report_of_an_error_is_no_dead_letter(value: str | None) -> None:
    letter = ResultRecord.parse(0, "usér 1", value, {})
    found = match_dead_letters([letter], [FILE])
    assert (found.inputs, found.others) == (set(), [letter])
