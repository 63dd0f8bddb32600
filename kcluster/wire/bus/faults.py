"""The faults that users can set, as the commands and the processes of a cluster exchange them.

    kcluster fault ...  --SetFault-->  supervisor  --SetFaults-->  the processes that carry it out

Each kind of fault has a struct and a place in `Fault`. Its methods say which processes carry it out
and how users see it; `world/faults.py` has what a process does with it.
"""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
import errno
import re
from collections.abc import Container, Iterable
from typing import TYPE_CHECKING, ClassVar, Final, Literal, Self, TypeAlias

import msgspec

from kcluster.basics.partitions import topic_of_directory
from kcluster.basics.process_ids import CONTROLLER_NAMES, COORDINATOR, SUPERVISOR, bus_address_of_id
from kcluster.errors import InvalidInput, UsageError
from kcluster.wire.bus.request_fault import BrokerFaultMixin, RequestFault

ALL: Final = "all"

LINK_EXAMPLE: Final = "kcluster fault link 1-2"
CLIENTS_EXAMPLE: Final = "kcluster fault clients 2"
DISK_EXAMPLE: Final = "kcluster fault disk 2 --full"

DISK_DELAY_MS_MAX: Final = 10_000
"""A broker does nothing else while it writes. It would not even notice that the fault has ended."""

REQUESTS: Final = "requests"
RESPONSES: Final = "answers"
"""Values of `ClientFault.only`."""


