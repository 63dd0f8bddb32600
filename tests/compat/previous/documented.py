"""Reads from the Python reference of a release which names, members and arguments it promises."""

from __future__ import annotations

import ast
import re
from typing import NamedTuple

CONSTRUCTOR = "__init__"

SHARED_OPTIONS = ("Cluster", "Producer", "Consumer", "ShareConsumer", "Admin")
"""The introductions of these classes describe keywords that methods take as `**options`."""


class Entry(NamedTuple):
    """What the reference says about the arguments of a function."""

    keywords: set[str]
    """All words that the entry writes as code. Its parameters are among them."""
    required: set[str]
    """The parameters that its signature shows without a default."""


class Reference:
    def __init__(self, page: str) -> None:
        self._sections = dict(re.findall(r"^### (\w+)\n((?:(?!###? ).*\n)*)", page, re.MULTILINE))
        self._sections |= re.findall(r"^\| `([A-Z]\w+)` \| `.*?\| (.*)", page, re.MULTILINE)

    @property
    def names(self) -> list[str]:
        """The classes, functions and aliases that have a section, or a row among the errors."""
        return list(self._sections)

    def members(self, name: str) -> dict[str, Entry]:
        """Return the members of a class. CONSTRUCTOR also stands for a call of a function."""
        introduction = self._introduction(name)
        texts = {CONSTRUCTOR: introduction}
        # The description of an error names its attributes in a sentence.
        texts |= dict.fromkeys(re.findall(r"`(\w+)`", introduction), "")
        for item, member in re.findall(r"^- (`(\w+).*)", introduction, re.MULTILINE):
            texts[member] = item
        texts |= re.findall(r"^#### \w+\.(\w+)\n((?:(?!#### ).*\n)*)", self._sections[name], re.M)
        members = {member: self._entry(text) for member, text in texts.items()}
        if name.startswith("Async"):  # Its section has only what differs.
            members |= self.members(name.removeprefix("Async"))
        return members

    def _introduction(self, name: str) -> str:
        return self._sections[name].partition("\n#### ")[0]

    def _entry(self, text: str) -> Entry:
        keywords = words_in_code(text)
        if "**" in text:
            for name in SHARED_OPTIONS:
                keywords |= words_in_code(self._introduction(name))
        return Entry(keywords, required_parameters(text))


def words_in_code(text: str) -> set[str]:
    return set(re.findall(r"\w+", " ".join(re.findall(r"`+([^`]+)`+", text))))


def required_parameters(text: str) -> set[str]:
    """Return the positional parameters without a default, if the text has a block of signature."""
    signature = re.search(r"^```python no-run\n[\w.]+(\([^`]*)\n```", text, re.MULTILINE)
    if signature is None:
        return set()
    [function] = ast.parse(f"def function{signature[1]}: ...").body
    names = [argument.arg for argument in function.args.args]
    return set(names[: len(names) - len(function.args.defaults)])
