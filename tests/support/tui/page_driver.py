"""Drives a page of the TUI without a terminal."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
from textual.pilot import Pilot

from kcluster.client_core.results import Config
from kcluster.observe.watch import ClusterUpdate
from kcluster.tui.app import Top
from kcluster.tui.view import View
from tests.support.tui import examples
from tests.support.tui.fake_topic import Topic
from tests.support.tui.screens import text_of

SEEN_S = 20


class Screen:
    """The application, with the topic `made` whose records can be read."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.topic = Topic(2)
        self.settings: dict[str, dict[str, str]] = {}
        defaults = self.defaults = {"retention.ms": "86400000"}
        """The settings that topics take from the brokers."""
        self.commands: list[str] = []
        self.copied: list[str] = []
        self.pictures: list[str] = []
        """The TUI each time that awaited text was seen."""
        self.view = View(name="dev")
        self.second = 0
        topic = self.topic

        class MadeUpAdmin:
            def __init__(self, *_: object, **__: object) -> None:
                self.do = topic.do
                self.close = topic.close
                self._driver = SimpleNamespace()

            def __enter__(self) -> MadeUpAdmin:
                return self

            def __exit__(self, *_: object) -> None:
                self.close()

            def configs(self, name: str) -> list[Config]:
                return [Config(*value, "start", False, False, None) for value in defaults.items()]

        monkeypatch.setattr("kcluster.client.admin.Admin", MadeUpAdmin)

        def carry_out(action: Any, ended: Callable[[str, str], object]) -> None:
            self.commands.append(action.command)

        monkeypatch.setattr("kcluster.tui.app.start_action", carry_out)
        monkeypatch.setattr(Top, "copy_to_clipboard", lambda _, text: self.copied.append(text))

    def update(self) -> ClusterUpdate:
        """A snapshot of the next second."""
        self.second += 1
        snapshot = examples.snapshot(is_third_down=False, second=self.second)
        return ClusterUpdate(
            msgspec.structs.replace(
                snapshot,
                topic_settings=self.settings,
                partitions=sorted(
                    [*snapshot.partitions, *self.topic.statuses("made")],
                    key=lambda partition: (partition.topic, partition.partition),
                ),
            ),
            [],
        )

    def see(self, size: tuple[int, int], *steps: str | Sequence[str] | Callable[[], object]) -> str:
        """The TUI after these steps: keys to press; text to wait for, in a list; or a call,
        which a new snapshot follows."""

        async def run() -> str:
            app = Top(self.view)
            app.apply_cluster_update(self.update())
            async with app.run_test(size=size) as pilot:
                for step in steps:
                    if isinstance(step, str):
                        await pilot.press(step)
                    elif callable(step):
                        step()
                        app.call_in_event_loop(lambda: app.apply_cluster_update(self.update()))
                        await pilot.pause()
                    else:
                        await self._until_seen(app, pilot, step)
                await pilot.pause()
                return text_of(app)

        return asyncio.run(run())

    async def _until_seen(self, app: Top, pilot: Pilot[str], words: Sequence[str]) -> None:
        deadline = time.monotonic() + SEEN_S
        while not all(word in text_of(app) for word in words):
            assert time.monotonic() < deadline, f"not seen: {words}\n{text_of(app)}"
            await pilot.pause(0.01)
        self.pictures.append(text_of(app))
