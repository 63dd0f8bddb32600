"""Files of lessons: all of kcluster are valid, and a mistake is named with its place."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from kcluster.errors import UsageError
from kcluster.tools.learn.commands import HOLD, KILL
from kcluster.tools.learn.conditions import KINDS
from kcluster.tools.learn.lesson import Lesson, LessonStep, ValidatedLesson
from kcluster.tools.learn.lesson_files import (
    SHIPPED,
    builtin_lessons_dir,
    read_lesson,
    read_lessons,
)
from kcluster.tools.learn.placeholders import OF_COMMAND, OF_GROUP, OF_PARTITION
from tests.support.cli.parsing import parse
from tests.support.pages import DOCS, blocks

GOOD = """
title = "Reading"
learn = "Reading removes nothing."
see = "A record is read."
topics = ["learn-first"]
prepare = ["topic create learn-first"]

[guess]
question = "Is it gone?"
choices = ["Yes", "No"]
right = 2

[[steps]]
do = "Write a record."
run = "produce learn-first hello"
until = [{ topic = "learn-first", new_records = 1 }]
then = "It is in {written_to}."

[end]
why = "Nobody deletes it."
untrue = "It is gone."
question = "Who deletes it?"
answer = "Retention."
"""

LANGUAGES = sorted(path for path in SHIPPED.iterdir() if path.is_dir())
LESSONS = [lesson for language in LANGUAGES for lesson in read_lessons(language)]


def mistake(tmp_path: Path, text: str) -> str:
    path = tmp_path / "lesson.toml"
    path.write_text(text)
    with pytest.raises(UsageError) as raised:
        read_lesson(path)
    assert str(path) in raised.value.what
    return raised.value.why


def test_a_good_file_is_read(tmp_path: Path) -> None:
    path = tmp_path / "lesson.toml"
    path.write_text(GOOD)
    assert read_lesson(path).lesson.title == "Reading"


@pytest.mark.parametrize(
    ("old", "new", "place", "allowed"),
    [
        ('title = "Reading"', "title = 1", "title: ", "`str`"),
        ('title = "Reading"', 'titel = "Reading"', "`titel`", "title, learn, see"),
        ('do = "Write', 'doo = "Write', "steps 1: ", "do, until, run, then"),
        ("right = 2", "right = 3", "guess, right: ", "from 1"),
        ("new_records = 1", "new_record = 1", "steps 1, until 1: ", "new_records"),
        ("new_records = 1", 'new_records = "one"', "steps 1, until 1: new_records: ", "`int`"),
        ("topic = ", "topik = ", "steps 1, until 1: ", "event, ran, did, group, topic"),
        ('topic = "learn-first", new_records = 1', 'event = "IsrShrank"', "steps 1, until 1: ",
         "IsrShrunk"),
        ('topic = "learn-first", new_records = 1', 'event = "Elected", laeder = 1',
         "steps 1, until 1: ", "leader_epoch"),
        ('topic = "learn-first", new_records = 1', 'ran = "load", says = "{1a}"',
         "steps 1, until 1: '{1a}'", "a letter"),
        ("{written_to}", "{written_too}", "steps 1: {written_too}", "written_to"),
        ("{written_to}", "{Elected.laeder}", "steps 1: {Elected.laeder}", "leader"),
        ("{written_to}", "{laeder learn-first-0}", "steps 1: {laeder learn-first-0}", "leader"),
        ("{written_to}", "{leader learn-first}", "steps 1: {leader learn-first}", "a partition"),
        ("{written_to}", "{", "steps 1: a brace", "{Elected.leader}"),
        ("produce learn-first hello", "rm -r learn-first", "steps 1, run: ", "'produce learn-"),
        ("produce learn-first hello", "produce 'hello", "steps 1, run: ", "No closing quotation"),
        ('["learn-first"]', '["orders"]', "topics: ", "learn-"),
        ("[guess]", "[guess", "", "line 8"),
    ],
)  # fmt: skip
def test_a_mistake_is_named_with_its_place_and_what_is_allowed(
    tmp_path: Path, old: str, new: str, place: str, allowed: str
) -> None:
    assert old in GOOD
    why = mistake(tmp_path, GOOD.replace(old, new, 1))
    assert place in why
    assert allowed in why


def test_the_page_for_teachers_has_a_valid_example_and_all_names(tmp_path: Path) -> None:
    page = DOCS / "internals/lessons.md"
    path = tmp_path / "lesson.toml"
    path.write_text(next(block.text for block in blocks(page) if block.language == "toml"))
    assert read_lesson(path).lesson.title == "Leader and ISR"
    names = {*Lesson.__struct_fields__, *LessonStep.__struct_fields__, *OF_PARTITION, *OF_GROUP}
    names |= {*OF_COMMAND, *(field for kind in KINDS.values() for field in kind.__struct_fields__)}
    prose = re.sub(r"^```.*?^```", "", page.read_text("utf-8"), flags=re.MULTILINE | re.DOTALL)
    quoted_words = set(re.findall(r"\w+", " ".join(re.findall(r"`([^`]+)`", prose))))
    assert names - {"wanted"} <= quoted_words


def test_files_that_are_no_text_are_named(tmp_path: Path) -> None:
    path = tmp_path / "lesson.toml"
    path.write_bytes(b"\xff\xfe\x00")
    with pytest.raises(UsageError, match=r"lesson\.toml: line 1 is not UTF-16 text"):
        read_lesson(path)
    with pytest.raises(UsageError, match="has 0 lessons"):
        read_lessons(tmp_path / "missing")


def test_the_language_is_that_of_the_user_or_english(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, language in (("en_GB.UTF-8", "en"), ("C.UTF-8", "en"), ("", "en"), ("../x", "en")):
        monkeypatch.setenv("LC_ALL", name)
        assert builtin_lessons_dir() == SHIPPED / language


def test_translations_have_the_same_lessons() -> None:
    names = [[lesson.name for lesson in read_lessons(language)] for language in LANGUAGES]
    assert all(name == names[0] for name in names)


@pytest.mark.parametrize("read", LESSONS, ids=lambda read: read.name)
def test_the_commands_of_a_lesson_are_valid(read: ValidatedLesson) -> None:
    for command in (
        *read.lesson.prepare,
        *(command for s in read.lesson.steps for command in s.commands),
    ):
        if KILL.fullmatch(command) or command.startswith(f"{HOLD} "):
            continue
        plain = re.sub(r"\{[^{}]*\}", "1", command.rpartition(" | ")[2].removesuffix(" &"))
        parse(shlex.split(plain))


@pytest.mark.parametrize("read", LESSONS, ids=lambda read: read.name)
def test_a_lesson_names_all_topics_that_it_creates(read: ValidatedLesson) -> None:
    commands = (
        *read.lesson.prepare,
        *(command for s in read.lesson.steps for command in s.commands),
    )
    created_topics = {
        word
        for command in commands
        for word in re.findall(r"(?:topic create|produce|consume|load -t) (\S+)", command)
    }
    assert created_topics <= set(read.lesson.topics)


@pytest.mark.parametrize("read", LESSONS, ids=lambda read: read.name)
def test_a_lesson_is_short(read: ValidatedLesson) -> None:
    """It has to fit on a terminal of 80x24."""
    lesson = read.lesson
    assert len(lesson.title) <= 30
    assert len(lesson.see) <= 330
    assert len(lesson.end.why) <= 330
    for step in lesson.steps:
        assert len(step.do) <= 160
        assert len(step.then) <= 240
