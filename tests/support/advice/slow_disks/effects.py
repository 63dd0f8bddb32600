"""Runs the command of a second fault, and compares what it prints with processes and files."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import psutil

from kcluster.errors import EXIT_TIMED_OUT
from tests.support import commands
from tests.support.advice.run import SweptCluster
from tests.support.advice.slow_disks.cases import SLACK_S, Case
from tests.support.waiting import wait_until

COMMAND_S = 2 * 30 + SLACK_S
"""A restart waits for 30 s until it kills, and for as long until the broker is ready."""


def read_json(cluster: SweptCluster, *words: str) -> list[Any]:
    lines = commands.kcluster(*words, "-o", "json", "-c", cluster.name).stdout
    return [json.loads(line) for line in lines.splitlines()]


def run_and_verify(cluster: SweptCluster, case: Case, words: list[str]) -> str:
    """Return what the command has printed. If it fails, it has to say that it has timed out."""
    if words[0] == "fault":
        result = cluster.run(*words, "-c", cluster.name)
        assert result.returncode == 0, result.stderr
        return result.stdout + result.stderr

    command, victim = words
    before = _describe_process(cluster, victim)
    process = psutil.Process(before["pid"])
    kills_before = _count_kills(cluster)
    result = cluster.run(*words, "-c", cluster.name, timeout_s=COMMAND_S)
    said = result.stdout + result.stderr
    if result.returncode != 0:
        assert case.may_time_out, said
        assert result.returncode == EXIT_TIMED_OUT, said
        return said

    if command == "pause-broker":
        # A thread that waits for a frozen file system stops only after the thaw.
        if not case.is_frozen:
            wait_until(lambda: process.status() == psutil.STATUS_STOPPED, said, SLACK_S)
        return said
    if command == "kill-broker" and re.search("(?m)^warning: SIGKILL has not ended", said):
        assert case.is_frozen, said
        assert not _has_ended(process), f"the process has ended, despite:\n{said}"
        return said
    assert _has_ended(process), f"the process still exists, despite:\n{said}"
    if command == "restart-broker":
        after = _describe_process(cluster, victim)
        assert after["state"] == "running", said
        assert not _has_ended(psutil.Process(after["pid"])), said
    if command != "kill-broker":
        warns = bool(re.search("(?mi)^warning: .*kill", said))
        was_killed = _count_kills(cluster) > kills_before
        assert warns == was_killed, f"SIGKILL was {'' if was_killed else 'not '}sent:\n{said}"
    if command == "stop-broker" and not re.search("(?mi)^warning: .*(kill|clean)", said):
        marker = Path(before["data_dir"], ".kafka_cleanshutdown")
        assert marker.exists(), f"the shutdown was not clean, despite:\n{said}"
    return said


def _describe_process(cluster: SweptCluster, victim: str) -> dict[str, Any]:
    [status] = read_json(cluster, "status")
    by_word = {str(broker["id"]): broker for broker in status["brokers"]}
    return (by_word | {"--coordinator": status["coordinator"]})[victim]


def _count_kills(cluster: SweptCluster) -> int:
    events = read_json(cluster, "events", "--type", "process", "-n", "1000")
    return sum(event["event"] == "Died" and "SIGKILL" in event["text"] for event in events)


def _has_ended(process: psutil.Process) -> bool:
    try:
        return not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True
