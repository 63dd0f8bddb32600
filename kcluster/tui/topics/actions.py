"""The actions of the pages Topics and Records, with their forms and confirmations.

They use the same client as the commands. Each is shown as the command line that does the same.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.quantities import parse_integer
from kcluster.basics.wording import pluralize
from kcluster.client import trimming
from kcluster.client.admin import Admin
from kcluster.client.position_parser import parse_position
from kcluster.client.producer import Producer
from kcluster.client_core.offset_spec import OffsetSpecType
from kcluster.config.deletion import topic_could_delete_more
from kcluster.config.topics import TOPIC_SETTINGS, check_topic_config
from kcluster.core.metadata.topic_names import topic_name_problem
from kcluster.errors import ApiError, UsageError
from kcluster.supervisor_client.cleanup import clean_up_logs
from kcluster.supervisor_client.control import BusClient
from kcluster.supervisor_client.find import connect
from kcluster.tui.actions import TIMEOUT_MS, ClusterAction
from kcluster.tui.admin_actions import admin_action, command_line, do_if_confirmed
from kcluster.tui.page import PageHost
from kcluster.tui.topics.figures import TopicFigures, leader_or_longest_replica
from kcluster.tui.widgets.dialog import Form, FormField
from kcluster.tui.widgets.lines import clean
from kcluster.wire.records.batches import Header

WRITE_MS: Final = 15_000

LONG_VALUE: Final = 200
"""If a record's value is longer than this, the equivalent command line shows `< FILE` in place of
the value."""


def _parse_settings(host: PageHost, text: str) -> dict[str, str]:
    """Parse settings such as `retention.ms=60000 cleanup.policy=compact`. Raise ValueError, with a
    message for the user, if a setting is unknown or has a wrong value. An external cluster may have
    further settings, which it checks itself."""
    settings = {}
    for word in shlex.split(re.sub(r"\s*=\s*", "=", text)):
        name, equals, value = word.strip(",").partition("=")
        if not name or not equals:
            raise ValueError(f"{word!r} is not SETTING=VALUE, such as retention.ms=60000")
        is_foreign = host.view.is_external and name not in TOPIC_SETTINGS
        settings[name] = value if is_foreign else check_topic_config(name, value)
    return settings


def _repeat_option(option: str, values: Sequence[str]) -> list[str]:
    return [word for value in values for word in (option, value)]


# --- topics -------------------------------------------------------------------------------


def ask_to_create(host: PageHost, on_created: Callable[[str], object]) -> None:
    """Ask for a new topic, and create it. `on_created` is called with its name."""

    def submit_new_topic(texts: list[str]) -> None:
        name, partitions, replicas, settings = (text.strip() for text in texts)
        if problem := topic_name_problem(name):
            raise ValueError(problem)
        if any(partition.topic == name for partition in host.view.partitions):
            raise ValueError(f"there is already a topic {name}")
        count, copies = (parse_integer(text) if text else -1 for text in (partitions, replicas))
        if min(count, copies) < -1 or 0 in (count, copies):
            raise ValueError("a topic needs at least one partition and one replica")
        configs = _parse_settings(host, settings)
        arguments = [name]
        if partitions:
            arguments += ["-p", partitions]
        if replicas:
            arguments += ["-r", replicas]
        arguments += _repeat_option("-X", [f"{key}={value}" for key, value in configs.items()])
        host.perform_action(
            admin_action(
                view=host.view,
                command="topic create",
                arguments=arguments,
                progress_text=f"creating {name}",
                success_text=f"{name} was created",
                carry_out=lambda admin: admin.create_topic(name, count, copies, configs),
            )
        )
        on_created(name)

    host.show_dialog(
        Form(
            "create a topic",
            [
                FormField("name"),
                FormField("partitions", hint="empty: the cluster's default"),
                FormField("replicas", hint="empty: the cluster's default"),
                FormField("settings", hint="such as retention.ms=60000 cleanup.policy=compact"),
            ],
            submit_new_topic,
        )
    )


def ask_to_change(host: PageHost, topic: TopicFigures, defaults: Mapping[str, str]) -> None:
    """Ask for partitions and settings, and change them. `defaults` are the settings of a topic that
    has none itself."""
    count = len(topic.partitions)

    def submit_topic_changes(texts: list[str]) -> None:
        new_count = parse_integer(texts[0])
        if new_count < count:
            raise ValueError(f"{topic.name} has {count} partitions, and can only get more")
        new = _parse_settings(host, texts[1])
        changed = {key: value for key, value in new.items() if topic.settings.get(key) != value}
        removed = [key for key in topic.settings if key not in new]
        if new_count == count and not changed and not removed:
            return
        arguments = [topic.name]
        if new_count > count:
            arguments += ["-p", str(new_count)]
        arguments += _repeat_option("-X", [f"{key}={value}" for key, value in changed.items()])
        arguments += _repeat_option("--delete-config", removed)

        def alter_topic(admin: Admin) -> None:
            if new_count > count:
                admin.add_partitions(topic.name, new_count)
            if changed or removed:
                admin.alter_configs(topic.name, changed, removed)

        action = admin_action(
            view=host.view,
            command="topic alter",
            arguments=arguments,
            progress_text=f"changing {topic.name}",
            success_text=f"{topic.name} was changed",
            carry_out=alter_topic,
        )
        before = {**defaults, **topic.settings}
        after = {**defaults, **new}
        if topic.records != 0 and topic_could_delete_more(before, after):
            fact = "old records may be deleted with these settings"
            do_if_confirmed(host, action, f"change {topic.name}?", [fact], "yes, change it")
        else:
            host.perform_action(action)

    current = shlex.join(f"{key}={value}" for key, value in sorted(topic.settings.items()))
    host.show_dialog(
        Form(
            f"change {topic.name}",
            [
                FormField("partitions", str(count)),
                FormField(
                    "settings",
                    current,
                    hint="such as retention.ms=60000; none: the brokers' settings",
                ),
            ],
            submit_topic_changes,
        )
    )


def ask_to_delete(host: PageHost, topic: TopicFigures, *, is_compacted: bool = False) -> None:
    action = admin_action(
        view=host.view,
        command="topic delete",
        arguments=[topic.name],
        progress_text=f"deleting {topic.name}",
        success_text=f"{topic.name} was deleted",
        carry_out=lambda admin: admin.delete_topics(topic.name),
    )
    partitions = pluralize(len(topic.partitions), "partition")
    records = "records" if topic.records is None else pluralize(topic.records, "record")
    if is_compacted:
        records = f"up to {records}"
    facts = [f"its {records} in {partitions} cannot be restored"]
    if topic.is_internal:
        facts.append("the brokers keep the state of groups or transactions in it")
    do_if_confirmed(host, action, f"delete the topic {topic.name}?", facts, "yes, delete it")


def clean_up_now(host: PageHost, topic: TopicFigures) -> None:
    """Make the brokers apply the topic's retention and compaction now, which they otherwise do
    within minutes."""

    def run_cleanup() -> str:
        with connect(host.view.name) as control, BusClient() as servers:
            results = clean_up_logs(control, servers, [topic.name], TIMEOUT_MS).partitions
        if not results:
            return f"{topic.name} was deleted"
        most = max(results, key=lambda result: (result.segments, result.compacted is not None))
        others = f" ({pluralize(len(results) - 1, 'other partition')})" if len(results) > 1 else ""
        return f"{most.tp}: {most.text}{others}"

    command = command_line(host.view, "topic cleanup", [topic.name])
    host.perform_action(ClusterAction(command, -1, f"cleaning up {topic.name}", "", run_cleanup))


def ask_to_trim(host: PageHost, topic: TopicFigures) -> None:
    """Ask for a position, and then whether the records before it are to be deleted."""

    def submit_trim_position(texts: list[str]) -> None:
        before, index = (text.strip() for text in texts)
        position = parse_position(before, "1200 or @-5m")
        indexes = [p.partition for p in topic.partitions]
        if position.place not in (OffsetSpecType.END, OffsetSpecType.OFFSET, OffsetSpecType.TIME):
            raise ValueError("it must be an offset, end, or a time such as @-5m")
        if index and (not index.isdecimal() or int(index) not in indexes):
            raise ValueError(f"{topic.name} has the partitions {indexes[0]} to {indexes[-1]}")
        if not index and len(indexes) > 1 and position.place is OffsetSpecType.OFFSET:
            raise ValueError("an offset needs a partition: each has its own offsets")
        partitions = [p.tp for p in topic.partitions if not index or p.partition == int(index)]

        def fetch_trim_offsets() -> dict[TopicPartition, int]:
            with host.view.admin(TIMEOUT_MS) as admin:
                return trimming.offsets_at(admin, partitions, position)

        name = f"{topic.name}-{index}" if index else topic.name
        host.run_in_thread(fetch_trim_offsets, partial(_confirm_trim, host, topic, name, before))

    has_one_partition = len(topic.partitions) == 1
    host.show_dialog(
        Form(
            f"trim {topic.name}: delete its oldest records",
            [
                FormField("before", hint="an offset, end, or a time such as @-5m"),
                FormField("partition", "0" if has_one_partition else "", hint="empty: all"),
            ],
            submit_trim_position,
        )
    )


def _confirm_trim(
    host: PageHost,
    topic: TopicFigures,
    name: str,
    before: str,
    start_offsets: Mapping[TopicPartition, int],
) -> None:
    def delete_records(admin: Admin) -> None:
        for tp, result in trimming.trim_partitions(admin, start_offsets, TIMEOUT_MS).items():
            if isinstance(result, ApiError):
                raise UsageError(f"{tp} was not trimmed: {result}")

    count = 0
    for status in topic.partitions:
        log = leader_or_longest_replica(status)
        end = start_offsets.get(status.tp, 0)
        count += max(0, end - (log.log_start or 0)) if log is not None else 0
    if not count:
        host.view.show_note(f"{name} has no records before {before}")
        return
    records = f"{pluralize(count, 'record')} of {name}"
    action = admin_action(
        view=host.view,
        command="topic trim",
        arguments=[name, "--before", before],
        progress_text=f"trimming {name}",
        success_text=f"{records} were deleted",
        carry_out=delete_records,
    )
    fact = "they are deleted from every replica and cannot be restored"
    do_if_confirmed(host, action, f"delete {records}?", [fact], "yes, delete them")


# --- records ------------------------------------------------------------------------------


def ask_to_write(
    host: PageHost, topic: str, key: bytes | None = None, partition: int | None = None
) -> None:
    """Ask for a record, and write it. `key` and `partition` are suggested."""

    def submit_new_record(texts: list[str]) -> None:
        own_key, value, headers, index = texts
        index = index.strip()
        if index and not index.isdecimal():
            raise ValueError(f"{index!r} is not the number of a partition")
        chosen = int(index) if index else None
        _write_record(
            host=host,
            topic=topic,
            key=own_key or None,
            value=value or None,
            headers=_parse_headers(headers),
            partition=chosen,
        )

    host.show_dialog(
        Form(
            f"write a record to {topic}",
            [
                FormField("key", _printable_key_text(key), hint="empty: no key"),
                FormField("value", hint="text or JSON; empty: null, which is a tombstone"),
                FormField("headers", hint="such as source=web trace=7"),
                FormField(
                    "partition",
                    "" if partition is None else str(partition),
                    hint="empty: chosen by the key",
                ),
            ],
            submit_new_record,
        )
    )


def _printable_key_text(key: bytes | None) -> str:
    """Return the key as text for the form, or "" if it would not be the same when it is written
    again."""
    try:
        text = (key or b"").decode()
    except UnicodeDecodeError:
        return ""
    return text if clean(text) == text else ""


def _parse_headers(text: str) -> list[Header]:
    headers: list[Header] = []
    for word in shlex.split(text):
        name, equals, value = word.partition("=")
        if not name or not equals:
            raise ValueError(f"{word!r} is not NAME=VALUE, such as source=web")
        headers.append((name, value.encode()))
    return headers


def _write_record(
    host: PageHost,
    topic: str,
    key: str | None,
    value: str | None,
    headers: Sequence[Header],
    partition: int | None,
) -> None:
    def produce_record(_: Admin) -> str:
        to = host.view.connection_target
        with Producer(
            to.where,
            cluster=to.cluster,
            security=to.security,
            delivery_timeout_ms=WRITE_MS,
            allow_auto_create_topics=False,
        )._dropping_at_close() as producer:
            delivery = producer.wait(producer.send(topic, value, key, headers, partition=partition))
            if delivery.error is not None:
                raise delivery.error
        return f"written to {delivery.tp} at offset {delivery.offset}"

    arguments = [topic]
    after = ""
    arguments += _repeat_option("-k", [] if key is None else [key])
    for name, content in headers:
        arguments += ["-H", f"{name}={(content or b'').decode()}"]
    if partition is not None:
        arguments += ["-p", str(partition)]
    if value is None:
        arguments += ["-i", "jsonl"]
        after = f" <<< {shlex.quote(json.dumps({'value': None}))}"
    elif len(value) > LONG_VALUE or value.startswith("-"):
        after = " < FILE"
    else:
        arguments.insert(1, value)

    def find_risks() -> tuple[list[str], bool]:
        deletes_key = value is None and key is not None and _is_compacted(host, topic)
        return list(_bypassed_subjects(host, topic, key, value)), deletes_key

    def confirm_or_write(risks: tuple[list[str], bool]) -> None:
        subjects, deletes_key = risks
        action = admin_action(
            view=host.view,
            command="produce",
            arguments=[*arguments, "--no-schema"] if subjects else arguments,
            progress_text=f"writing to {topic}",
            success_text="written",
            carry_out=produce_record,
            after=after,
        )
        facts = [f"it lacks the schema of {name}, so deserializers will fail" for name in subjects]
        if deletes_key:
            facts.append(f"compaction will delete all records with the key {key!s:.40}")
        if facts:
            question = f"write {'a tombstone' if deletes_key else 'this record'} to {topic}?"
            do_if_confirmed(host, action, question, facts, "yes, write it")
        else:
            host.perform_action(action)

    host.run_in_thread(find_risks, confirm_or_write)


def _bypassed_subjects(
    host: PageHost, topic: str, key: str | None, value: str | None
) -> Iterator[str]:
    """Yield the subjects of the topic whose schemas the plain key or value would lack."""
    registry = host.view.registry
    for part, text in ("value", value), ("key", key):
        subject = f"{topic}-{part}"
        if registry is not None and text is not None and registry.is_known_to_have(subject):
            yield subject


def _is_compacted(host: PageHost, topic: str) -> bool:
    """Whether the topic's effective `cleanup.policy` has `compact`. False if the brokers refuse to
    describe the topic, because a user may be allowed to write to it but not to read its configs."""
    snapshot = host.view.snapshot
    settings = snapshot.topic_settings.get(topic, {}) if snapshot is not None else {}
    if "cleanup.policy" in settings:
        return "compact" in settings["cleanup.policy"]
    try:
        with host.view.admin(WRITE_MS) as admin:
            configs = admin.configs(topic)
    except ApiError:
        return False
    return any("compact" in (item.value or "") for item in configs if item.name == "cleanup.policy")
