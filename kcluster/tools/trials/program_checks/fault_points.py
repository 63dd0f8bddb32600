"""Where a fault strikes: its target, and within it the *fault point*.

Each request that one input record causes is a fault point. A run without faults learns them, and a
*sweep* then fails one after the other, each with a record of its own. SQLite tests its handling of
I/O errors like that (sqlite.org/testing.html, "I/O Error Testing").
"""

from __future__ import annotations

import enum
from typing import Final, Self

import msgspec

REGISTRY: Final = "$SCHEMA_REGISTRY_URL"
BREAK: Final = "--break"
"""The name of the dependency that the command of `--break` makes fail."""


class TargetKind(enum.StrEnum):
    TOPIC = "topic"
    COMMITS = "commits"
    """The state or an HTTP sink, of which the brokers only see the commits that follow a write."""
    TCP = "tcp"
    """A dependency behind a relay."""
    HTTP = "http"
    """A dependency whose relay sees plain HTTP."""
    COMMANDS = "commands"
    """What `--break` and `--repair` act on."""


class Target(msgspec.Struct, frozen=True):
    """An output or a dependency whose requests a trial makes fail."""

    kind: TargetKind
    name: str

    @property
    def is_dependency(self) -> bool:
        return self.kind not in (TargetKind.TOPIC, TargetKind.COMMITS)

    @property
    def has_relay(self) -> bool:
        return self.kind in (TargetKind.TCP, TargetKind.HTTP)


COORDINATORS: Final = Target(TargetKind.COMMITS, "the coordinators")
"""The target of the requests with which a program commits offsets and transactions."""


class FaultPoint(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One of the requests that a record causes."""

    target: Target
    name: str
    """Kafka's name for the API, or the verb of a request to a dependency. It may be empty."""
    digest: int = 0
    """Tells different statements with the same verb apart."""
    occurrence: int = 1
    """The number of this request, from 1, among the record's requests with this name and digest."""
    position: int = 1
    """The number of this request, from 1, among the record's requests to the target."""
    request_count: int = 1
    """How many requests the record causes to the target."""
    equal_count: int = 1
    """How many of them have this name and digest."""
    is_in_batch: bool = False
    """Whether the request is caused by many records that the program gets at once."""

    @property
    def identity(self) -> tuple[object, ...]:
        """A key that is equal for the same request, also if it is a part of two different paths."""
        request = self.digest if self.target.has_relay else self.name
        return self.target, request, self.occurrence, self.is_in_batch

    @property
    def is_rare(self) -> bool:
        """Whether no traced record has caused the request, but only some of many records."""
        return self.is_in_batch and self.occurrence == 1

    @property
    def is_commit(self) -> bool:
        return self.name in ("COMMIT", "END")

    @property
    def sends_data_later(self) -> bool:
        """Whether the first response to the request only asks for its data, as that to COPY FROM
        STDIN of PostgreSQL or to LOAD DATA LOCAL of MySQL does."""
        return not {"COPY", "LOAD"}.isdisjoint(self.name.split("+"))

    @property
    def description(self) -> str:
        """The request as the subject of a sentence. It has no parameter of the request."""
        if self.target == COORDINATORS:
            return self.name
        place = f"the {_ordinal(self.position)} of {self.request_count} requests"
        if self.target.kind is TargetKind.TOPIC:
            name = f"{self.name} to {self.target.name}"
            return name if self.request_count == 1 else f"{name}, {place} there,"
        if self.request_count == 1:
            place = "the only request"
        if self.is_in_batch:
            place = "one of the requests of many records"
        place += f" to {self.target.name}"
        return f"{self.name}, {place}," if self.name else place


class Failure(enum.Enum):
    """What a broker or a relay does to requests. The value says it of a dependency, in the timeline
    of a run."""

    DROP = "its requests to {} get no response, and are not forwarded"
    HOLD = "its requests to {} wait"
    REFUSE = "its requests to {} are reset, and new connections are refused"
    UNAVAILABLE = "its requests to {} get the status 503"
    LOSE_RESPONSE = "a request to {} takes effect, and its connection is reset"
    HOLD_RESPONSE = "a request to {} takes effect, and its response waits"
    DEADLOCK = "a statement to {} gets a deadlock error"
    STATEMENT_TIMEOUT = "a statement to {} gets a statement timeout"

    @property
    def is_sql_error(self) -> bool:
        """Whether a statement gets an error that aborts its transaction, on a connection that stays
        healthy. For a COMMIT, the error is always a serialization failure."""
        return self in (Failure.DEADLOCK, Failure.STATEMENT_TIMEOUT)

    @property
    def is_of_response(self) -> bool:
        return self in (Failure.LOSE_RESPONSE, Failure.HOLD_RESPONSE)

    @property
    def never_responds(self) -> bool:
        return self in (Failure.DROP, Failure.HOLD_RESPONSE)


class PointFailure(enum.StrEnum):
    """What happens at a fault point. The value is what the report says of the request."""

    effect: Failure

    ONCE = "failed once", Failure.REFUSE
    ALWAYS = "failed each time", Failure.REFUSE
    UNAVAILABLE = "got the status 503 each time", Failure.UNAVAILABLE
    RESPONSE_LOST = "lost its response", Failure.LOSE_RESPONSE
    KILL_BEFORE = "waited, and the program was killed", Failure.DROP
    KILL_AFTER = "took effect, and the program was killed", Failure.HOLD_RESPONSE
    SQL_TIMEOUT_ONCE = "got a statement timeout once", Failure.STATEMENT_TIMEOUT
    SQL_ERROR_ONCE = "got a deadlock error once", Failure.DEADLOCK
    SQL_ERROR_ALWAYS = "got a deadlock error each time", Failure.DEADLOCK

    def __new__(cls, text: str, effect: Failure) -> Self:
        member = str.__new__(cls, text)
        member._value_ = text
        member.effect = effect
        return member

    @property
    def is_sql_error(self) -> bool:
        return self.effect.is_sql_error

    @property
    def is_lasting(self) -> bool:
        return self in (
            PointFailure.ALWAYS,
            PointFailure.UNAVAILABLE,
            PointFailure.SQL_ERROR_ALWAYS,
        )

    @property
    def kills(self) -> bool:
        return self.effect.never_responds


class PointFault(msgspec.Struct, frozen=True):
    point: FaultPoint
    failure: PointFailure

    @property
    def description(self) -> str:
        failure = self.failure.value
        if self.point.is_commit:
            failure = failure.replace("deadlock", "serialization")
        return f"{self.point.description} {failure}"


def _ordinal(number: int) -> str:
    is_teen = number % 100 in (11, 12, 13)
    suffix = "th" if is_teen else {1: "st", 2: "nd", 3: "rd"}.get(number % 10, "th")
    return f"{number}{suffix}"
