"""Lets requests of clients fail on demand: see `RequestFault` in
`kcluster/wire/bus/request_fault.py`.

    request -> RequestFaults.inject -> refused, late or ignored: no handler sees it, or only later
                                  `-> handler -> response -> ResponseFault: an error, late, or none

A broker imports this module when it gets its first fault of this kind. While it has such a fault,
all requests take the general path through `requests.py`.

A request that only reads has no effect that an error could prevent. So its handler always runs, and
the error is put into the response, which then has everything else that clients need, such as the
brokers in the response to Metadata.

An incremental fetch (KIP-227) counts as a request for all partitions of its session. The errors of
fetch sessions apply only to such fetches, and as a whole, as in Kafka.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator, Mapping
from random import Random
from typing import TYPE_CHECKING, Any, Final

import msgspec

from kcluster.basics.process_ids import MONITORING_CLIENT_ID, SUPERVISOR
from kcluster.core.broker import replica_lookup
from kcluster.core.broker.advertised_addresses import leader_endpoints
from kcluster.core.broker.connection import NAME_CHARACTERS
from kcluster.core.purgatory import Deadlines, Waiter
from kcluster.errors import ErrorCode
from kcluster.wire.apis import API_VERSIONS, SHARE_FETCH
from kcluster.wire.bus.faults import STRUCK_CLIENTS_MAX, STRUCK_TOPICS_MAX, FaultStruck
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.codec.message import Message, Struct, encode
from kcluster.wire.error_responses import (
    entries_for_partition,
    error_response,
    has_topic_field,
    merge_partition_responses,
    replace_with_error,
    split_request,
    topics_of,
)
from kcluster.wire.messages import fetch, produce

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.fetch_sessions import FetchSession, FetchSessions
    from kcluster.core.broker.peer_liveness import PeerProcesses
    from kcluster.core.broker.refused_first_batches import RefusedFirstBatches
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.turn import Turn

_READING: Final = frozenset({
    "Fetch", "ListOffsets", "Metadata", "OffsetFetch", "FindCoordinator", "ApiVersions",
    "OffsetForLeaderEpoch", "ConsumerGroupDescribe",
})  # fmt: skip
"""The APIs that only read, besides those whose names begin with Describe or List."""
_NAME_FIELDS: Final = ("name", "topic", "topic_name")
"""The fields in which the topics of requests and responses have their names."""
_OF_SESSIONS: Final = frozenset(
    {
        ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
        ErrorCode.INVALID_FETCH_SESSION_EPOCH,
        ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
    }
)


class FaultDelay(Waiter):
    """A request or response that an injected fault delays, until the delay is over or the fault is
    removed."""

    faults: RequestFaults
    number: int
    then: Callable[[Turn], None]

    def expire(self, turn: Turn) -> None:
        self.faults.late.pop(self, None)
        self.then(turn)
        self.faults.count_towards_limit(self.number)


class ResponseFault:
    """Applies an injected fault to the response of a request whose handler has run: an error, a
    delay, no response, or a closed connection."""

    def __init__(self, faults: RequestFaults, number: int, fault: RequestFault) -> None:
        self._faults = faults
        self._number = number
        self._fault = fault
        self.refused: Message | None = None
        """The response for those partitions of the request that the handler did not get."""

    def error_for(self, topic: str, partition: int) -> int:
        return self._fault.error if _targets_partition(self._fault, topic, partition) else 0

    def apply(self, call: Call, response: Message, turn: Turn) -> Message | None:
        """Return the response with the fault's error, or None when nothing is sent now."""
        fault = self._fault
        response = copy.deepcopy(response)  # some responses are shared by several requests
        if self.refused is not None:
            merge_partition_responses(response, self.refused, self._faults.topic_filter(fault))
            self._faults.add_current_leaders(call, response)
            return response
        if fault.close:
            call.close_connection(turn, "an injected fault has matched its request")
            return None
        if fault.no_answer:
            return None
        if fault.error:
            is_selected = self._faults.topic_filter(fault) if fault.topic else None
            replace_with_error(
                call.header.api_key, response, fault.error, is_selected, fault.partition
            )
            self._faults.add_current_leaders(call, response)
        if fault.delay_ms and fault.after and not _is_read_only(call):
            self._faults.delay(
                turn,
                self._number,
                fault.delay_ms,
                lambda later_turn: call.respond(later_turn, response),
            )
            return None
        return response


