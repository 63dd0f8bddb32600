"""Pictures of `kcluster top`: a real cluster under load, whose brokers are killed by its keys.

    python examples/screenshots/make.py [DIRECTORY]        # or: make screenshots

The pictures are written into DIRECTORY, or else next to this file.

It starts a cluster of its own in a temporary directory, which is gone at the end. Run it on a quiet
machine, because the pictures show latencies.

With `--kafka HOST:PORT`, it takes only the picture of another Kafka cluster. Before that, start a
load and a slow consumer group there, and kill one of the brokers.
"""

from __future__ import annotations

import argparse
import asyncio
import functools
import itertools
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

from textual.pilot import Pilot

from kcluster.client.transport.connect import ConnectionTarget
from kcluster.tui.app import Top
from kcluster.tui.pages.learn import Learn
from kcluster.tui.start import TuiLauncher
from kcluster.tui.view import View
from kcluster.tui.watch_feed import WatchFeed
from kcluster.tui.widgets.colours import DARK

HERE = Path(__file__).parent
NAME = "dev"
TOPICS = {
    "orders": ("-p", "3", "-r", "3", "-X", "segment.bytes=1048576"),
    "clicks": ("-p", "2", "-r", "3", "-X", "segment.bytes=1048576",
               "-X", "retention.bytes=3145728"),
    "payments": ("-p", "2", "-r", "3"),
}  # fmt: skip
SEEN_S = 60
FILLED_S = 20
DEAD_S = 5
"""From a kill to the picture."""
LESSON = "08-leader"


def kcluster(*words: str) -> list[str]:
    return [sys.executable, "-m", "kcluster.cli.main", *words, "-c", NAME]


def fill(topic: str, rate: int) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        kcluster(
            "load", "-t", topic, "--duration", "0", "--rate", str(rate), "--size", "1000", "-q"
        ),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )


def read(group: str, topic: str, *options: str) -> subprocess.Popen[bytes]:
    command = kcluster("consume", topic, "-g", group, "--from", "start", "-q", *options)
    return subprocess.Popen(command, stdout=subprocess.DEVNULL)


def pay() -> subprocess.Popen[bytes]:
    """Write four payments a second."""
    paying = subprocess.Popen(
        kcluster("produce", "payments", "-i", "jsonl", "-q"), stdin=subprocess.PIPE
    )
    threading.Thread(target=_write_payments, args=(paying,), daemon=True).start()
    return paying


def _write_payments(paying: subprocess.Popen[bytes]) -> None:
    assert paying.stdin is not None
    for number in itertools.count(1):
        value = {"order": 1000 + number, "amount": round(number * 37.7 % 90, 2), "currency": "EUR"}
        record = {
            "key": f"customer-{number * 7 % 10}",
            "value": json.dumps(value),
            "headers": {"source": ("web", "shop", "phone")[number % 3]},
        }
        try:
            paying.stdin.write(json.dumps(record).encode() + b"\n")
            paying.stdin.flush()
        except OSError:
            return
        time.sleep(0.25)


class Photographer:
    def __init__(self, app: Top, pilot: Pilot[str], directory: Path) -> None:
        self._app = app
        self._pilot = pilot
        self._directory = directory

    async def press(self, *keys: str) -> None:
        await self._pilot.press(*keys)

    async def wait(self, seconds: float) -> None:
        await self._pilot.pause(seconds)

    async def until(self, is_true: Callable[[], bool], what: str) -> None:
        deadline = time.monotonic() + SEEN_S
        while not is_true():
            if time.monotonic() > deadline:
                raise SystemExit(f"not seen in time: {what}")
            await self._pilot.pause(0.1)

    async def until_healthy(self) -> None:
        view = self._app.view
        await self.until(lambda: view.snapshot is not None and view.snapshot.is_healthy, "health")

    async def take(self, name: str, width: int, height: int) -> None:
        await self._pilot.resize_terminal(width, height)
        await self._pilot.pause(1.2)  # pages fetch their data once a second
        (self._directory / f"{name}.svg").write_text(self._app.render_svg(), encoding="utf-8")


