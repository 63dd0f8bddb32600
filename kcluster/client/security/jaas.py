"""Reads the value of `sasl.jaas.config`.

    org.apache.kafka.common.security.scram.ScramLoginModule required username="a" password="b";

Source: org.apache.kafka.common.security.JaasConfig, which reads it with java.io.StreamTokenizer.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

FLAGS: Final = ("required", "requisite", "sufficient", "optional")

WITH_PASSWORD: Final = {
    "ScramLoginModule": "org.apache.kafka.common.security.scram.ScramLoginModule",
    "PlainLoginModule": "org.apache.kafka.common.security.plain.PlainLoginModule",
}
"""The modules with a user and a password, and their full names in Kafka."""

_WORD: Final = re.compile(r"[A-Za-z_$\xa0-\U0010ffff][0-9A-Za-z_$.\xa0-\U0010ffff-]*")
"""The words that Java accepts without quotes."""
_TOKEN: Final = re.compile(
    r"""\s+ | /\*.*?(?:\*/|\Z) | /[^\n]*              # between tokens; each / begins a comment
    | "(?P<double>(?:\\.|[^"\\\n])*)" | '(?P<single>(?:\\.|[^'\\\n])*)'
    | (?P<mark>[;=]) | (?P<word>[^\s;="'/]+)""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE: Final = re.compile(r"\\([0-3][0-7]{2}|[0-7]{1,2}|.)", re.DOTALL)
_LETTERS: Final = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}


@dataclass(frozen=True, slots=True)
class LoginModuleConfig:
    module: str
    """The class name of the login module."""
    options: dict[str, str]

    @property
    def has_password(self) -> bool:
        return self.module.rpartition(".")[2] in WITH_PASSWORD


def parse(text: str, warn: Callable[[str], None]) -> LoginModuleConfig:
    """Parse a value of `sasl.jaas.config`, or raise ValueError. `warn` is called for each mistake
    that kcluster tolerates but Java's client refuses. Messages never quote the value of an option,
    which may be a password."""
    tokens = _tokenize(text, warn)
    if not tokens:
        raise ValueError("it is missing or empty")
    if tokens[-1] != (";", True):
        raise ValueError("it does not end with a semicolon, or a value with / has no quotes")
    if tokens.count((";", True)) > 1:
        raise ValueError("it names more than one login module")
    if len(tokens) < 3 or tokens[1][0].lower() not in FLAGS:
        raise ValueError("the word `required` is missing after the name of the login module")
    pairs = tokens[2:-1]
    options = {}
    for at in range(0, len(pairs), 3):
        group = pairs[at : at + 3]
        if len(group) < 3 or group[1] != ("=", True) or group[0][1] or group[2][1]:
            raise ValueError('its options are not all written as name="value"')
        options[group[0][0]] = group[2][0]
    module = tokens[0][0]
    # Some products put a package of their own in front of Kafka's.
    if not module.endswith(full := WITH_PASSWORD.get(module.rpartition(".")[2], "")):
        warn(f"the login module in sasl.jaas.config has to be called {full}")
    return LoginModuleConfig(module, options)


def _tokenize(text: str, warn: Callable[[str], None]) -> list[tuple[str, bool]]:
    """Split the text into tokens, each with a flag that says whether it is `;` or `=`."""
    tokens = []
    position = 0
    while position < len(text):
        token = _TOKEN.match(text, position)
        if token is None:
            raise ValueError("a quote is not closed")
        position = token.end()
        kind = token.lastgroup
        if token[0].isspace() and not token[0].isascii():
            warn("sasl.jaas.config has a space that is not ASCII, such as a no-break space")
        if kind == "word" and not _WORD.fullmatch(token[0]):
            why = "it begins with a digit or has punctuation"
            warn(f"a value in sasl.jaas.config needs quotes, because {why}")
        if kind is not None:
            value = token[kind]
            if kind in ("double", "single"):
                value = _ESCAPE.sub(_unescape_match, value)
            tokens.append((value, kind == "mark"))
    return tokens


def _unescape_match(match: re.Match[str]) -> str:
    letter = match[1]
    if letter[0] in "01234567":
        return chr(int(letter, 8))
    return _LETTERS.get(letter, letter)
