"""The settings of groups (KIP-848, KIP-932, KIP-1071) and client metrics (KIP-714) of Kafka 4.4.

If a group does not have a setting, the broker setting with the prefix `group.` applies. A group's
value must be within the broker's `min` and `max` settings.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final

from kcluster.config.brokers import BROKER_SETTINGS
from kcluster.config.definition import Definition, index_by_name
from kcluster.config.unhonoured import ONLY_STICKY
from kcluster.config.values import LONG_MAX, Kind, split_list
from kcluster.errors import ApiError, ErrorCode

_B, _S, _I = Kind.BOOLEAN, Kind.STRING, Kind.INT

_KINDS: Final = ("consumer", "share", "streams")

AT_ONCE: Final = "A kcluster group coordinator assigns at once."
DEAD_LETTER_TOPIC: Final = "errors.deadletterqueue.topic.name"
DEAD_LETTER_COPY: Final = "errors.deadletterqueue.copy.record.enable"
RACK_TAGS: Final = "streams.rack.aware.assignment.tags"

_BY_DURATION: Final = (
    r"by_duration:(?i:([-+]?)P(?=.)(?:([-+]?\d+)D)?"
    r"(?:T(?=.)(?:([-+]?\d+)H)?(?:([-+]?\d+)M)?(?:([-+]?\d+)(?:[.,](\d{0,9}))?S)?)?)"
)

GROUP_SETTINGS: Final = index_by_name(
    Definition("consumer.assignment.interval.ms", _I, "1000", low=0,
         synonym="group.consumer.assignment.interval.ms",
         no_effect=AT_ONCE,
         doc="The time between two assignments of a group."),
    Definition("consumer.heartbeat.interval.ms", _I, "5000", low=1,
         synonym="group.consumer.heartbeat.interval.ms",
         doc="How often the members of the group send a heartbeat."),
    Definition("consumer.session.timeout.ms", _I, "45000", low=1,
         synonym="group.consumer.session.timeout.ms",
         doc="A member of the group that has sent no heartbeat for this time is removed."),
    Definition(DEAD_LETTER_COPY, _B, "false",
         doc="Whether a record in the dead-letter topic has the key and value of the original."),
    Definition(DEAD_LETTER_TOPIC, _S, "",
         doc="The topic that gets a record for each one that the share group rejects, or has "
         "delivered too often (KIP-1191)."),
    Definition("share.assignment.interval.ms", _I, "1000", low=0, no_effect=AT_ONCE,
         synonym="group.share.assignment.interval.ms",
         doc="The time between two assignments of a share group."),
    Definition("share.auto.offset.reset", _S, "latest",
         doc="Where a share group begins in a partition that it has not read: latest, earliest, "
         "or by_duration:PT1H for the records of the last hour (an ISO 8601 duration)."),
    Definition("share.delivery.count.limit", _I, "5", low=2,
         synonym="group.share.delivery.count.limit",
         doc="A record that was delivered this often, and not accepted, is archived."),
    Definition("share.heartbeat.interval.ms", _I, "5000", low=1,
         synonym="group.share.heartbeat.interval.ms",
         doc="How often the members of the share group send a heartbeat."),
    Definition("share.isolation.level", _S, "read_uncommitted",
         choices=("read_committed", "read_uncommitted"),
         doc="With read_committed, the share group gets no records of open or aborted "
         "transactions."),
    Definition("share.partition.max.record.locks", _I, "2000", low=100,
         synonym="group.share.partition.max.record.locks",
         doc="The largest number of records of one partition that the share group has in flight."),
    Definition("share.record.lock.duration.ms", _I, "30000", low=1000,
         synonym="group.share.record.lock.duration.ms",
         doc="How long a member holds a record before it is delivered again."),
    Definition("share.renew.acknowledge.enable", _B, "true",
         doc="Whether a member may renew the lock of a record that it holds (KIP-1222)."),
    Definition("share.session.timeout.ms", _I, "45000", low=1,
         synonym="group.share.session.timeout.ms",
         doc="A member of the share group that has sent no heartbeat for this time is removed."),
    Definition("streams.acceptable.recovery.lag", Kind.LONG, "10000", low=0, is_listed=False,
         synonym="group.streams.acceptable.recovery.lag",
         doc="The lag, in offsets, up to which members count a task as caught up."),
    Definition("streams.assignment.interval.ms", _I, "1000", low=0, no_effect=AT_ONCE,
         synonym="group.streams.assignment.interval.ms"),
    Definition("streams.assignor.name", _S, "sticky", choices=("sticky",), no_effect=ONLY_STICKY,
         synonym="group.streams.assignors"),
    Definition("streams.heartbeat.interval.ms", _I, "5000", low=1,
         synonym="group.streams.heartbeat.interval.ms",
         doc="How often the members of the streams group send a heartbeat."),
    Definition("streams.initial.rebalance.delay.ms", _I, "0", low=0,
         synonym="group.streams.initial.rebalance.delay.ms",
         doc="How long the streams group waits for more members before it first assigns tasks."),
    Definition("streams.num.standby.replicas", _I, "0", low=0,
         synonym="group.streams.num.standby.replicas",
         doc="The number of standby tasks for each stateful task."),
    Definition("streams.num.warmup.replicas", _I, "2", low=0, no_effect=ONLY_STICKY,
         synonym="group.streams.num.warmup.replicas", is_listed=False),
    Definition(RACK_TAGS, Kind.LIST, "", synonym=f"group.{RACK_TAGS}",
         doc="The client tags that members are asked to have. As in Kafka, the assignor ignores "
         "them."),
    Definition("streams.session.timeout.ms", _I, "45000", low=1,
         synonym="group.streams.session.timeout.ms",
         doc="A member of the streams group that has sent no heartbeat for this time is removed."),
    Definition("streams.task.offset.interval.ms", _I, "60000", low=1, is_listed=False,
         synonym="group.streams.task.offset.interval.ms",
         doc="How often the members report the offsets of their tasks."),
    *(Definition(f"{kind}.assignor.offload.enable", _B, "true", no_effect=AT_ONCE, is_listed=False,
         synonym=f"group.{kind}.assignor.offload.enable") for kind in _KINDS),
)  # fmt: skip

CLIENT_METRICS_SETTINGS: Final = index_by_name(
    Definition(
        "interval.ms", _I, "300000", no_effect="kcluster takes no metrics from clients (KIP-714)."
    ),
    Definition(
        "match", Kind.LIST, "", no_effect="kcluster takes no metrics from clients (KIP-714)."
    ),
    Definition(
        "metrics", Kind.LIST, "", no_effect="kcluster takes no metrics from clients (KIP-714)."
    ),
)


def check_group_config(
    name: str, value: str, definitions: Mapping[str, Definition] = GROUP_SETTINGS
) -> str:
    """Validate one setting of a group, and return its value as Kafka shows it. Raises ApiError
    INVALID_CONFIG."""
    definition = definitions.get(name)
    if definition is None:
        raise ApiError(ErrorCode.INVALID_CONFIG, f"Unknown group config name: {name}")
    parsed = definition.parse(value)
    if name == DEAD_LETTER_TOPIC and parsed.startswith("__"):
        raise ApiError(ErrorCode.INVALID_CONFIG, f"{name}: DLQ topic name must not start with '__'")
    if name == RACK_TAGS and split_list(parsed) != split_list(value):
        raise ApiError(ErrorCode.INVALID_CONFIG, f"{name} must not contain duplicate tag keys.")
    if name == "share.auto.offset.reset":
        try:
            reset_duration_ms(parsed)
        except ValueError:
            raise definition.invalid_value_error(
                parsed,
                f"Invalid value `{parsed}` for configuration {name}. The value must be either "
                "'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.",
            ) from None
    return parsed


def reset_duration_ms(value: str) -> int | None:
    """Return the duration in a value of `share.auto.offset.reset`, or None for earliest and latest.

    The syntax is that of `java.time.Duration.parse`, in which the whole and each part may have a
    sign. Raises ValueError for any other value, and for a negative duration."""
    if value in ("earliest", "latest"):
        return None
    match = re.fullmatch(_BY_DURATION, value, re.ASCII)
    if match is None:
        raise ValueError(f"{value} is not earliest, latest or by_duration:PnDTnHnMn.nS")
    sign, days, hours, minutes, seconds, fraction = match.groups("0")
    whole_s = ((int(days) * 24 + int(hours)) * 60 + int(minutes)) * 60 + int(seconds)
    fraction_ns = int(fraction.ljust(9, "0")) * (-1 if seconds.startswith("-") else 1)
    duration_ns = (whole_s * 10**9 + fraction_ns) * (-1 if sign == "-" else 1)
    if not 0 <= duration_ns // 10**9 <= LONG_MAX:
        raise ValueError(f"the duration of {value} is negative or too long")
    return duration_ns // 10**6


def bound_settings(name: str) -> tuple[str, str]:
    """Return the names of the broker settings that are the lower and the upper bound of a group
    setting. A name is "" if there is no such bound."""
    kind, _, rest = name.partition(".")
    low, high = f"group.{kind}.min.{rest}", f"group.{kind}.max.{rest.removeprefix('num.')}"
    return low if low in BROKER_SETTINGS else "", high if high in BROKER_SETTINGS else ""


def check_group_bounds(given: Mapping[str, str], of_broker: Callable[[str], int]) -> None:
    """Check the settings of a group against those of the brokers (`GroupConfig.validate`).

    `of_broker` returns the value of a broker setting. Raises ApiError INVALID_CONFIG."""
    for name, value in sorted(given.items()):
        low, high = bound_settings(name)
        is_low = low and int(value) < of_broker(low)
        if not is_low and not (high and int(value) > of_broker(high)):
            continue
        if not low:
            raise _out_of_range_error(name, f"less than or equal to {of_broker(high)}")
        if not high:
            raise _out_of_range_error(name, f"greater than or equal to {of_broker(low)}")
        allowed = f"in the range {of_broker(low)} to {of_broker(high)} inclusive."
        if is_low and name == "share.record.lock.duration.ms":
            # Tests want short locks, so Kafka's message is followed by the way to get them.
            allowed += (
                f" To allow this value, start the cluster with `kcluster up -X {low}={value}`."
            )
        raise _out_of_range_error(name, allowed)
    for kind in _KINDS:
        session, heartbeat = f"{kind}.session.timeout.ms", f"{kind}.heartbeat.interval.ms"
        if session not in given and heartbeat not in given:
            continue
        times = [
            int(given.get(name) or of_broker(f"group.{name}")) for name in (session, heartbeat)
        ]
        if times[0] <= times[1]:
            raise _out_of_range_error(session, f"greater than {heartbeat}")


def _out_of_range_error(name: str, allowed: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_CONFIG, f"{name} must be {allowed}")
