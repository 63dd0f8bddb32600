"""`Cluster.wording`, an old attribute: rewrites the options of `kcluster up` in a text as arguments
of `Cluster`, such as `kcluster up --port 19092` as `Cluster(port=19092)`.

kcluster itself does not use it. `supervisor_client/option_names.py` spells the options of an error
when that error is created.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from kcluster.errors import UsageError

FLAGS: Final = ("--any-port", "--ephemeral", "--no-containers")
"""The options without a value."""

UP_ONLY: Final = ("--listen", "--containers", "--no-containers")

ARGUMENTS: Final = {
    "-c": "name",
    "--cluster": "name",
    "--dir": "directory",
    "-X": "config",
    "--port": "port",
    "--host": "host",
    "--advertise": "advertise",
    "--first-id": "first_id",
    "--racks": "racks",
    "--brokers": "brokers",
    "--timeout": "timeout",
    "--tls": "tls",
    "--auth": "auth",
    "--acls": "acls",
}
"""The argument of `Cluster` for each option of `kcluster up`."""

_COMMAND_OR_OPTION: Final = re.compile(
    rf"kcluster up(?P<options>(?: (?:{'|'.join(FLAGS)})| --?[a-zA-Z][\w-]*(?: [^\s`-][^\s`]*)?)*)"
    r"|(?<![\w-])--[a-z-]+"
)
_OPTION_AND_VALUE: Final = re.compile(r"(--?[a-zA-Z][\w-]*)(?: ([^\s-]\S*))?")


class Wording:
    """Rewrites the options of `kcluster up` for the users of `Cluster`."""

    names = ARGUMENTS
    any_port = "Cluster() without the argument port"

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Rewrite the text of each UsageError that the block raises."""
        try:
            yield
        except UsageError as error:
            what, why, hint = map(self.text, (error.what, error.why, error.hint))
            raise error.reworded(what=what, why=why, hint=hint) from error.__cause__

    def text(self, text: str) -> str:
        """Return the text with its commands and options rewritten."""
        return _COMMAND_OR_OPTION.sub(self._rewrite, text)

    def _rewrite(self, match: re.Match[str]) -> str:
        original = match[0]
        if match["options"] is None:
            if original in UP_ONLY:
                return f"kcluster up {original}"
            return self.names.get(original, original)
        words = match["options"].rstrip(",;:.")
        punctuation = match["options"].removeprefix(words)
        options = _OPTION_AND_VALUE.findall(words)
        if ("--any-port", "") in options:
            return self.any_port
        command = self.command([(name, value) for name, value in options if name not in FLAGS])
        return original if command is None else command + punctuation

    def command(self, options: list[tuple[str, str]]) -> str | None:
        """Return the expression that does what `kcluster up` does with these options and values, or
        None if there is none. A value is "" where the text only names the option."""
        if not all(name in self.names for name, _ in options):
            return None
        if options and not any(value for _, value in options):
            return " ".join(ARGUMENTS[name] for name, _ in options)
        arguments = [f"{ARGUMENTS[name]}={_python_literal(name, value)}" for name, value in options]
        return f"Cluster({', '.join(arguments)})"


WORDING: Final = Wording()


def _python_literal(option: str, value: str) -> str:
    """Return the value of an option as it is written in Python."""
    if option == "-X":
        config, _, setting = value.partition("=")
        return f'{{"{config}": {_python_literal("", setting)}}}'
    if not value:
        return "True"
    if option == "--timeout":
        return value.removesuffix("s")
    return value if value.isdigit() else f'"{value}"'
