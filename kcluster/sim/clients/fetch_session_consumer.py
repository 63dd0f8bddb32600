"""A simulated consumer that reads several partitions, with a fetch session on each broker.

It keeps its sessions as Java's `FetchSessionHandler` does (KIP-227). For each partition it has a
`SimConsumer`, which knows the position and acts on the partition's part of a response.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from kcluster.sim.clients.consumer import SimConsumer
from kcluster.sim.clients.sim_client import RETRY_BACKOFF_MS, SimClient, SimRequest, Sleep, Task
from kcluster.wire.messages import fetch as f

PAUSED = 0.05
"""How often a request leaves a partition out, so that the session forgets it."""


@dataclass(slots=True)
class FetchSessionHandler:
    id: int = 0
    epoch: int = f.INITIAL_EPOCH
    topics: list[f.FetchTopic] = field(default_factory=list)
    """What the broker has in this session, with one partition in each entry."""

    def build_request(self, consumers: list[SimConsumer]) -> f.FetchRequest:
        """Build the next incremental Fetch request for these partitions.

        The request lists only the partitions that are new or changed in the session, and forgets
        the partitions that are no longer wanted."""
        session_topics = self.topics if self.epoch else []
        self.topics = [part.build_fetch_request().topics[0] for part in consumers]
        request = consumers[0].build_fetch_request()
        request.session_id = self.id
        request.session_epoch = self.epoch
        request.topics = [topic for topic in self.topics if topic not in session_topics]
        forgotten_topics = [_as_forgotten_topic(topic) for topic in self.topics]
        request.forgotten_topics_data = [
            entry
            for entry in map(_as_forgotten_topic, session_topics)
            if entry not in forgotten_topics
        ]
        return request

    def handle_response(self, response: f.FetchResponse | None) -> None:
        if response is None or response.error_code:
            self.epoch = f.INITIAL_EPOCH  # The next request closes this session.
        else:
            self.id = response.session_id
            self.epoch = self.epoch + 1 if self.id else f.INITIAL_EPOCH


def _as_forgotten_topic(topic: f.FetchTopic) -> f.ForgottenTopic:
    return f.ForgottenTopic(topic.topic, topic.topic_id, [topic.partitions[0].partition])


def consume_with_fetch_sessions(
    client: SimClient, consumers: list[SimConsumer], version: int
) -> Task:
    """Keep fetching these partitions from all their brokers in parallel, with one fetch session for
    each broker, until the client is stopped."""
    sessions = {id: FetchSessionHandler() for id in client.cluster.broker_ids}
    while not client.is_stopped:
        sources: dict[int, list[SimConsumer]] = {}
        for topic in sorted({part.tp.topic for part in consumers if part.tp not in client.leaders}):
            yield from client.refresh_metadata(topic)
        leaders = dict(client.leaders)
        for part in consumers:
            if part.tp in leaders and client.random.random() >= PAUSED:
                source = leaders[part.tp] if part.reads_from < 0 else part.reads_from
                sources.setdefault(source, []).append(part)
        calls = [
            SimRequest(id, sessions[id].build_request(members), version, 1000)
            for id, members in sources.items()
        ]
        responses = yield calls or Sleep(RETRY_BACKOFF_MS)
        for (id, assigned), response in zip(sources.items(), responses or (), strict=True):
            sessions[id].handle_response(response)
            for part in assigned:
                if response is None:
                    yield from part.handle_partition_data(None, leaders[part.tp])
                    continue
                for result in _partition_results(part, response):
                    yield from part.handle_partition_data(result, leaders[part.tp])


def _partition_results(consumer: SimConsumer, response: f.FetchResponse) -> list[f.PartitionData]:
    """Return the data for this consumer's partition in a Fetch response; the list is empty if there
    is none."""
    name, index = consumer.tp
    id = consumer.client.topic_ids[name]
    topics = [topic for topic in response.responses if topic.topic == name or topic.topic_id == id]
    return [data for topic in topics for data in topic.partitions if data.partition_index == index]