class RequestFaults(msgspec.Struct, eq=False, kw_only=True):
    _state: BrokerState
    _peers: PeerProcesses
    _deadlines: Deadlines
    _random: Random
    _first_batches: RefusedFirstBatches
    _sessions: FetchSessions
    _postpone: Callable[[Call, memoryview], Callable[[Turn], None]]
    """Holds back a request, and all later ones of its connection, until the function that it
    returns is called."""
    _faults: Mapping[int, RequestFault] = {}
    _seen: dict[int, int] = {}
    """How many requests have matched each fault."""
    _struck: dict[int, int] = {}
    """How many requests each fault has made fail."""
    _unreported: dict[int, FaultStruck] = {}
    """For each fault, the requests that it has hit in this turn, which are not yet reported to the
    supervisor."""
    late: dict[FaultDelay, None] = {}

    def set_faults(self, faults: Mapping[int, RequestFault], turn: Turn) -> None:
        """Replace the active faults. Requests and responses that a removed fault was delaying
        continue at once."""
        self._faults = faults
        self._seen = {number: self._seen.get(number, 0) for number in faults}
        self._struck = {number: self._struck.get(number, 0) for number in faults}
        for late in [late for late in self.late if late.number not in faults]:
            self._deadlines.remove(late)
            late.expire(turn)
        self.report_hits(turn)

    def inject(self, call: Call, request: Message, frame: memoryview, turn: Turn) -> Message | None:
        """Apply the fault that this request triggers, if any. Return the request for the handler,
        or None when no handler is called now."""
        connection = call.connection
        number = connection.postponed
        connection.postponed = 0
        fault = self._faults.get(number)
        is_late = fault is not None
        if fault is None:
            number = self._triggered_fault(call, request)
            if not number:
                return request
            fault = self._faults[number]
            self._count_hit(number, call, request)
            if not fault.delay_ms:
                self.count_towards_limit(number)
        fault = fault.resolve_partition(self._state.image.topics)
        call.injected_error = fault.error
        is_before = _is_read_only(call) or not fault.after
        if fault.delay_ms and is_before and not is_late:
            connection.postponed = number
            self.delay(turn, number, fault.delay_ms, self._postpone(call, frame))
            return None
        if is_before and not _is_read_only(call):
            return self._refuse_request(call, request, fault, turn)
        if fault.error in _OF_SESSIONS and isinstance(request, fetch.FetchRequest):
            if fault.error == ErrorCode.FETCH_SESSION_ID_NOT_FOUND:
                self._sessions.close(self._fetch_session(call, request))
            call.respond(turn, fetch.FetchResponse(error_code=fault.error))
            return None
        call.faulty_response = ResponseFault(self, number, fault)
        if fault.error and isinstance(request, fetch.FetchRequest):
            request = copy.copy(request)
            request.max_wait_ms = 0  # an error is sent without waiting for records
        return request

    def _refuse_request(
        self, call: Call, request: Message, fault: RequestFault, turn: Turn
    ) -> Message | None:
        """Make a request fail before it takes effect, as the fault prescribes. Return the part of
        the request that the fault does not affect, or None if nothing is left for the handler."""
        if not fault.error and not fault.no_answer and not fault.close:
            return request
        rest = None
        # A member names a partition to its share session only once (KIP-932). If the rest of that
        # request succeeded, the member would never notice that the session lacks the partition.
        if fault.topic and fault.error and call.header.api_key != SHARE_FETCH:
            request, rest = split_request(request, self.topic_filter(fault), fault.partition)
        has_no_response = False
        if isinstance(request, produce.ProduceRequest):
            has_no_response = not request.acks
            for topic in request.topic_data:
                for data in topic.partition_data:
                    self._first_batches.remember(topic, data, turn.now_ms)
        if fault.close:
            call.close_connection(turn, "an injected fault has matched its request")
            return rest
        if fault.no_answer:
            return None
        key = call.header.api_key
        version = call.header.api_version
        refused = error_response(key, request, fault.error, ErrorCode(fault.error).name, version)
        if has_no_response:
            call.fail_without_response(turn, refused)
            return rest
        if rest is None:
            self.add_current_leaders(call, refused)
            call.respond(turn, refused)
            return None
        call.body = memoryview(encode(rest, version))
        call.faulty_response = ResponseFault(self, 0, fault)
        call.faulty_response.refused = refused
        return rest

    def _count_hit(self, number: int, call: Call, request: Message) -> None:
        hits = self._unreported.setdefault(number, FaultStruck(number))
        hits.requests += 1
        client_id = (call.header.client_id or "")[:NAME_CHARACTERS]
        if client_id not in hits.client_ids and len(hits.client_ids) < STRUCK_CLIENTS_MAX:
            hits.client_ids.append(client_id)
        existing = self._state.image.topics
        fault = self._faults[number].resolve_partition(existing)
        for name in [fault.topic] if fault.topic else self._named_topics(call, request):
            if name in existing and len(hits.topics) < STRUCK_TOPICS_MAX:
                hits.topics.add(name)

    def _named_topics(self, call: Call, request: Message) -> Iterator[str]:
        """Yield the topics that a request names by name or by id, and those of its fetch session.
        They need not exist."""
        names_by_id = self._state.image.topic_names
        for topic in topics_of(request):
            name = next(filter(None, (getattr(topic, field, "") for field in _NAME_FIELDS)), "")
            yield name or names_by_id.get(getattr(topic, "topic_id", b""), "")
        if isinstance(request, fetch.FetchRequest) and (
            session := self._fetch_session(call, request)
        ):
            yield from (part.name or "" for part in session.partitions.values())

    def count_towards_limit(self, fault_number: int) -> None:
        """Count a request towards the number of requests (`times`) after which its fault ends. A
        delayed request counts only when its delay is over, because the end of the fault would cut
        the delay short."""
        fault = self._faults.get(fault_number)
        if fault is not None and fault.times:
            self._unreported.setdefault(fault_number, FaultStruck(fault_number)).finished += 1

    def report_hits(self, turn: Turn) -> None:
        """Tell the supervisor which requests have triggered each injected fault since the last
        report, in one message per fault."""
        for hits in self._unreported.values():
            turn.send(SUPERVISOR, hits)
        self._unreported.clear()

    def add_current_leaders(self, call: Call, response: Any) -> None:
        """Add the current leaders and their addresses to a response to Produce or Fetch, after the
        errors for which brokers name them (KIP-951)."""
        is_produce = isinstance(response, produce.ProduceResponse)
        if not is_produce and not isinstance(response, fetch.FetchResponse):
            return
        leaders = set()
        for topic in response.responses:
            name = topic.name if is_produce else topic.topic
            name = name or self._state.image.topic_names.get(topic.topic_id, "")
            parts = topic.partition_responses if is_produce else topic.partitions
            for part in parts:
                if part.error_code in replica_lookup.MOVED:
                    index = part.index if is_produce else part.partition_index
                    leader, epoch = self._peers.current_leader(name, index)
                    part.current_leader.leader_id = leader
                    part.current_leader.leader_epoch = epoch
                    leaders.add(leader)
        endpoint: Any = produce.NodeEndpoint if is_produce else fetch.NodeEndpoint
        origin = call.connection.origin
        response.node_endpoints = leader_endpoints(self._state, origin, leaders, endpoint)

    def delay(self, turn: Turn, number: int, wait_ms: int, then: Callable[[Turn], None]) -> None:
        """Call `then` after `wait_ms`, or earlier if the injected fault with this number is
        removed."""
        late = FaultDelay(self, number, then)
        self.late[late] = None
        self._deadlines.add(turn, wait_ms, late)

    def _triggered_fault(self, call: Call, request: Message) -> int:
        """Count this request for the faults that match it.

        Return the number of the first fault that the request triggers, or 0 for none."""
        for number, fault in self._faults.items():
            resolved = fault.resolve_partition(self._state.image.topics)
            if not self._matches_fault(resolved, call, request):
                continue
            self._seen[number] += 1
            if (
                self._seen[number] >= fault.first
                and not 0 < fault.times <= self._struck[number]
                and (fault.share == 1 or self._random.random() < fault.share)
            ):
                self._struck[number] += 1
                return number
        return 0

    def _matches_fault(self, fault: RequestFault, call: Call, request: Message) -> bool:
        header = call.header
        is_for_any_api = fault.api is None and header.api_key != API_VERSIONS
        if header.api_key != fault.api and not is_for_any_api:
            return False
        is_for_any_client = fault.client_id is None and header.client_id != MONITORING_CLIENT_ID
        is_named = fault.client_id is not None and fault.client_id == header.client_id
        if not (is_for_any_client or is_named):
            return False
        if isinstance(request, fetch.FetchRequest):
            if fault.error in _OF_SESSIONS and not request.is_incremental:
                return False
            session = self._fetch_session(call, request)
            cached = session.partitions.values() if session else ()
            if any(
                _targets_partition(fault, part.name, part.request_partition.partition)
                for part in cached
            ):
                return True
        if not fault.topic:
            return True
        if getattr(request, "topics", ()) is None:
            # Without a list of topics, a request asks for all of them.
            return fault.partition is None or has_topic_field(type(request), with_partitions=True)
        return any(
            fault.partition is None or entries_for_partition(topic, fault.partition)
            for topic in filter(self.topic_filter(fault), topics_of(request))
        )

    def _fetch_session(self, call: Call, request: fetch.FetchRequest) -> FetchSession | None:
        """Return the fetch session that an incremental fetch continues, or None."""
        id = request.session_id if request.is_incremental else 0
        return self._sessions.find(id, call.connection.user)

    def topic_filter(self, fault: RequestFault) -> Callable[[Struct], bool]:
        """Return a function that tells whether the fault applies to a topic of a request or a
        response."""
        topic = self._state.image.topics.get(fault.topic)

        def is_fault_topic(request_topic: Struct) -> bool:
            names = (getattr(request_topic, name, None) for name in _NAME_FIELDS)
            return fault.topic in names or (
                topic is not None and getattr(request_topic, "topic_id", None) == topic.id
            )

        return is_fault_topic


def _targets_partition(fault: RequestFault, topic: str | None, partition: int) -> bool:
    return fault.topic in ("", topic) and fault.partition in (None, partition)


def _is_read_only(call: Call) -> bool:
    name = call.header.api.name
    return name in _READING or name.startswith(("Describe", "List"))
