"""A dead letter names the input record that it has, and no other."""

from __future__ import annotations

import base64
import cProfile
import gzip
import json
import zlib

import pytest

from kcluster.tools.trials.program_checks.dead_letters import match_dead_letters
from kcluster.tools.trials.program_checks.options import InputText
from kcluster.tools.trials.program_checks.results import (
    INFLATED_BYTES_MAX,
    ResultRecord,
    decode_text,
    inflate,
)

ORDERS = [
    {"id": number, "user": f"usér {number % 3}", "amount": 100 + number} for number in range(9)
]
INPUTS = [InputText(("in", order["id"]), None, json.dumps(order)) for order in ORDERS]
ORDER = ORDERS[4]
LETTERS = {
    "the value": json.dumps(ORDER),
    "another order of keys": json.dumps(ORDER, sort_keys=True, ensure_ascii=False),
    "a further field": json.dumps(ORDER | {"error": "refused"}),
    "an envelope": json.dumps({"attempts": 7, "record": ORDER}),
    "a string in an envelope": json.dumps({"offset": 5, "record": json.dumps(ORDER)}),
    "base64": json.dumps({"record": base64.b64encode(json.dumps(ORDER).encode()).decode()}),
    "the text of an object": "Order[id=4, user=usér 1, amount=104]",
}


def matches(inputs, value, key=None, **headers):
    """Return the numbers of the records that a letter names, and whether it is unclear."""
    matches = match_dead_letters([ResultRecord.parse(0, key, value, headers)], inputs)
    return sorted(number for _, number in matches.named), bool(matches.unclear)


def inputs_of(*contents):
    return [InputText(("in", number), *content) for number, content in enumerate(contents)]


@pytest.mark.parametrize("form", LETTERS)
def test_a_record_is_found_in_its_dead_letter(form):
    assert matches(INPUTS, LETTERS[form], error="refused") == ([4], False)


@pytest.mark.parametrize("value", ["order 4 has failed", '{"id": 4}', "", None, "[" * 5000])
def test_a_report_of_an_error_is_no_dead_letter(value):
    assert matches(INPUTS, value, "usér 1") == ([], True)


def test_a_letter_with_a_batch_names_each_of_its_records():
    assert matches(INPUTS, json.dumps({"failed": [ORDERS[2], ORDERS[7]]})) == ([2, 7], False)
    assert matches(INPUTS, f"{INPUTS[2].value}\n{INPUTS[7].value}\n") == ([2, 7], False)


def test_a_list_of_plain_texts_names_each_of_their_records():
    inputs = inputs_of((None, "order-1"), (None, "order-2"), (None, "order-3"))
    assert matches(inputs, json.dumps(["order-1", "order-3"])) == ([0, 2], False)


def test_a_letter_may_have_the_columns_of_a_text_as_a_list():
    inputs = inputs_of((None, "1,pen"), (None, "2,ink"))
    assert matches(inputs, json.dumps(["2", "ink"])) == ([1], False)


def test_a_batch_is_also_unclear_if_only_one_of_its_values_fits_several_records():
    inputs = inputs_of(("a", "paid"), ("b", "paid"), ("c", "sent"))
    assert matches(inputs, json.dumps({"failed": ["paid", "sent"]})) == ([2], True)


def test_an_error_message_names_no_tombstone_and_no_value_without_words():
    inputs = inputs_of((None, None), (None, "{}"))
    assert matches(inputs, "the response was None") == ([], True)


def test_the_numbers_of_an_envelope_name_no_further_record():
    inputs = inputs_of(*((None, str(number)) for number in range(9)))
    assert matches(inputs, json.dumps({"offset": 7, "record": "4"})) == ([4], False)


def test_a_value_that_is_a_part_of_the_letters_value_is_not_named():
    inputs = inputs_of((None, '{"id": 1}'), (None, '{"id": 1, "paid": true}'))
    assert matches(inputs, inputs[1].value) == ([1], False)
    assert matches(inputs, inputs[0].value) == ([0], False)


def test_words_that_two_records_share_name_neither():
    inputs = inputs_of((None, '{"id": 4, "amount": 7}'), (None, '{"id": 7, "amount": 4}'))
    assert matches(inputs, "Order[id=4, amount=7]") == ([], True)


def test_the_key_tells_records_with_the_same_value_apart():
    inputs = inputs_of(*((f"order-{number}", "paid") for number in range(9)))
    assert matches(inputs, "paid", "order-4") == ([4], False)
    assert matches(inputs, "paid", "a uuid", original_key="order-4") == ([4], False)
    assert matches(inputs, json.dumps({"key": "order-4", "value": "paid"})) == ([4], False)
    assert matches(inputs, "paid") == matches(inputs, "paid", "a uuid") == ([], True)


def test_a_letter_may_have_a_key_of_its_own_if_the_value_is_clear():
    inputs = inputs_of(("a", "paid"), ("b", "sent"))
    assert matches(inputs, "paid", "b") == ([0], False)


def test_the_headers_tell_records_with_the_same_key_and_value_apart():
    inputs = inputs_of(*(("k", "paid", (("order", f"n{number}"),)) for number in range(9)))
    assert matches(inputs, "paid", "k", order="n4") == ([4], False)
    assert matches(inputs, "paid", "k") == ([], True)


def test_each_letter_names_one_of_the_records_that_are_equal():
    inputs = inputs_of(*[("k", "paid")] * 5)
    letter = ResultRecord.parse(0, "k", "paid", {})
    assert match_dead_letters([letter] * 2, inputs).named == {("in", 3), ("in", 4)}
    assert len(match_dead_letters([letter] * 9, inputs).named) == 5


@pytest.mark.parametrize("has_key", [True, False])
@pytest.mark.parametrize("part", ["key", "value", "header"])
def test_the_work_grows_with_the_letters_and_not_with_their_square(part, has_key):
    def calls(count):
        contents = [
            (
                f"k{number}" if part == "key" else "k",
                f"v{number}" if part == "value" else "v",
                (("id", f"h{number}" if part == "header" else "h"),),
            )
            for number in range(count)
        ]
        letters = [
            ResultRecord.parse(0, key if has_key else None, value, dict(headers))
            for key, value, headers in contents
        ]
        with cProfile.Profile() as profile:
            match_dead_letters(letters, inputs_of(*contents))
        return sum(entry.callcount for entry in profile.getstats())

    assert calls(300) < 12 * calls(30)


def test_a_letter_in_gzip_names_its_record():
    letter = ResultRecord.from_value(decode_text(gzip.compress(INPUTS[3].value.encode())))
    assert match_dead_letters([letter], INPUTS).named == {INPUTS[3].line}


def test_a_value_that_would_inflate_beyond_the_limit_stays_compressed():
    fitting, large = (gzip.compress(b"a" * (INFLATED_BYTES_MAX + more)) for more in (0, 1))
    assert decode_text(fitting) == "a" * INFLATED_BYTES_MAX
    assert decode_text(large) == large.decode(errors="backslashreplace")


@pytest.mark.parametrize("size_max", [10, 15])
def test_the_limit_holds_for_all_members_of_a_gzip_file_together(size_max):
    assert inflate(gzip.compress(b"a" * 10) * 3, size_max) == b"a" * size_max


def test_raw_deflate_may_begin_with_a_valid_checksum_of_a_zlib_header():
    content = zlib.compress(b"a" * 23, level=0, wbits=-zlib.MAX_WBITS)
    assert int.from_bytes(content[:2]) % 31 == 0
    assert inflate(content, 100) == b"a" * 23
