"""Reads the text of `kcluster status -o wide`, as a user does."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass

from tests.support.advice.clients import PARTITIONS, REQUESTS, Request

FAILING = {
    "writes and reads are refused": ("write", "read"),
    "writes and reads get no response": ("write", "read"),
    "writes with acks=all are refused": ("write",),
    "writes with acks=all wait": ("write",),
}
"""The requests that do not succeed for the partitions which a line with these words names."""


@dataclass(frozen=True, slots=True)
class Status:
    text: str
    exit_code: int

    def _lines(self, pattern: str) -> list[str]:
        return re.findall(f"(?m)^{pattern}", self.text)

    @property
    def is_ok(self) -> bool:
        """Whether the cluster is OK, and has no active fault."""
        is_healthy = self.exit_code == 0 and self.text.split()[1] == "OK"
        return is_healthy and not self._lines(r"fault \d+:")

    @property
    def is_recovering(self) -> bool:
        return bool(self._lines("the cluster is recovering, and needs no command"))

    @property
    def steps(self) -> list[str]:
        return self._lines("(?:next|then): (.*)")

    @property
    def last_resort(self) -> list[str]:
        return self._lines("only if the cause cannot be removed: (.*)")

    @property
    def step_after_user(self) -> str | None:
        """The command to run when the user has removed a cause that no command fixes."""
        return next(iter(self._lines("no command fixes all of this: .* then run (.*)")), None)

    @property
    def serves_new_idempotent_producers(self) -> bool:
        return "new idempotent producers" not in self.text

    @property
    def promises(self) -> dict[Request, bool]:
        """Whether each request succeeds. A request of which the text is not sure is left out."""
        if self._lines("all writes and reads fail"):
            return dict.fromkeys(REQUESTS, False)
        is_unsure = self._lines("requests may also fail")
        promises = {} if is_unsure else dict.fromkeys(REQUESTS, True)
        for words, verbs in FAILING.items():
            named = self.named_after(words).intersection(PARTITIONS)
            promises |= {Request(verb, name): False for verb in verbs for name in named}
        return promises

    def named_after(self, *beginnings: str) -> set[str]:
        """Return the partitions in the lines that begin with one of these keys of FAILING."""
        lines = [line for words in beginnings for line in self._lines(f"{words}: (.*)")]
        return set(re.findall(r"\w+-\d+", " ".join(lines)))

    @property
    def promises_all_writes(self) -> bool:
        return bool(self._lines("each partition has a leader and enough in-sync replicas"))

    @property
    def state(self) -> list[str]:
        """What clients depend on: the problems, and each partition's leader, epoch and ISR."""
        return self._lines("! .*") + self._lines(r"\S+-\d+ +\S+ +\d+ +\S+")

    def directory_of(self, process: str) -> str:
        [directory] = self._lines(rf"{process} .* (/\S+) *$")
        return directory


def arguments_of(step: str) -> list[str]:
    """Return the arguments that a shell passes to `kcluster` for a printed step."""
    program, *arguments = shlex.split(step, comments=True)
    assert program == "kcluster", step
    return arguments
