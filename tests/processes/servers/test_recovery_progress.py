"""The progress of log recovery follows from the positions of reads."""

from __future__ import annotations

from pathlib import Path

from kcluster.processes.servers.recovery_progress import REPORT_S, RecoveryProgress


def test_progress_counts_the_bytes_before_the_position_of_the_read(tmp_path: Path) -> None:
    for name, size in (
        ("a-0/00000000000000000000.log", 100),
        ("a-0/00000000000000000001.log", 300),
        ("b-0/00000000000000000000.log", 600),
    ):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(bytes(size))
    reports: list[tuple[int, int]] = []
    now_s = 5.0
    progress = RecoveryProgress(
        tmp_path, lambda done, total: reports.append((done, total)), lambda: now_s
    )
    progress.on_read("a-0/00000000000000000000.log", 0, 50)
    assert reports == [], "a fast start reports nothing"
    for path, position, size in (
        ("a-0/00000000000000000001.log", 100, 50),
        ("a-0/leader-epoch-checkpoint", 0, 999),
        ("a-0/00000000000000000001.log", 0, 10),
        ("b-0/00000000000000000000.log", 500, 4096),
    ):
        now_s += REPORT_S
        progress.on_read(path, position, size)
        progress.on_read(path, position + size, size)
    assert reports == [(250, 1000), (250, 1000), (250, 1000), (1000, 1000)]
