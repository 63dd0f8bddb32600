"""Help texts and the manual call our process the coordinator, and give the coordinators of groups
and of transactions their full names. The pages on internals call its state machine the
controller."""

from __future__ import annotations

import re

from kcluster.cli.framework import parameters
from tests.support.cli.parsing import ROOT
from tests.support.pages import DOCS, PAGES

NAMES = re.compile(
    r"`[^`\n]+`"  # code
    r'|"granted by the controller"'  # a value in the JSON of an event
    r"|(?<=\w)\|controller|--controller|--coordinator|Admin\.coordinator|coordinator\("
)
"""Options, values and Python names, to which the rule does not apply."""

CONTROLLER_OF_KAFKA = re.compile(
    r"(?:Kafka's|active|separate|several|runs the) controllers?|controller id"
)
"""The phrases that mean Kafka's controller or a field of its API, or explain the relation."""

WRONG_NAME = re.compile(r"\b(?:controllers?|coord)\b", re.IGNORECASE)
SHORT_NAME = re.compile(r"(?<!group )(?<!transaction )(?<!share )\bcoordinators?\b", re.IGNORECASE)
SUBJECT_OF_A_BROKER = re.compile(
    r"\b(?:groups?|members?|transactions?|transactional|its coordinator|no coordinator)\b",
    re.IGNORECASE,
)
"""In a sentence with one of these words, a coordinator is most likely a part of a broker."""


def sentences_with_wrong_names(text: str) -> list[str]:
    prose = CONTROLLER_OF_KAFKA.sub("", NAMES.sub("", text))
    return [
        sentence
        for sentence in re.split(r"\n|(?<=\.) | \| ", prose)
        if WRONG_NAME.search(sentence)
        or (SHORT_NAME.search(sentence) and SUBJECT_OF_A_BROKER.search(sentence))
    ]


def test_help_texts_and_the_manual_name_each_coordinator_properly() -> None:
    texts = [page.read_text("utf-8") for page in PAGES if page.parent != DOCS / "internals"]
    for _, command in parameters.commands_in(ROOT):
        for documented in (command, *command.params):
            texts.append(" ".join((documented.help or "").split()))
    assert [sentence for text in texts for sentence in sentences_with_wrong_names(text)] == []