class MessageFault(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind"):
    """The base class of faults that drop, delay or throttle messages."""

    stops_logs: ClassVar = False
    """Whether the fault may stop logs, so that their brokers need a restart afterwards (INV-15)."""

    drop: bool = False
    delay_ms: int = 0
    bytes_per_s: int = 0
    """How much is transferred to each receiver. 0 for no limit."""
    share: float = 1.0
    """The share of messages that the fault affects, chosen at random. A rate limit holds for all
    messages."""

    @property
    def drops_messages(self) -> bool:
        """Whether the affected messages are lost on the bus."""
        return self.drop

    def _describe_effects(self, noun: str, by: str = "by") -> list[str]:
        """Return a phrase for users about each effect. `noun` says what is affected, and `by` comes
        before the delay."""
        percentage_text = self._describe_percentage(noun)
        phrases = [f"drops {percentage_text}"] if self.drop else []
        if self.delay_ms:
            phrases.append(f"delays {percentage_text} {by} {self.delay_ms:,} ms")
        if self.bytes_per_s:
            phrases.append(f"transfers {self.bytes_per_s:,} bytes/s")
        return phrases

    def _describe_percentage(self, noun: str) -> str:
        return f"all {noun}" if self.share == 1 else f"{100 * self.share:.6g}% of the {noun}"

    def _validation_error(self, *, has_other_effect: bool) -> str:
        """Return why the fault is invalid, or "" if it is valid. `has_other_effect` says whether a
        subclass adds an effect of its own."""
        has_other_effect = bool(has_other_effect or self.delay_ms or self.bytes_per_s)
        if self.drop and has_other_effect:
            return "dropped messages cannot also be delayed or repeated"
        if not 0 < self.share <= 1:
            return "the share must be above 0% and at most 100%"
        if min(self.delay_ms, self.bytes_per_s) < 0:
            return "a delay or a rate cannot be negative"
        return "" if self.drop or has_other_effect else "it would have no effect"


class LinkFault(MessageFault, frozen=True, tag="link"):
    """Messages between the processes on the `left` and those on the `right` are lost, late or
    repeated. The processes that send the messages carry it out."""

    left: list[int]
    """Broker ids, or COORDINATOR. An empty list stands for all processes that are not on the other
    side."""
    right: list[int]
    """The processes on the other side, in the same form as `left`. At least one side is not
    empty."""
    is_one_way: bool = False
    """Whether only messages from the left to the right are affected."""
    reorder: bool = False
    """Whether each message is delayed for a random time up to `delay_ms`, so that later ones may
    overtake it."""
    repeat: bool = False
    """Whether messages arrive twice."""

    def affects(self, source: int, target: int) -> bool:
        """Whether the fault affects messages from `source` to `target`. Messages of the supervisor
        are never affected."""
        if SUPERVISOR in (source, target):
            return False
        return (self._is_left(source) and self._is_right(target)) or (
            not self.is_one_way and self._is_right(source) and self._is_left(target)
        )

    def is_applied_by(self, id: int) -> bool:
        """Whether the process with this id carries out the fault."""
        return self._is_left(id) or (not self.is_one_way and self._is_right(id))

    def disables(self, id: int) -> bool:
        """Whether the fault cuts a broker off from the coordinator, so that it cannot register."""
        is_on_link = self.affects(id, COORDINATOR) or self.affects(COORDINATOR, id)
        return self.drop and self.share == 1 and id != COORDINATOR and is_on_link

    def _is_left(self, id: int) -> bool:
        if self.left:
            return id in self.left
        return id not in self.right

    def _is_right(self, id: int) -> bool:
        if self.right:
            return id in self.right
        return id not in self.left

    @property
    def process_ids(self) -> list[int]:
        """The ids of the processes on both sides of the link."""
        return [*self.left, *self.right]

    def with_bus_addresses(self, broker_ids: Container[int]) -> Self:
        """Return a copy of the fault in which the process ids that the user gave are replaced by
        their addresses on the bus."""
        left = [bus_address_of_id(id, broker_ids) for id in self.left]
        right = [bus_address_of_id(id, broker_ids) for id in self.right]
        return msgspec.structs.replace(self, left=left, right=right)

    @property
    def target_text(self) -> str:
        """The link as users write it: 1-2, 1>2 or 1,2/3. `parse_link` reads this form."""
        if self.is_one_way:
            between = ">"
        elif max(len(self.left), len(self.right)) == 1:
            between = "-"
        else:
            between = "/"
        return _format_process_ids(self.left) + between + _format_process_ids(self.right)

    @property
    def effect_text(self) -> str:
        """A description of the fault's effect for users, such as "drops all messages"."""
        phrases = self._describe_effects("messages", "by up to" if self.reorder else "by")
        if self.reorder:
            phrases.append("out of order")
        if self.repeat:
            phrases.append(f"repeats {self._describe_percentage('messages')}")
        return ", ".join(phrases)

    def validate(self) -> None:
        """Raise UsageError if the fault has no effect, or effects that exclude each other."""
        problem = self._validation_error(has_other_effect=self.repeat)
        if self.reorder and not self.delay_ms:
            problem = "messages overtake each other only when they are delayed"
        if problem:
            raise InvalidInput("the link cannot have this fault", problem, LINK_EXAMPLE)


class ClientFault(BrokerFaultMixin, MessageFault, frozen=True, tag="clients"):
    """Requests of clients and their responses are lost or late, or connections are closed in the
    middle of a response. TCP loses nothing in between, so after a dropped request or response a
    connection transfers nothing more until the fault ends."""

    brokers: list[int]
    """Empty for all brokers."""
    only: str = ""
    """"requests" or "answers" when the fault affects only that direction."""
    close: bool = False

    @property
    def affects_requests(self) -> bool:
        return self.only != RESPONSES and not self.close

    @property
    def affects_responses(self) -> bool:
        return self.only != REQUESTS

    @property
    def drops_messages(self) -> bool:
        return self.drop or self.close

    @property
    def target_text(self) -> str:
        return _format_process_ids(self.brokers)

    @property
    def effect_text(self) -> str:
        affected = "responses" if self.only == RESPONSES else self.only
        effects = self._describe_effects(affected or "requests and responses")
        if self.close:
            responses = self._describe_percentage("responses")
            effects.append(f"closes connections in the middle of {responses}")
        return ", ".join(effects)

    def validate(self) -> None:
        problem = self._validation_error(has_other_effect=self.close)
        if self.close and (self.delay_ms or self.bytes_per_s):
            problem = "one fault cannot both close connections and slow them down; use two faults"
        if self.close and self.only == REQUESTS:
            problem = "connections are closed in the middle of a response, not of a request"
        if self.only not in ("", REQUESTS, RESPONSES):
            problem = f"it can affect only {REQUESTS} or only {RESPONSES}, not {self.only!r}"
        if problem:
            raise InvalidInput("clients cannot have this fault", problem, CLIENTS_EXAMPLE)


class DiskFault(BrokerFaultMixin, msgspec.Struct, frozen=True, tag="disk", tag_field="kind"):
    """The disks of processes are full, slow or broken. Reading still works."""

    stops_logs: ClassVar = True

    brokers: list[int]
    """Empty for all brokers. COORDINATOR stands for the coordinator."""
    is_full: bool = False
    errno: str = ""
    """The name of the error with which each write and sync fails, such as EIO."""
    delay_ms: int = 0
    """By how much each write and sync takes longer."""
    topic: str = ""
    """The topic or the partition whose files are affected; empty for all files."""
    is_topic: bool = False
    """Whether a topic has the name in `topic`, so that a partition of that name is not affected.
    The supervisor sets it."""

    def affects(self, path: str) -> bool:
        """Whether the fault affects the file at `path`, which is relative to the data directory."""
        directory = path.partition("/")[0]
        is_partition = not self.is_topic and self.topic == directory
        return is_partition or self.topic in ("", topic_of_directory(directory))

    @property
    def fails_writes(self) -> bool:
        return bool(self.is_full or self.errno)

    def disables(self, id: int) -> bool:
        """Whether the fault makes writes of this process fail."""
        return self.is_applied_by(id) and self.fails_writes

    def with_bus_addresses(self, broker_ids: Container[int]) -> Self:
        ids = [bus_address_of_id(id, broker_ids) for id in self.brokers]
        return msgspec.structs.replace(self, brokers=ids)

    @property
    def target_text(self) -> str:
        return _format_process_ids(self.brokers)

    @property
    def effect_text(self) -> str:
        phrases = ["has no free space"] if self.is_full else []
        if self.errno:
            phrases.append(f"fails with {self.errno}")
        if self.delay_ms:
            phrases.append(f"delays each write and sync by {self.delay_ms:,} ms")
        return ", ".join(phrases) + (f", for files of {self.topic}" if self.topic else "")

    def validate(self) -> None:
        problem = ""
        if self.is_full and self.errno:
            problem = "a full disk already fails, with ENOSPC"
        elif self.errno and not isinstance(getattr(errno, self.errno, None), int):
            problem = f"{self.errno!r} is not an errno name; usual ones are EIO and EROFS"
        elif not 0 <= self.delay_ms <= DISK_DELAY_MS_MAX:
            problem = f"a write can take at most {DISK_DELAY_MS_MAX // 1000} s longer"
        elif not (self.is_full or self.errno or self.delay_ms):
            problem = "it needs one of --full, --slow and --error"
        if problem:
            raise InvalidInput("the disk cannot have this fault", problem, DISK_EXAMPLE)


Fault: TypeAlias = LinkFault | ClientFault | RequestFault | DiskFault
"""A fault of any kind."""


class SetFaults(msgspec.Struct, frozen=True, tag=True):
    """Supervisor to any process: all faults that it has to carry out from now on. The response is
    `FaultsSet`."""

    revision: int
    """Rises with each change of the cluster's faults."""
    faults: dict[int, Fault]
    """By number. The number of a fault never changes, and is not used again."""


class FaultsSet(msgspec.Struct, frozen=True, tag=True):
    """Process to supervisor: the response to the `SetFaults` with this revision."""

    revision: int


STRUCK_CLIENTS_MAX: Final = 20
"""How many client ids a fault keeps from the requests that have triggered it. The first ids
stay."""


STRUCK_TOPICS_MAX: Final = 10_000
"""How many topics a `FaultStruck` names, and how many of them the supervisor keeps."""


class FaultStruck(msgspec.Struct, tag=True):
    """Broker to supervisor: how many requests have triggered a request fault in one turn of the
    event loop, and from which clients."""

    number: int
    requests: int = 0
    client_ids: list[str] = []
    finished: int = 0
    """How many more requests count towards the `times` of the fault: their delay is over."""
    topics: set[str] = set()
    """The existing topics that the requests name. A fault with a topic strikes only that one."""


if TYPE_CHECKING:
    FaultKind: TypeAlias = Literal["link", "clients", "request", "disk"]
else:
    FaultKind = str  # With a Literal, msgspec would refuse a kind of a later release.


class ActiveFault(msgspec.Struct, frozen=True):
    """An active fault as users see it. Its kind, target and effect are plain strings, so that
    programs can show kinds of faults that they do not know."""

    number: int
    kind: FaultKind
    """link, clients, request or disk."""
    target: str
    effect: str
    since_ms: int
    """When the fault began, by the wall clock."""
    ends_ms: int | None = None
    """When the fault ends, by the wall clock. None if it stays until it is healed."""
    struck: int | None = None
    """How many requests have triggered the fault. None unless its kind is request."""
    client_ids: list[str] = []
    """The client ids of these requests, at most STRUCK_CLIENTS_MAX."""
    brokers: list[int] | None = []
    """The brokers that the target names. None if the fault is for all brokers."""

    @property
    def text(self) -> str:
        return f"{self.kind} {self.target}: {self.effect}"


# --- links as users write them --------------------------------------------------------------

_LINK: Final = re.compile(r"(.+?)(<?->|>|/|-)(.+)")


def parse_link(text: str) -> LinkFault:
    """Parse the two sides of a network link: `1-2`, `1>2`, `1,2/3`, `3-coordinator` or `2-all`. The
    caller then sets the fault's effect, such as a delay. Raises UsageError for any other text."""
    plain = re.sub(r"broker-|\s", "", text.lower())
    match = _LINK.fullmatch(plain)
    if match is None:
        raise _link_error(text, "it needs two sides, such as 1-2 or 1,2/3")
    left, right = (parse_process_ids(side, text) for side in (match[1], match[3]))
    if not left and not right:
        raise _link_error(text, "only one side can be `all`")
    if on_both_sides := sorted(set(left) & set(right)):
        raise _link_error(text, f"{_format_process_ids(on_both_sides)} is on both sides")
    return LinkFault(left, right, is_one_way=match[2] in ("->", ">"))


def parse_process_ids(side: str, text: str) -> list[int]:
    """Parse a list such as `1,coordinator` or `all`. An error names the whole `text`."""
    if side == ALL:
        return []
    ids = []
    for word in side.split(","):
        if word in CONTROLLER_NAMES:
            ids.append(COORDINATOR)
        elif word.isascii() and word.isdigit() and len(word) < 10:
            ids.append(int(word))
        else:
            raise _link_error(text, f"{word!r} is neither a broker id nor `coordinator` or `all`")
    return list(dict.fromkeys(ids))


def _link_error(text: str, why: str) -> UsageError:
    return InvalidInput(f"{text!r} is not a link", why, LINK_EXAMPLE)


def _format_process_ids(ids: Iterable[int]) -> str:
    return ",".join("coordinator" if id == COORDINATOR else str(id) for id in ids) or ALL
