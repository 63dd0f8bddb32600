"""The Markdown report keeps names as text, and fits into a comment on GitHub."""

from __future__ import annotations

import pytest
from markdown_it import MarkdownIt

from kcluster.observe.topic_impact import TopicImpact
from kcluster.tools.chaos.reports.markdown import render_markdown
from kcluster.tools.chaos.reports.run_report import RunReport
from tests.support.chaos.reports import largest

COMMENT_MAX = 65_536

PARSER = MarkdownIt("commonmark").enable(["table", "strikethrough"])

NAMES = [
    "orders",
    "orders.eu-west_1",
    "__consumer_offsets__",
    "_a_",
    "---",
    "1.",
    "1) a",
    "- a",
    "*a* ~~b~~ `c` ``",
    "[a](b) ![c](d) <b> &amp; \\",
    "# a",
    "> a",
]


def inline_texts(document: str) -> list[str]:
    """Return the text of each heading, item and cell. None may have markup but code spans."""
    texts = []
    for token in PARSER.parse(document):
        if token.type == "inline":
            assert {child.type for child in token.children} <= {"text", "code_inline"}
            texts.append("".join(child.content for child in token.children))
    return texts


def report_about(name: str) -> str:
    impact = TopicImpact(acknowledged={name: 1})
    report = RunReport(other_topics=impact, damaged_topics={name: [name]}, command=f"```\n{name}")
    return render_markdown(report)


@pytest.mark.parametrize("name", NAMES)
def test_a_name_stays_text_in_a_cell_and_in_a_list(name: str) -> None:
    texts = inline_texts(report_about(name))
    assert name in texts and f"❌ {name}" in texts


@pytest.mark.parametrize("name", ["@team", "#12", "www.example.com", ":smile", "GH-12", "$a$"])
def test_what_github_would_turn_into_a_link_or_a_symbol_is_code(name: str) -> None:
    assert f"| `{name}` |" in report_about(name)


def test_punctuation_stays_outside_of_code() -> None:
    assert "| (`a.b`, `_c_`): |" in report_about("(a.b, _c_):")


def test_no_name_ends_its_cell_or_its_line() -> None:
    texts = inline_texts(report_about("a|b\nc"))
    assert texts[6:8] == ["a\u2223b\ufffdc", "1"]


def test_the_document_has_no_argument_that_may_be_a_secret() -> None:
    report = RunReport(command="app hunter2", shareable_command="app ...", has_program=True)
    assert "app ..." in render_markdown(report) and "hunter2" not in render_markdown(report)


def test_the_largest_report_fits_into_a_comment() -> None:
    text = "` " * 5_000
    impact = TopicImpact(acknowledged={f"{number}{'_' * 245}": 1 for number in range(2_000)})
    document = render_markdown(
        RunReport(
            of_load=largest(text),
            other_topics=impact,
            remarks=[text] * 100,
            failed_steps=[text] * 100,
            command="`" * 50_000,
        )
    )
    assert len(document) < COMMENT_MAX and "further lines left out |" in document
