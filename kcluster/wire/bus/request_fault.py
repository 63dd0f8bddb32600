"""The fault that makes brokers respond to requests with an error, late, or not at all."""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
from collections.abc import Collection, Container
from typing import ClassVar, Final, Self

import msgspec

from kcluster.basics.partitions import TopicPartition, parse_partition_name
from kcluster.basics.process_ids import COORDINATOR
from kcluster.errors import ErrorCode, InvalidInput

EXAMPLE: Final = "kcluster fault request --api Produce --error NOT_LEADER_OR_FOLLOWER"
DELAY_MAX_MS: Final = 3_600_000
CREATE_TOPICS: Final = 19
"""The key of this API."""


class BrokerFaultMixin:
    """The methods of a fault whose field `brokers` says which processes carry it out."""

    __slots__ = ()

    brokers: list[int]

    def is_applied_by(self, id: int) -> bool:
        if self.brokers:
            return id in self.brokers
        return id != COORDINATOR

    @property
    def process_ids(self) -> list[int]:
        return self.brokers

    def with_bus_addresses(self, broker_ids: Container[int]) -> Self:
        return self


class RequestFault(
    BrokerFaultMixin, msgspec.Struct, frozen=True, kw_only=True, tag="request", tag_field="kind"
):
    """Some of the requests of clients fail. The brokers that receive them carry it out."""

    stops_logs: ClassVar = False

    brokers: list[int] = []
    """Empty for all brokers."""
    api: int | None = None
    """The key of an API. None for all but ApiVersions, which clients send first."""
    topic: str = ""
    """Only for this topic. Empty for all requests, also those without topics. It can also
    name a partition; see `resolve_partition`."""
    partition: int | None = None
    """Only for this partition of the topic."""
    client_id: str | None = None
    """Only for clients with this id."""
    error: int = 0
    """The error code in the response; 0 for none."""
    delay_ms: int = 0
    no_answer: bool = False
    close: bool = False
    """Whether the connection is closed in place of a response."""
    after: bool = False
    """Whether the request takes effect first."""
    first: int = 1
    """The number of the matching request with which the fault begins. Each broker counts from 1."""
    times: int = 0
    """After how many requests the fault ends; 0 for no end."""
    share: float = 1.0
    """The share of matching requests that fail, chosen at random."""

    def resolve_partition(self, topics: Container[str]) -> Self:
        """Return the fault for partition 0 of "orders" if `topic` is "orders-0", and `topics` has
        only the first of these names. Otherwise, return this fault. Brokers decide this for each
        request, because either topic may be created after the fault."""
        if self.partition is not None or self.topic in topics:
            return self
        tp = parse_partition_name(self.topic)
        if tp and tp.topic in topics and self._can_name_partitions:
            return msgspec.structs.replace(self, topic=tp.topic, partition=tp.partition)
        return self

    @property
    def _can_name_partitions(self) -> bool:
        """Whether requests of the fault's API can name partitions."""
        from kcluster.wire.apis import APIS  # noqa: PLC0415 - rarely needed
        from kcluster.wire.error_responses import has_topic_field  # noqa: PLC0415 - rarely needed

        if self.api is None:
            return True
        return has_topic_field(APIS[self.api].request_class, with_partitions=True)

    def check_api_can_name_target(self, partitions: Collection[TopicPartition]) -> None:
        """Raise InvalidInput if the fault is for a partition, and its API names none. `partitions`
        has the partitions of all topics. A fault for CreateTopics names a future topic."""
        topics = {tp.topic for tp in partitions}
        is_partition = self.topic not in topics and self.topic in map(str, partitions)
        if is_partition and not self._can_name_partitions and self.api != CREATE_TOPICS:
            why = f"{self.topic} is a partition, and requests of this API name no partitions"
            raise InvalidInput("no request would trigger the fault", why)

    def missing_partition_warning(self, partitions: Collection[TopicPartition]) -> str:
        """Return a warning if the fault is for a partition that an existing topic lacks, and
        otherwise "". That is no error, because the partition may be added later."""
        topics = {tp.topic for tp in partitions}
        fault = self.resolve_partition(topics)
        numbers = [tp.partition for tp in partitions if tp.topic == fault.topic]
        if fault.partition is None or not numbers or fault.partition <= max(numbers):
            return ""
        return (
            f"no request triggers the fault while there is no partition "
            f"{fault.topic}-{fault.partition}; the topic's partitions are 0 to {max(numbers)}"
        )

    @property
    def target_text(self) -> str:
        """A description for users of the requests that the fault affects, such as "Produce of topic
        orders"."""
        from kcluster.wire.apis import APIS  # noqa: PLC0415 - rarely needed

        parts = ["all APIs" if self.api is None else APIS[self.api].name]
        if self.partition is not None:
            parts.append(f"of partition {self.topic}-{self.partition}")
        elif self.topic:
            parts.append(f"of topic {self.topic}")
        if self.client_id is not None:
            parts.append(f"from client {self.client_id}")
        if self.brokers:
            parts.append("at broker " + ",".join(map(str, self.brokers)))
        return " ".join(parts)

    @property
    def effect_text(self) -> str:
        """A description of the fault's effect for users, such as "sends no response"."""
        if self.close:
            effect = "closes the connection"
        elif self.no_answer:
            effect = "sends no response"
        elif self.error:
            effect = f"responds with {ErrorCode(self.error).name}"
        else:
            effect = "responds"
        if self.delay_ms:
            effect += f" {self.delay_ms:,} ms late"
        if self.after:
            effect += ", after the request took effect"
        if self.share < 1:
            effect += f", for {100 * self.share:.6g}% of the requests"
        if self.first > 1:
            effect += f", from request {self.first:,} on"
        if self.times:
            effect += f", {self.times:,} times" if self.times > 1 else ", once"
        return effect

    def validate(self) -> None:
        """Raise UsageError if the fault is invalid, for example because it has no effect, or
        effects that exclude each other."""
        from kcluster.wire.apis import APIS  # noqa: PLC0415 - rarely needed
        from kcluster.wire.error_responses import has_topic_field  # noqa: PLC0415 - rarely needed

        ends = [self.error != 0, self.no_answer, self.close]
        api = None if self.api is None else APIS.get(self.api)
        problem = ""
        if self.api is not None and api is None:
            problem = f"kcluster has no API with key {self.api}"
        elif self.error not in set(ErrorCode):
            problem = f"Kafka has no error with code {self.error}"
        elif sum(ends) > 1:
            problem = "it can either send an error, send no response, or close the connection"
        elif not any(ends) and not self.delay_ms:
            problem = "it would have no effect: it needs an error, a delay, or no response"
        elif not 0 <= self.delay_ms <= DELAY_MAX_MS:
            problem = "the delay must be between 0 and 1 hour"
        elif not 0 < self.share <= 1:
            problem = "the share must be above 0% and at most 100%"
        elif self.first < 1 or self.times < 0:
            problem = "requests are counted from 1 on"
        elif self.topic and api is not None and not has_topic_field(api.request_class):
            problem = f"{api.name} requests name no topics"
        elif self.partition is not None:
            if not self.topic or self.partition < 0:
                problem = "a partition needs a topic, and its number cannot be negative"
            elif api is not None and not self._can_name_partitions:
                problem = f"{api.name} requests name no partitions"
        if problem:
            raise InvalidInput("requests cannot have this fault", problem, EXAMPLE)
