"""Spells the start options in error messages as the user has to write them.

A cluster is started by `kcluster up`, by `kcluster run`, or by a Python program. Code that refuses
a start writes `option_name("port")` and `start_hint(port=19092)`, and these become:

    up        --port    kcluster up --port 19092
    run       --port    kcluster run --port 19092 -- COMMAND
    python    port      Cluster(port=19092)

Where an option does not exist, the error names the option of `kcluster up`.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, Literal

import msgspec

if TYPE_CHECKING:
    from kcluster.config.startup_settings import StartupSettings

FrontEnd = Literal["up", "run", "python"]

_front_end: Final = ContextVar[FrontEnd]("reader", default="up")


class OptionSpelling(msgspec.Struct, frozen=True):
    """The spellings of one option for `kcluster up`, `kcluster run` and Python.

    A spelling is empty where the option does not exist."""

    up: str
    run: str
    python: str

    @property
    def text(self) -> str:
        """The spelling for the front end that is starting the cluster."""
        return str(getattr(self, _front_end.get()))


OPTIONS: Final = {
    "name": OptionSpelling("-c", "--name", "name"),
    "directory": OptionSpelling("--dir", "", "directory"),
    "port": OptionSpelling("--port", "--port", "port"),
    "host": OptionSpelling("--host", "--host", "host"),
    "advertise": OptionSpelling("--advertise", "--advertise", "advertise"),
    "listen": OptionSpelling("--listen", "", "listen"),
    "containers": OptionSpelling("--containers", "", "containers"),
    "first_id": OptionSpelling("--first-id", "--first-id", "first_id"),
    "like_kafka": OptionSpelling("--like-kafka", "--like-kafka", "like_kafka"),
    "racks": OptionSpelling("--racks", "--racks", "racks"),
    "topic": OptionSpelling("--topic", "--topic", "topics"),
    "restart": OptionSpelling("--restart", "", "restart"),
    "transport": OptionSpelling("--transport", "", "transport"),
    "tls": OptionSpelling("--tls", "--tls", "tls"),
    "auth": OptionSpelling("--auth", "--auth", "auth"),
    "acls": OptionSpelling("--acls", "--acls", "acls"),
    "schemas": OptionSpelling("--schemas", "--schemas", "schemas"),
    "timeout": OptionSpelling("--timeout", "--timeout", "timeout"),
}

ANY_PORT: Final = OptionSpelling(
    "kcluster up --any-port",
    "kcluster run -- COMMAND, without --port",
    "Cluster() without the argument port",
)

EPHEMERAL: Final = OptionSpelling(" --ephemeral", "", "")
"""The suffix of a `start_hint` for a cluster without a directory.

Only `kcluster up` needs a suffix, because such a cluster is the default of `run` and `Cluster`."""

CONFIG_EXAMPLE: Final = OptionSpelling(
    "kcluster up -X num.partitions=3",
    "kcluster run -X num.partitions=3 -- COMMAND",
    'Cluster(config={"num.partitions": 3})',
)


@contextmanager
def use_option_spelling(front_end: FrontEnd) -> Iterator[None]:
    """Make errors in the block spell options as `up`, `run` or Python does.

    Outside of such a block, they are spelled for `kcluster up`."""
    token = _front_end.set(front_end)
    try:
        yield
    finally:
        _front_end.reset(token)


def option_name(name: str) -> str:
    """Return the name of one of `OPTIONS` as the user has to write it."""
    return OPTIONS[name].text or f"kcluster up {OPTIONS[name].up}"


def start_hint(**values: object) -> str:
    """Return the command or the Python expression that starts a cluster with these `OPTIONS`.

    Values that are None are left out, and `timeout` is in seconds."""
    options = {name: value for name, value in values.items() if value is not None}
    reader = _front_end.get() if all(OPTIONS[name].text for name in options) else "up"
    if reader == "python":
        pairs = [
            f"{name}={value}" if isinstance(value, int) else f'{name}="{value}"'
            for name, value in options.items()
        ]
        return f"Cluster({', '.join(pairs)})"
    words = []
    for name, value in options.items():
        text = f"{value}s" if name == "timeout" else shlex.quote(str(value))
        words += [getattr(OPTIONS[name], reader), text]
    return " ".join(["kcluster", reader, *words]) + (" -- COMMAND" if reader == "run" else "")


def check_start_configs(given: Mapping[str, str]) -> StartupSettings:
    """Check the broker configs of a start. Raises UsageError when some are not accepted.

    The definitions of configs quote the options of `kcluster up` that take their place, because the
    manual and Kafka's tools show them, too. The error quotes the options that the user can set."""
    from kcluster.config.startup_settings import validate_settings  # noqa: PLC0415 - most starts have no configs

    return validate_settings(given, CONFIG_EXAMPLE.text, _spell_option)


def _spell_option(option: str, with_command: bool) -> str:
    """Return an option of `kcluster up` as the user has to write it."""
    [name] = (name for name, words in OPTIONS.items() if words.up == option)
    front_end = _front_end.get()
    if with_command and OPTIONS[name].text and front_end != "python":
        return f"kcluster {front_end} {OPTIONS[name].text}"
    return option_name(name)
