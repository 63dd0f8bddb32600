"""The state machine of the course: what counts for a step, and what does not."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import msgspec
import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.results import Group, GroupMember, GroupOffset
from kcluster.errors import UsageError
from kcluster.observe.snapshot import (
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    PartitionStatus,
    ReplicaStatus,
    SupervisorStatus,
)
from kcluster.tools.learn.conditions import CommandExited, CommandOutput, LearnerAction
from kcluster.tools.learn.course import LessonCourse, StepCompleted
from kcluster.tools.learn.lesson_files import read_lesson
from kcluster.tools.learn.progress import CourseProgress
from kcluster.wire.bus.events import ClusterEvent

TOPIC = "learn-first"
MS = 1_000_000

LESSON = """
title = "A test"
learn = "It is noticed."
see = "Something happens."
topics = ["learn-first"]
prepare = ["topic create learn-first"]
guess = {{ question = "?", choices = ["a", "b"], right = 1 }}
end = {{ why = "Because.", untrue = "No.", question = "?", answer = "." }}
{steps}
"""


def course(tmp_path: Path, *steps: str) -> LessonCourse:
    """A course with one lesson, of which the guess is made at 1 ms."""
    path = tmp_path / "lesson.toml"
    path.write_text(
        LESSON.format(steps="\n".join(f'[[steps]]\ndo = "."\n{step}' for step in steps))
    )
    lesson_course = LessonCourse([read_lesson(path)], CourseProgress())
    lesson_course.update(snapshot(log_ends=()), (), 0)
    lesson_course.begin_lesson("lesson")
    lesson_course.update(snapshot(), (), 0)
    lesson_course.submit_guess(1, 1 * MS)
    return lesson_course


def snapshot(
    log_ends: Sequence[int] = (0,),
    *,
    states: str = "running running running",
    isr: Sequence[int] = (1, 2, 3),
    above: int = 0,
    topic_id: str = "first",
) -> ClusterSnapshot:
    """A cluster of three brokers.

    The leader is broker 1, and `above` records are above the high watermark.
    """
    partitions = [
        PartitionStatus(
            topic=TOPIC,
            topic_id=topic_id,
            partition=index,
            leader=1,
            leader_epoch=0,
            isr=list(isr),
            elr=[],
            replicas=[
                ReplicaStatus(
                    broker=id, role="", log_start=0, log_end=end, high_watermark=end - above, lag=0
                )
                for id in (1, 2, 3)
            ],
        )
        for index, end in enumerate(log_ends)
    ]
    brokers = [
        BrokerStatus(id=id, pid=id, state=state, host="", port=0, data_dir="")
        for id, state in enumerate(states.split(), 1)
    ]
    return ClusterSnapshot(
        schema=1,
        name="dev",
        health="ok",
        problems=[],
        cluster_id="",
        bootstrap="",
        directory="",
        supervisor=SupervisorStatus(1),
        coordinator=CoordinatorStatus(1, "running", ""),
        brokers=brokers,
        partitions=partitions,
    )


def event(name: str, at_ms: int, **fields: str | int | list[int]) -> ClusterEvent:
    return ClusterEvent(
        seq=1,
        at_ms=0,
        monotonic_ns=at_ms * MS,
        process=0,
        incarnation=1,
        type="",
        event=name,
        text="",
        topic=str(fields.pop("topic", "")),
        partition=0,
        broker=int(str(fields.pop("broker", -1))),
        fields=dict(fields),
    )


def group(lag: int, *, members: int = 1, idle: int = 0) -> Group:
    return Group(
        group="learn-slow",
        state="Stable",
        protocol_type="consumer",
        protocol="range",
        coordinator=1,
        members=[
            GroupMember(str(number), None, "", "", [TopicPartition(TOPIC, 0)] * (number >= idle))
            for number in range(members)
        ],
        partitions=[
            GroupOffset(
                topic=TOPIC,
                partition=0,
                committed=5,
                log_start=0,
                log_end=5 + lag,
                lag=lag,
                member=None,
                host=None,
                client_id=None,
            )
        ],
    )


def text(completed_step: StepCompleted | None) -> str:
    assert completed_step is not None
    return completed_step.text


# --- what counts ----------------------------------------------------------------------------


def test_an_event_counts_only_if_it_fits_and_is_newer_than_the_question(tmp_path: Path) -> None:
    until = f'{{ event = "GroupStable", group = "{TOPIC}", members_at_least = 2 }}'
    lesson_course = course(tmp_path, f'until = [{until}]\nthen = "{{GroupStable.members}} members"')
    others = [
        event("GroupStable", 0, group=TOPIC, members=3),  # before the lesson asked
        event("GroupStable", 2, group=TOPIC, members=1),
        event("GroupStable", 2, group="orders", members=3),
        event("GroupGeneration", 2, group=TOPIC, members=3),
    ]
    assert lesson_course.update(snapshot(), others, 3 * MS) is None
    assert text(
        lesson_course.update(snapshot(), [event("GroupStable", 4, group=TOPIC, members=3)], 5 * MS)
    ) == ("3 members")


def test_events_count_in_their_order_with_the_time_between_them(tmp_path: Path) -> None:
    lesson_course = course(
        tmp_path,
        'until = [{ event = "Signalled" }, { event = "Elected", cause = "died" }]\n'
        'then = "broker {Elected.leader} after {Elected.ms} ms, not {Signalled.broker}"',
    )
    elected = event("Elected", 20, leader=2, cause="died")
    assert lesson_course.update(snapshot(), [elected], 21 * MS) is None, "the cause comes first"
    assert lesson_course.update(snapshot(), [event("Signalled", 30, broker=3)], 31 * MS) is None
    # Another kill, before the effect of the first one was seen.
    events = [event("Signalled", 5_000, broker=1), event("Elected", 5_038, leader=2, cause="died")]
    assert (
        text(lesson_course.update(snapshot(), events, 6_000 * MS)) == "broker 2 after 38 ms, not 1"
    )


def test_records_from_before_the_question_do_not_count(tmp_path: Path) -> None:
    until = f'until = [{{ topic = "{TOPIC}", new_records = 2 }}]'
    lesson_course = course(tmp_path, f'{until}\nthen = "{{written}} in {{written_to}}"', until)
    assert lesson_course.update(snapshot([1, 0]), (), 2 * MS) is None
    assert (
        text(lesson_course.update(snapshot([1, 2]), (), 3 * MS))
        == "3 in learn-first-0, learn-first-1"
    )
    assert lesson_course.update(snapshot([2, 2]), (), 4 * MS) is None, (
        "the next step begins to count anew"
    )


def test_commands_of_a_step_run_once_until_they_fail(tmp_path: Path) -> None:
    step = 'run = "kill-broker 1 &"\nuntil = [{ event = "Elected" }]'
    lesson_course = course(tmp_path, step, step)
    ran = []

    def run(commands: Sequence[str]) -> bool:
        ran.extend(commands)
        return len(ran) > 1

    assert "not ready" in lesson_course.start_commands(run, 2 * MS)
    assert lesson_course.start_commands(run, 3 * MS) == ""
    assert "started already" in lesson_course.start_commands(run, 4 * MS)
    lesson_course.on_event(CommandExited("kill-broker 1", 0), 5 * MS)
    assert "started already" in lesson_course.start_commands(run, 6 * MS), (
        "its effect was not seen yet"
    )
    lesson_course.on_event(CommandExited("kill-broker 1", 1), 7 * MS)
    assert lesson_course.start_commands(run, 8 * MS) == ""
    lesson_course.update(snapshot(), [event("Elected", 9)], 10 * MS)
    assert lesson_course.start_commands(run, 11 * MS) == "", "the next step has commands of its own"
    assert len(ran) == 4


def test_a_step_that_takes_too_long_names_the_brokers_that_are_down(tmp_path: Path) -> None:
    lesson_course = course(tmp_path, 'run = "topic list"\nuntil = [{ event = "Elected" }]')
    lesson_course.update(snapshot(states="running paused killed"), (), 2 * MS)
    assert lesson_course.slow_step_advice(60_000 * MS) == "", "nothing was started"
    lesson_course.start_commands(lambda commands: True, 3 * MS)
    assert lesson_course.slow_step_advice(10_000 * MS) == ""
    assert "brokers 2 and 3" in lesson_course.slow_step_advice(30_000 * MS)


def test_a_state_counts_only_after_it_was_different(tmp_path: Path) -> None:
    step = "until = [{ brokers_down = 0 }]"
    lesson_course = course(tmp_path, step, "until = [{ brokers_down = 0, also_before = true }]")
    assert lesson_course.update(snapshot(), (), 2 * MS) is None
    assert lesson_course.update(snapshot(states="running paused killed"), (), 3 * MS) is None
    assert lesson_course.update(snapshot(), (), 4 * MS) == StepCompleted(1, "")
    assert lesson_course.update(snapshot(), (), 5 * MS) == StepCompleted(2, "")


def test_a_step_does_not_pass_on_the_view_with_which_it_began(tmp_path: Path) -> None:
    lesson_course = course(
        tmp_path,
        'until = [{ event = "Signalled" }]',
        "until = [{ brokers_down = 0, also_before = true }]",
    )
    assert lesson_course.update(snapshot(), [event("Signalled", 2)], 3 * MS) == StepCompleted(1, "")
    assert lesson_course.on_event(CommandExited("kill-broker 1", 0), 4 * MS) is None
    assert lesson_course.update(snapshot(states="killed running running"), (), 5 * MS) is None
    assert lesson_course.update(snapshot(), (), 6 * MS) == StepCompleted(2, "")


def test_a_step_does_not_pass_on_a_snapshot_that_lacks_the_election_before(tmp_path: Path) -> None:
    def elected(isr: Sequence[int]) -> ClusterSnapshot:
        [partition] = snapshot(isr=isr).partitions
        partitions = [msgspec.structs.replace(partition, leader=2, leader_epoch=1)]
        return msgspec.structs.replace(snapshot(), partitions=partitions)

    lesson_course = course(
        tmp_path,
        'until = [{ event = "Elected" }]',
        f'until = [{{ topic = "{TOPIC}", in_sync = 3, also_before = true }}]',
    )
    election = event("Elected", 2, topic=TOPIC, leader=2, leader_epoch=1)
    assert lesson_course.update(snapshot(), [election], 3 * MS) == StepCompleted(1, "")
    assert lesson_course.update(snapshot(states="killed running running"), (), 4 * MS) is None
    assert lesson_course.update(elected([2, 3]), (), 5 * MS) is None
    assert lesson_course.update(elected([1, 2, 3]), (), 6 * MS) == StepCompleted(2, "")


def test_states_of_topics(tmp_path: Path) -> None:
    lesson_course = course(
        tmp_path,
        f'until = [{{ topic = "{TOPIC}", partitions = 2 }}]',
        f'until = [{{ topic = "{TOPIC}", partition = 0, in_sync = 1 }}]',
        f'until = [{{ topic = "{TOPIC}", unconfirmed = 1 }}]\n'
        f'then = "{{high_watermark {TOPIC}-0}}"',
    )
    assert lesson_course.update(snapshot([0, 0]), (), 2 * MS) == StepCompleted(1, "")
    assert lesson_course.update(snapshot([0, 0], isr=[1, 2]), (), 3 * MS) is None
    assert lesson_course.update(snapshot([0, 0], isr=[1]), (), 3 * MS) == StepCompleted(2, "")
    assert lesson_course.update(snapshot([9, 9]), (), 3 * MS) is None
    assert lesson_course.update(snapshot([9, 9], above=1), (), 3 * MS) == StepCompleted(3, "8")


def test_states_of_groups_count_when_they_are_known(tmp_path: Path) -> None:
    lesson_course = course(
        tmp_path,
        'until = [{ group = "learn-slow", lag_at_most = 10 }]\nthen = "lag {lag learn-slow}"',
        'until = [{ group = "learn-slow", members = 3, idle = 1 }]',
    )
    assert lesson_course.needs_groups
    assert lesson_course.update_groups([group(5)], 2 * MS) is None, "it was not larger before"
    without_offsets = msgspec.structs.replace(group(0), partitions=[])
    assert lesson_course.update_groups([without_offsets], 2 * MS) is None, "it has no lag"
    assert lesson_course.update_groups([group(3_000)], 3 * MS) is None
    assert lesson_course.update_groups([group(7)], 4 * MS) == StepCompleted(1, "lag 7")
    assert lesson_course.update_groups([group(7, members=3)], 5 * MS) is None
    assert lesson_course.update_groups([group(7, members=3, idle=1)], 6 * MS) == StepCompleted(
        2, ""
    )


def test_a_group_has_not_caught_up_while_a_partition_with_records_has_no_commit(
    tmp_path: Path,
) -> None:
    lesson_course = course(tmp_path, 'until = [{ group = "learn-slow", lag_at_most = 0 }]')
    [caught_up] = group(0).partitions

    def with_uncommitted_partition(log_end: int) -> Group:
        uncommitted = msgspec.structs.replace(
            caught_up, partition=1, committed=None, log_end=log_end, lag=None
        )
        return msgspec.structs.replace(group(0), partitions=[caught_up, uncommitted])

    assert lesson_course.update_groups([group(5)], 2 * MS) is None
    assert lesson_course.update_groups([with_uncommitted_partition(log_end=9)], 3 * MS) is None
    assert lesson_course.update_groups([with_uncommitted_partition(log_end=0)], 4 * MS)


def test_commands_count_by_their_first_words_and_their_output(tmp_path: Path) -> None:
    lesson_course = course(
        tmp_path,
        'until = [{ ran = "consume learn-first" }]',
        'until = [{ ran = "load", says = "lost {lost} " }]\n'
        'then = "{lost} lost, {repeated load} line repeated"',
    )
    assert lesson_course.on_event(CommandExited("consume learn-first-other", 0), 2 * MS) is None
    assert lesson_course.on_event(CommandExited("consume learn-first -e", 1), 2 * MS) is None, (
        "it has failed"
    )
    assert lesson_course.on_event(
        CommandExited("consume learn-first -e", 0), 3 * MS
    ) == StepCompleted(1, "")
    for line in ("lost? not yet", "a", "a"):
        assert lesson_course.on_event(CommandOutput("load -t x", line), 4 * MS) is None
    assert lesson_course.on_event(CommandOutput("load -t x", "a", is_note=True), 4 * MS) is None
    completed_step = lesson_course.on_event(
        CommandOutput("load -t x", "lost 132  duplicated 0"), 5 * MS
    )
    assert completed_step == StepCompleted(2, "132 lost, 1 line repeated")


def test_a_load_counts_by_its_verdict_whatever_its_exit_code(tmp_path: Path) -> None:
    lesson_course = course(
        tmp_path, 'until = [{ ran = "load", lost_as = "gone" }]\nthen = "{gone} lost"'
    )
    assert (
        lesson_course.on_event(CommandOutput("load -t x", "lost 7  duplicated 0"), 2 * MS) is None
    )
    assert lesson_course.on_event(CommandExited("load -t x", 0), 3 * MS) is None, (
        "it has no verdict"
    )
    assert lesson_course.on_event(
        CommandExited("load -t x", 11, lost=132), 4 * MS
    ) == StepCompleted(1, "132 lost")


def test_what_is_done_on_the_screen_counts(tmp_path: Path) -> None:
    lesson_course = course(tmp_path, 'until = [{ did = "page", about = "Groups" }]')
    assert lesson_course.on_event(LearnerAction("page", "Overview", "Topics"), 2 * MS) is None
    assert lesson_course.on_event(LearnerAction("kill", "Overview", "Groups"), 2 * MS) is None
    assert lesson_course.on_event(
        LearnerAction("page", "Overview", "Groups"), 2 * MS
    ) == StepCompleted(1, "")


# --- the way through a lesson ---------------------------------------------------------------


def test_the_course_goes_on_after_skipping_and_going_back(tmp_path: Path) -> None:
    step = f'until = [{{ topic = "{TOPIC}", new_records = 1 }}]\nthen = "{{written}}"'
    lesson_course = course(tmp_path, step, step)
    lesson = lesson_course.open
    assert lesson is not None
    lesson_course.go_forward(2 * MS)
    assert lesson_course.update(snapshot([1]), (), 3 * MS) == StepCompleted(2, "1")
    assert lesson.place == lesson.ending_position
    assert not lesson.is_complete
    lesson_course.go_back(4 * MS)
    lesson_course.go_back(4 * MS)
    assert lesson_course.update(snapshot([1]), (), 5 * MS) is None, "it was written before"
    assert lesson_course.update(snapshot([2]), (), 5 * MS) == StepCompleted(1, "1")
    assert (lesson.place, lesson.waiting) == (2, None), "the second step is still done"
    lesson_course.go_forward(6 * MS)
    lesson_course.go_forward(6 * MS)
    assert lesson_course.open is None
    assert lesson_course.progress.done == ["lesson"]


def test_a_lesson_with_a_skipped_step_is_not_finished(tmp_path: Path) -> None:
    lesson_course = course(tmp_path, "until = [{ brokers_down = 1 }]")
    lesson_course.go_forward(2 * MS)
    lesson_course.go_forward(2 * MS)
    assert lesson_course.open is None
    assert lesson_course.progress == CourseProgress([], "lesson", ["first"])


def test_nothing_is_noticed_before_the_guess_and_without_a_lesson(tmp_path: Path) -> None:
    lesson_course = course(tmp_path, "until = [{ brokers_down = 1 }]")
    lesson_course.go_back(2 * MS)
    down = snapshot(states="killed running running")
    assert lesson_course.update(down, (), 3 * MS) is None
    lesson_course.leave_lesson()
    assert lesson_course.update(down, (), 3 * MS) is None
    assert lesson_course.current_step_commands() == []
    assert lesson_course.current_task() == ""


@pytest.mark.parametrize(
    ("states", "commands"),
    [
        ("running running running", []),
        ("running paused running", ["heal"]),
        ("killed paused stopped", ["heal", "start-broker --all"]),
    ],
)
def test_a_lesson_begins_with_a_whole_cluster_and_new_topics(
    tmp_path: Path, states: str, commands: list[str]
) -> None:
    lesson_course = course(tmp_path, "until = [{ brokers_down = 1 }]")
    lesson_course.update(snapshot(states=states), (), 2 * MS)
    assert lesson_course.begin_lesson("lesson") == [
        *commands,
        "topic delete learn-first",
        "topic create learn-first",
    ]


def test_a_lesson_deletes_no_topic_that_the_course_has_not_created(tmp_path: Path) -> None:
    lesson_course = course(tmp_path, "until = [{ brokers_down = 1 }]")
    lesson_course.leave_lesson()
    lesson_course.update(snapshot(topic_id="of the user"), (), 2 * MS)
    with pytest.raises(UsageError, match="has to create topic learn-first, which exists"):
        lesson_course.begin_lesson("lesson")
    assert lesson_course.open is None


def test_texts_leave_out_lines_and_commands_without_their_figures(tmp_path: Path) -> None:
    step = (
        f'run = ["pause-broker {{follower {TOPIC}-0}}", "kill-broker {{followers {TOPIC}-0}}"]\n'
        'until = [{ event = "Elected" }]'
    )
    lesson_course = course(tmp_path, step)
    assert lesson_course.current_step_commands() == ["pause-broker 2", "kill-broker 2 3"]
    lesson_course.update(snapshot(isr=[1]), (), 2 * MS)
    assert lesson_course.current_step_commands() == []
    text = lesson_course.resolve_placeholders(
        "First.\nBroker {Elected.leader} leads.\n{isr learn-first-0} is the ISR."
    )
    assert text == "First.\n1 is the ISR."