def is_falling_behind(view: View, group: str) -> bool:
    return view.group_watch().groups[group].history.trend == "rising"


async def take_all(directory: Path) -> None:
    watch = WatchFeed(NAME)
    watch.start()
    app = TuiLauncher(watch, DARK).create_app()
    view = app.view
    async with app.run_test(size=(120, 40)) as pilot:
        screen = Photographer(app, pilot, directory)
        await screen.until_healthy()
        await screen.press("g")
        await screen.until(lambda: view.load.phase == "running", "the load")
        await screen.wait(FILLED_S)
        assert view.snapshot is not None
        moved = next(
            f"{each.topic}-{each.partition}"
            for each in view.snapshot.partitions
            if (each.topic, each.leader) == ("orders", 3)
        )
        await screen.press("G")
        await screen.wait(FILLED_S)
        await screen.take("groups", 110, 42)
        await screen.press("O", "3", "k", "y")
        await screen.until(lambda: view.selected_process_state == "killed", "the death of broker 3")
        await screen.wait(DEAD_S)
        await screen.press("1")
        await screen.until(lambda: is_falling_behind(view, "billing"), "the lag of billing")
        await screen.take("overview", 120, 42)
        await screen.press("slash", *moved, "enter", "enter")
        await screen.take("partition", 110, 26)
        await screen.press("3", "r")
        await screen.until_healthy()
        await screen.press("T", "slash", *"payments", "enter", "enter")
        await screen.take("records", 110, 22)
        await take_lesson(app, screen)


async def take_lesson(app: Top, screen: Photographer) -> None:
    """The step in which the learner kills a leader, after it was noticed."""
    await screen.press("L")
    learn = app.current_page
    assert isinstance(learn, Learn)

    def is_noticed(step: int) -> bool:
        return learn.course.open is not None and step in learn.course.open.noticed

    learn.cursor = LESSON
    await screen.press("enter", "down", "enter")
    for step, keys in ((1, ["x"]), (2, ["enter", "x"])):
        await screen.wait(3)  # the lesson creates its topic
        await screen.press(*keys)
        await screen.until(functools.partial(is_noticed, step), f"step {step} of the lesson")
    await screen.take("lesson", 110, 28)


async def take_any_kafka(bootstrap: str, directory: Path) -> None:
    watch = WatchFeed(bootstrap, external_target=ConnectionTarget(bootstrap))
    watch.start()
    app = TuiLauncher(watch, DARK, is_read_only=True).create_app()
    async with app.run_test(size=(110, 42)) as pilot:
        screen = Photographer(app, pilot, directory)
        await screen.press("G")
        await screen.wait(2 * FILLED_S)
        await screen.take("any-kafka", 110, 42)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", nargs="?", type=Path, default=HERE)
    parser.add_argument("--kafka", metavar="HOST:PORT")
    arguments = parser.parse_args()
    directory = arguments.directory
    directory.mkdir(parents=True, exist_ok=True)
    if arguments.kafka:
        asyncio.run(take_any_kafka(arguments.kafka, directory))
        return
    with tempfile.TemporaryDirectory(prefix="kcluster-") as home:
        os.environ["KCLUSTER_HOME"] = os.environ["XDG_STATE_HOME"] = home
        # Commands are then shown without their directory.
        os.environ["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        subprocess.run(kcluster("up", "-d", "--any-port", "-q"), check=True)
        writing: list[subprocess.Popen[bytes]] = []
        try:
            for topic, options in TOPICS.items():
                subprocess.run(kcluster("topic", "create", topic, *options), check=True)
            writing += [fill("orders", 500), fill("clicks", 200), pay()]
            # The group billing reads slower than the load writes, so that its lag rises.
            writing += [read("billing", "orders", "--rate", "250"), read("audit", "payments")]
            asyncio.run(take_all(directory))
        finally:
            for each in writing:
                each.kill()
                each.wait()
            subprocess.run(kcluster("down", "--force"), check=False)


if __name__ == "__main__":
    main()
