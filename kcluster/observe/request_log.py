"""Follows the requests that the brokers of a running cluster serve, for `kcluster logs --requests`.

`core/broker/request_log.py` is the side of the brokers.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from functools import partial
from typing import Final

from kcluster.basics import clock
from kcluster.basics.command_hints import shell_quote
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import pluralize, printable, state_phrase
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.wire.bus.monitoring import LoggedRequest, ReadRequestLog, RequestLines, RequestOutcome
from kcluster.wire.bus.servers import ProcessState

POLL_S: Final = 0.1
RESPONSE_MS: Final = 1_000

OUTCOMES: Final[dict[RequestOutcome, str]] = {
    "waiting": "still waiting after",
    "closed": "connection closed after",
    "faulty": "responded on a faulty connection after",
}


def follow_requests(
    control: ControlClient, bus: BusClient, brokers: Container[int], note: Callable[[str], None]
) -> Iterator[str]:
    """Yield a line for each request that these brokers serve from now on, or all if there are none.

    `note` is told when a broker begins to record, and why lines are missing. Raises NotRunning
    when the cluster ends."""
    last_responses: dict[tuple[int, int], RequestLines] = {}
    noted_obstacles: list[str] = []
    while True:
        cluster = control.describe()
        obstacles = [
            f"fault {fault.number} ({fault.text}) is active; lines show only what brokers see"
            for fault in cluster.faults
            if fault.kind == "clients"
        ]
        found: list[tuple[int, LoggedRequest]] = []
        for broker in (process.state for process in cluster.processes):
            if broker.id == COORDINATOR or (brokers and broker.id not in brokers):
                continue
            last = last_responses.get((broker.id, broker.incarnation))
            is_running = broker.state == "running"
            response = _read_lines(bus, broker, last) if is_running else None
            if response is None:
                why = "does not respond" if is_running else state_phrase(broker.state)
                obstacles.append(f"broker {broker.id} {why}, so its latest requests have no lines")
                continue
            last_responses[broker.id, broker.incarnation] = response
            if text := _describe_gap(last, response):
                note(f"broker {broker.id} {text}")
            found += [(broker.id, line) for line in response.lines]
        for obstacle in obstacles:
            if obstacle not in noted_obstacles:
                note(obstacle)
        noted_obstacles = obstacles
        for broker_id, line in sorted(found, key=lambda pair: pair[1].at_ms):
            yield _format_line(broker_id, line)
        clock.sleep(POLL_S)


def _read_lines(
    bus: BusClient, broker: ProcessState, last: RequestLines | None
) -> RequestLines | None:
    position = {"since_ms": last.since_ms, "line_count": last.line_count} if last else {}
    responses = bus.request_all([broker], partial(ReadRequestLog, **position), RESPONSE_MS)
    if broker.id not in responses:
        return None
    response, _ = responses[broker.id]
    assert isinstance(response, RequestLines)
    return response


def _describe_gap(last: RequestLines | None, response: RequestLines) -> str:
    """Say what is missing between two responses of one broker, or return "" if nothing is."""
    if last is None:
        return "records requests from now on"
    if last.since_ms != response.since_ms:
        return "has not recorded the requests of the time in which this command did not read"
    missed = response.line_count - last.line_count - len(response.lines)
    missed += response.unfollowed_count - last.unfollowed_count
    return f"had {pluralize(missed, 'more line')}, which came too fast" if missed else ""


def _format_line(broker_id: int, line: LoggedRequest) -> str:
    """Return one line of text, in which a client's names cannot look like other fields."""
    words = [clock.format_time_of_day(line.at_ms), f"broker-{broker_id}"]
    words.append(f"client={shell_quote(line.client_id)}")
    if line.api:
        words += [line.api, f"v{line.version}"]
    for label, names in line.names.items():
        words += [f"{label}={shell_quote(name)}" for name in names]
    if line.close_cause:
        return " ".join([*words, "disconnected by the broker:", printable(line.close_cause)])
    words += line.errors or ([] if line.outcome else ["ok"])
    if line.outcome:
        words.append(OUTCOMES[line.outcome])
    return " ".join([*words, f"{line.duration_ms} ms"])
