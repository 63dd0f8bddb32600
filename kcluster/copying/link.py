"""The link to the source or to the target, as a state machine that `Driver` runs.

Partitions ask their questions one by one. A link joins those for the same broker into one request,
and repeats them while brokers fail and leaders change. It never repeats a Produce: the partition
first looks at what the target has.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

from kcluster.client_core.exchange import (
    Exchange,
    Patience,
    second_connection,
)
from kcluster.copying.questions import (
    FETCHES,
    GROUP,
    PRODUCE,
    REQUEST_BYTES,
    Kind,
    by_partition,
)
from kcluster.copying.work import Call, Stopped, Work
from kcluster.errors import DENIALS, RETRIABLE, ErrorCode, error_name
from kcluster.model import NO_LEADER, ZERO_TOPIC_ID, TopicId, TopicPartition
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from kcluster.wire.messages.produce import PartitionProduceResponse
from kcluster.wire.records import LENGTH_OVERHEAD

PATIENCE: Final = Patience(request_ms=30_000, topic_ms=5_000, metadata_ms=5_000)
GIVE_UP_MS: Final = 120_000
RETRY_MS: Final = 100
IN_FLIGHT_MAX: Final = 2
"""A link has at most this many unanswered requests of one kind at one broker."""

SHRUNK_BYTES_MIN: Final = 256 << 10
"""Lost requests never lower the limit of a Produce below this."""
PARTITION_BYTES: Final = 300
"""What a Produce needs at most for a partition and the name of its topic, besides the batch."""

AGAIN: Final = "the same command goes on where this one has stopped"


def _has_batch(records: bytes) -> bool:
    """Whether a whole batch has arrived. Its length follows the 8 bytes of its offset."""
    return len(records) >= LENGTH_OVERHEAD + int.from_bytes(records[8:LENGTH_OVERHEAD], "big")


@dataclass(slots=True, eq=False)
class _Question:
    kind: Kind
    tp: TopicPartition
    argument: Any
    call: Call
    asked_ms: int
    due_ms: int = 0
    why: str = "no broker leads the partition"
    """Why it has no answer yet."""


class Link:
    def __init__(self, name: str, brokers: list[int], *, gives_up: bool) -> None:
        """`name`: "the source" or "the target". With `gives_up`, a question raises Stopped when it
        has had no answer for GIVE_UP_MS."""
        self.name, self.gives_up = name, gives_up
        self.exchange = Exchange(brokers, PATIENCE)
        self.exchange.on_metadata = self._described
        self.now_ms = 0
        self.produce_bytes_max = REQUEST_BYTES
        """The limit for the batches of one Produce, unless a single batch is larger."""
        self._answered_bytes = 0
        """The size of the largest Produce that has got a response."""
        self._ids: dict[str, TopicId] = {}
        """The id that each topic had when it was first used."""
        self._waiting: list[_Question] = []
        self._in_flight: dict[tuple[int, Kind], int] = {}
        self._looks: list[tuple[Call, int]] = []
        """Calls that wait for Metadata, each with the time at which it began."""
        self._coordinator = NO_LEADER
        self._is_finding = False
        self._unwritten: dict[TopicPartition, tuple[int, int, int]] = {}
        """Each partition whose batches fail has the first time, the last time and the error."""
        self._failing_since_ms: int | None = None
        """The time since which all questions have failed; None after an answer."""

    def ask(self, kind: Kind, tp: TopicPartition, argument: Any = None) -> Call:
        """The result is the partition's part of the response. Only that of a Produce may have an
        error, and that of a Fetch OFFSET_OUT_OF_RANGE."""
        self._waiting.append(_Question(kind, tp, argument, call := Call(), self.now_ms))
        return call

    def look(self, topics: list[str]) -> Work[None]:
        """Wait for new Metadata about these topics."""
        for topic in topics:
            self.exchange.follow(topic, self.now_ms)
        for _ in range(2 if topics else 0):  # The first response may be to an earlier request.
            self._looks.append((call := Call(), self.now_ms))
            self.exchange.refresh(self.now_ms)
            yield call

    def partitions(self, topic: str) -> int:
        """The number of partitions; 0 if the topic does not exist, or is hidden from this user."""
        view = self.exchange.topics[topic]
        return 0 if view.error else len(view.leaders)

    def identity(self, topic: str) -> bytes:
        """Return the id of a topic, which changes when the topic is deleted and created again.
        Brokers before Kafka 2.8 have no topic ids; the result is then the id of the cluster."""
        topic_id = self._ids.setdefault(topic, TopicId(self.exchange.topics[topic].topic_id))
        return self.exchange.cluster_id.encode() if topic_id == ZERO_TOPIC_ID else topic_id

    def trouble(self, longer_ms: int) -> str:
        """Why a question has waited for more than `longer_ms`; empty if none has."""
        since_ms = self.now_ms - longer_ms
        reasons = [each.why for each in self._waiting if each.asked_ms < since_ms]
        reasons += ["no broker answers" for _, asked_ms in self._looks if asked_ms < since_ms]
        reasons += [
            f"it answers {error_name(code)} for {tp}"
            for tp, (first_ms, last_ms, code) in self._unwritten.items()
            if first_ms < since_ms < last_ms
        ]
        reasons += [
            f"{self.exchange.name_of(each.broker_id)} does not answer"
            for each in self.exchange.pending()
            if each.asked_ms < since_ms
        ]
        return (self.exchange.why_unreachable() or reasons[0]) if reasons else ""

    def next_deadline(self) -> int | None:
        deadline_ms = self.exchange.next_deadline()
        if not (self._waiting or self._looks):
            return deadline_ms
        retry_ms = self.now_ms + RETRY_MS
        return retry_ms if deadline_ms is None else min(deadline_ms, retry_ms)

    def tick(self, now_ms: int) -> None:
        self.now_ms = now_ms
        self.exchange.tick(now_ms)
        if self._looks and self.gives_up and now_ms - self._looks[0][1] > GIVE_UP_MS:
            self._looks.pop(0)[0].end(self._given_up("no broker answers"))
        if self.exchange.has_silent:
            return  # The driver closes these connections next, and new requests would be lost.
        lanes: dict[tuple[int, Kind], list[_Question]] = {}
        waiting, self._waiting = self._waiting, []
        for question in waiting:
            if stopped := self._obstacle(question):
                question.call.end(stopped)
            elif question.due_ms > now_ms or (broker := self._broker(question)) == NO_LEADER:
                self._waiting.append(question)
            else:
                lanes.setdefault((broker, question.kind), []).append(question)
        for lane, questions in lanes.items():
            left = questions
            while left and self._in_flight.get(lane, 0) < IN_FLIGHT_MAX:
                left = self._send(*lane, left)
            self._waiting += left

    def _described(self, _now_ms: int) -> None:
        looks, self._looks = self._looks, []
        for call, _ in looks:
            call.end()

    def _obstacle(self, question: _Question) -> Stopped | None:
        topic = question.tp.topic
        view = self.exchange.topics[topic]
        if view.error in DENIALS:
            return self._refusal(question.kind, view.error)
        if view.error and self.exchange.is_missing(view, self.now_ms):
            return Stopped(f"the topic was deleted in {self.name}")
        if not view.error and self._ids.setdefault(topic, TopicId(view.topic_id)) != view.topic_id:
            return Stopped(f"the topic was deleted in {self.name}, and created again")
        since_ms = question.asked_ms
        if question.due_ms and self._failing_since_ms is not None:
            since_ms = min(since_ms, self._failing_since_ms)
        if self.gives_up and self.now_ms - since_ms > GIVE_UP_MS:
            return self._given_up(question.why)
        return None

    def _given_up(self, why: str) -> Stopped:
        why = self.exchange.why_unreachable() or why
        return Stopped(f"{self.name} has not answered for {GIVE_UP_MS // 1000} s: {why}", AGAIN)

    def _refusal(self, kind: Kind, code: int) -> Stopped:
        if code in DENIALS:
            return Stopped(f"{self.name} does not let this user {kind.action}")
        return Stopped(f"{self.name} answers {error_name(code)} to a request to {kind.action}")

    def _broker(self, question: _Question) -> int:
        if question.tp.topic not in self._ids:
            return NO_LEADER
        if not question.kind.is_for_coordinator:
            return self.exchange.leader(question.tp)
        question.why = f"no broker coordinates the group {GROUP}"
        if self._coordinator == NO_LEADER and not self._is_finding:
            self._is_finding = True
            request = FindCoordinatorRequest(key=GROUP)
            self.exchange.ask_any(request, 3, self._found, now_ms=self.now_ms)
        return self._coordinator

    def _found(self, response: FindCoordinatorResponse | None, now_ms: int) -> None:
        self._is_finding = False
        if response is not None and not response.error_code:
            self._coordinator = response.node_id
            return
        self.exchange.try_another()
        code = ErrorCode.NETWORK_EXCEPTION if response is None else response.error_code
        failed = [each for each in self._waiting if each.kind.is_for_coordinator]
        self._waiting = [each for each in self._waiting if not each.kind.is_for_coordinator]
        for question in failed:
            self._fail(question, code, now_ms)

    def _send(self, broker: int, kind: Kind, questions: list[_Question]) -> list[_Question]:
        """Send one request, and return the questions that do not fit into it."""
        sent: dict[TopicPartition, _Question] = {}
        topics: dict[str, list[tuple[int, Any]]] = {}
        left, size = [], 0
        for each in questions:
            more = len(each.argument) + PARTITION_BYTES if kind is PRODUCE else 0
            is_full = len(sent) >= kind.partitions_max or size + more > self.produce_bytes_max
            if each.tp in sent or (sent and is_full):
                left.append(each)
                continue
            sent[each.tp], size = each, size + more
            topics.setdefault(each.tp.topic, []).append((each.tp.partition, each.argument))
        names: dict[str | bytes, str] = {self._ids[topic]: topic for topic in topics}
        lane = (broker, kind)
        self._in_flight[lane] = self._in_flight.get(lane, 0) + 1

        def done(response: Any, now_ms: int) -> None:
            self._in_flight[lane] -= 1
            self._learn_limit(size, is_answered=response is not None)
            answers = {} if response is None else by_partition(kind, response, names)
            code = getattr(response, "error_code", 0) or ErrorCode.NETWORK_EXCEPTION
            for tp, question in sent.items():
                self._answer(question, answers.get(tp), code, now_ms)

        self.exchange.ask_leader(
            broker if kind.has_records else second_connection(broker),
            () if kind.is_for_coordinator else list(sent),
            kind.build(topics, self._ids),
            min(kind.version, 12) if ZERO_TOPIC_ID in names else kind.version,
            done,
            now_ms=self.now_ms,
        )
        return left

    def _learn_limit(self, size: int, *, is_answered: bool) -> None:
        """A broker closes the connection for a request that is too large, and gives no reason:
        Kafka above `socket.request.max.bytes`, Event Hubs above 1,046,528 bytes ("Apache Kafka
        client configurations", in its manual). A broker that dies looks the same, so the limit
        stays near a size that has worked."""
        if is_answered:
            self._answered_bytes = max(self._answered_bytes, size)
        elif size > (smaller := max(size // 2, self._answered_bytes * 9 // 10, SHRUNK_BYTES_MIN)):
            self.produce_bytes_max = min(self.produce_bytes_max, smaller)

    def _answer(self, question: _Question, answer: Any, code: int, now_ms: int) -> None:
        """`code` is the error of the whole request, and counts if `answer` is None."""
        kind = question.kind
        code = code if answer is None else answer.error_code
        if kind is PRODUCE and code not in DENIALS:
            first_ms, _, _ = self._unwritten.pop(question.tp, (now_ms, now_ms, code))
            if code in RETRIABLE:
                self._unwritten[question.tp] = (first_ms, now_ms, code)
                self.exchange.refresh_soon(now_ms)
            question.call.end(answer or PartitionProduceResponse(error_code=code))
        elif kind in FETCHES and not code and not _has_batch(answer.records):
            # The batch did not fit behind those of other partitions, so this one is first next.
            question.why = "its leader returns no records"
            question.due_ms = now_ms + PATIENCE.pause_ms(now_ms - question.asked_ms)
            self._waiting.insert(0, question)
        elif not code or (kind in FETCHES and code == ErrorCode.OFFSET_OUT_OF_RANGE):
            self._failing_since_ms = None
            question.call.end(answer)
        else:
            self._fail(question, code, now_ms)

    def _fail(self, question: _Question, code: int, now_ms: int) -> None:
        if code not in RETRIABLE:
            question.call.end(self._refusal(question.kind, code))
            return
        if question.kind.is_for_coordinator:
            self._coordinator = NO_LEADER
        if self._failing_since_ms is None:
            self._failing_since_ms = now_ms
        question.why, question.due_ms = f"it answers {error_name(code)}", now_ms + RETRY_MS
        self._waiting.append(question)
        self.exchange.refresh_soon(now_ms)
