"""A simulated program that uses kcluster's own client: a state machine of `client_core`.

    state machine --- requests ---> SimClient --- frames ---> brokers
          ^                             |
          '------ replies, timers ------'      requests and replies go into the history

Group members, producers and transactional producers extend it. It can be killed, or be paused for
a while and then continue as if no time had passed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from kcluster.client_core.exchange import BrokerExchange, OutgoingRequest, Timeouts
from kcluster.sim.clients.sim_client import SimClient, SimRequest
from kcluster.sim.scheduler import MS
from kcluster.wire.codec.message import Message

NO_END_MS = 1_000_000
"""The timeout of requests. It never expires, because the state machine has its own timeouts."""

OnResponse = Callable[[Message | None, bool], Message | None]
"""A callback that gets (response or None, is_old) when the program handles a response. It returns
the response that the state machine gets."""


class SimClientCore(Protocol):
    exchange: BrokerExchange

    def tick(self, now_ms: int) -> None: ...

    def next_deadline(self) -> int | None: ...


class SimApplication[C: SimClientCore]:
    def __init__(self, client: SimClient) -> None:
        self.client = client
        self.core: C | None = None
        """None while the program does not run."""
        self._random = client.random
        self._tick_at_ms: int | None = None
        self._missed: list[Callable[[], None]] | None = None
        """The responses that have arrived while the process is paused; None while it runs."""

    @property
    def _now_ms(self) -> int:
        return self.client.cluster.now_ms

    def _new_request_exchange(self) -> BrokerExchange:
        brokers = list(self.client.cluster.broker_ids)
        self._random.shuffle(brokers)
        return BrokerExchange(brokers, Timeouts(request_ms=3_000, backoff_ms=20, topic_ms=1 << 40))

    # --- for subclasses ---------------------------------------------------------------------

    def _handle_core_output(self, core: C) -> None:
        """Handle the records, events and errors that the client's state machine has produced. This
        hook is called after each response and timer."""

    def _on_request_sent(self, outgoing: OutgoingRequest) -> OnResponse:
        """Observe a request that is being sent, and return the callback for its response."""
        return lambda response, is_old: response

    def _is_coordinator_deposed(self, outgoing: OutgoingRequest) -> bool:
        """Whether the response that arrives now may be stale, because another broker has become the
        coordinator."""
        return False

    def _send_delay_ms(self, request: Message) -> int:
        """Return how long the request is delayed before it is sent: see `SimRequest.late_ms`."""
        return 0

    # --- the process ------------------------------------------------------------------------

    def die(self) -> None:
        """Kill the program, as SIGKILL does."""
        self.client.log_line("dies")
        self.core = None
        self.client.close_all_connections()

    def _pause(self) -> None:
        self._missed = []
        self.client.log_line("stands still")

    def _resume(self) -> None:
        """Resume after a pause. Timers run first, and then the responses that arrived meanwhile."""
        self.client.log_line("goes on")
        missed = self._missed or []
        self._missed = None
        self._tick()
        for deliver in missed:
            deliver()

    # --- the state machine ------------------------------------------------------------------

    def _run_pending_work(self) -> None:
        """Handle the results of the state machine, send its requests, and set its timer."""
        core = self.core
        if core is None:
            return
        self._handle_core_output(core)
        while core.exchange.outgoing:
            outgoing = core.exchange.outgoing
            core.exchange.outgoing = []
            for request in outgoing:
                self._send(core, request)
        deadline = core.next_deadline()
        if deadline is not None:
            self._schedule_tick(max(deadline, self._now_ms + 1))

    def _schedule_tick(self, at_ms: int) -> None:
        if self._tick_at_ms is None or at_ms < self._tick_at_ms:
            self._tick_at_ms = at_ms
            self.client.cluster.scheduler.call_at(at_ms * MS, lambda: self._on_timer(at_ms))

    def _on_timer(self, at_ms: int) -> None:
        if self._tick_at_ms == at_ms:
            self._tick_at_ms = None
        if self._missed is None:
            self._tick()

    def _tick(self) -> None:
        core = self.core
        if core is not None:
            core.tick(self._now_ms)
            for connection in core.exchange.take_timed_out_connections():
                self.client.disconnect(connection)
            self._run_pending_work()

    def _send(self, core: C, outgoing: OutgoingRequest) -> None:
        on_response = self._on_request_sent(outgoing)

        def handle_response(response: Message | None, is_stale: bool) -> None:
            if self._missed is not None:
                self._missed.append(lambda: handle_response(response, is_stale))
            elif self.core is core:
                response = on_response(response, is_stale)
                core.exchange.on_response(outgoing.correlation, response, self._now_ms)
                self._run_pending_work()

        sim_request = SimRequest(outgoing.broker_id, outgoing.request, outgoing.version, NO_END_MS)
        sim_request.has_response = outgoing.response is not None
        sim_request.late_ms = self._send_delay_ms(outgoing.request)
        self.client.send_request(
            sim_request,
            lambda result: handle_response(result, self._is_coordinator_deposed(outgoing)),
        )
