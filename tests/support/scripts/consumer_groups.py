"""The cases of `kafka-consumer-groups`."""

from __future__ import annotations

import re

from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.committed_offsets import OFFSET_COMMIT_VERSION, offset_commit_request
from kcluster.client_core.coordinator_operations import GROUPS, send_to_coordinator
from kcluster.errors import ErrorCode
from kcluster.wire.consumer_protocol import Subscription, encode_assignment, encode_subscription
from kcluster.wire.messages import streams_group_heartbeat as streams
from kcluster.wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kcluster.wire.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from kcluster.wire.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment
from tests.support.scripts.runner import Case, CaseContext, Given, dead_broker, filled, topic
from tests.support.waiting import wait_until

SESSION_MS = 60_000
LONG_TOPIC = "payments-of-the-last-ten-years"
ORDERS = TopicPartition("orders", 0)


def idle_groups(context: CaseContext) -> None:
    """Trim a log, and commit offsets inside, before and after the logs."""
    context.admin.delete_records({ORDERS: 2})
    offsets = {ORDERS: 3, TopicPartition("orders", 2): 9, TopicPartition(LONG_TOPIC, 0): 1}
    request = offset_commit_request("idle", offsets, leader_epochs={ORDERS: 0})
    context.admin.ask(request, context.admin.coordinator("idle"), OFFSET_COMMIT_VERSION)
    context.admin.commit("a group with a long name", {ORDERS: 1})


def send(context: CaseContext, request):
    return context.admin.do(send_to_coordinator(GROUPS, request.group_id, request))[0]


def classic_member(
    group: str, instance_id: str | None = None, protocol_type: str = "consumer"
) -> Given:
    """Add the first member of a group. It has all partitions of `orders`, and commits nothing."""

    def join(context: CaseContext) -> None:
        subscription = encode_subscription(Subscription(["orders"], []))
        request = JoinGroupRequest(
            group_id=group,
            group_instance_id=instance_id,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=SESSION_MS,
            protocol_type=protocol_type,
            protocols=[JoinGroupRequestProtocol("range", subscription)],
        )
        joined = send(context, request)
        if joined.error_code == ErrorCode.MEMBER_ID_REQUIRED:
            joined = send(context, replace(request, member_id=joined.member_id))
        assignment = encode_assignment(TopicPartition("orders", index) for index in range(3))
        sync = SyncGroupRequest(
            group_id=group,
            generation_id=joined.generation_id,
            member_id=joined.member_id,
            group_instance_id=instance_id,
            protocol_type=protocol_type,
            protocol_name="range",
            assignments=[SyncGroupRequestAssignment(joined.member_id, assignment)],
        )
        assert not send(context, sync).error_code

    return join


def consumer_member(group: str, topic: str = "orders") -> Given:
    """Add a member with the consumer protocol, and wait until it has partitions."""

    def join(context: CaseContext) -> None:
        request = ConsumerGroupHeartbeatRequest(
            group_id=group,
            member_id="member",
            rebalance_timeout_ms=SESSION_MS,
            subscribed_topic_names=[topic],
            topic_partitions=[],
        )

        def has_partitions() -> bool:
            nonlocal request
            response = send(context, request)
            request = replace(request, member_epoch=response.member_epoch)
            return bool(response.assignment and response.assignment.topic_partitions)

        wait_until(has_partitions, f"the member of group {group} has partitions")

    return join


def streams_member(context: CaseContext) -> None:
    request = streams.StreamsGroupHeartbeatRequest(
        group_id="streams",
        member_id="member",
        rebalance_timeout_ms=SESSION_MS,
        topology=streams.Topology(0, [streams.Subtopology("0", ["orders"])]),
        process_id="process",
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
    )
    assert not send(context, request).error_code


def other_groups(context: CaseContext) -> None:
    """Create a share group, a streams group and a group of Kafka Connect, all without members."""
    context.admin.commit("share", {ORDERS: 3}, share=True)
    streams_member(context)
    context.admin.remove_members("streams")
    context.admin.commit("streams", {ORDERS: 3})
    classic_member("connect", protocol_type="connect")(context)
    context.admin.remove_members("connect")
    context.admin.commit("connect", {ORDERS: 3})


IDLE = [
    topic("orders", [1], [2], [3]),
    topic(LONG_TOPIC),
    filled("orders", 5, 0, 2),
    filled(LONG_TOPIC, 2),
    idle_groups,
]
ACTIVE = [*IDLE, classic_member("idle"), consumer_member("new")]
MIXED = [*IDLE, classic_member("mixed", "instance"), consumer_member("mixed", LONG_TOPIC)]
OTHERS = [*IDLE, other_groups]
ALL = [*ACTIVE, other_groups]
FAILING = [*IDLE, dead_broker]


def without_what_differs(stdout: str) -> str:
    """Hide the explanations of errors, drawn member ids, and which broker is the coordinator.

    Kafka's tool also prints a warning on standard output, where kcluster uses standard error."""
    stdout = re.sub(r"\nWarn: .*\n", "", stdout)
    stdout = re.sub(r"(due to:? |Error: (?!Executing|Deletion|Assignments)).*", r"\1...", stdout)
    stdout = re.sub(r"\S{22,}(?= +(instance +)?/127)", lambda found: "x" * len(found[0]), stdout)
    return re.sub(r"<broker (\d)>  \(\1\)", "<coordinator>", stdout)


def in_order(stdout: str) -> str:
    """Kafka's tool lists groups and new offsets in the order of a hash table."""
    stdout = without_what_differs(stdout)
    stdout = re.sub(r"'.+', '.+'", lambda found: ", ".join(sorted(found[0].split(", "))), stdout)
    rows = r"(?m)(^(?!GROUP|Error|Deletion|These).+\n)+"
    return re.sub(rows, lambda found: "".join(sorted(found[0].splitlines(True))), stdout)


def groups(options: str, given=IDLE, mask=without_what_differs, **fields) -> Case:
    return Case(f"kafka-consumer-groups {options}", given, mask=mask, **fields)


def listed(options: str) -> Case:
    return groups(f"--list {options}".strip(), ALL, in_order)


def reset(options: str, given=IDLE, **fields) -> Case:
    return groups(f"--reset-offsets {options}", given, in_order, **fields)


def executed(options: str, given=IDLE, **fields) -> Case:
    return reset(f"--execute {options}", given, **fields)


CASES = [
    listed(""),
    listed("--state --type"),
    listed("--type Consumer --all-groups"),
    listed("--state STABLE,assigning"),
    groups("--list --command-config c --timeout 9000", (), files={"c": "client.id=a"}),
    groups("--list --command-config missing", ()),
    groups("--list --type share", ()),
    groups("--describe --group idle"),
    groups("--describe --all-groups --offsets --verbose", ALL),
    groups("--describe --all-groups --members", ACTIVE),
    groups("--describe --all-groups --members --verbose", ACTIVE),
    groups("--describe --group mixed --members --verbose", MIXED, in_order),
    groups("--describe --all-groups --state", ACTIVE),
    groups("--describe --group new --group idle --state --verbose", ACTIVE),
    groups("--describe --group idle", FAILING, label="dead broker"),
    groups("--describe --group idle --group missing"),
    groups("--describe --group share", OTHERS),
    groups("--describe --group idle --members --state", ()),
    groups("--delete --group idle --group 'a group with a long name'", IDLE, in_order),
    groups("--delete --group missing"),
    groups("--delete --all-groups", ALL, in_order, label="active groups"),
    groups("--delete --group share --group streams", OTHERS, in_order),
    groups("--delete --group idle --topic orders"),
    groups("--delete-offsets --group idle --topic orders --execute"),
    groups("--delete-offsets --group idle --topic missing --topic orders:2,7"),
    groups(f"--delete-offsets --group idle --topic orders --topic {LONG_TOPIC}", ACTIVE),
    groups("--delete-offsets --group missing --topic orders:0"),
    groups("--delete-offsets --group share --topic orders", OTHERS),
    groups("--delete-offsets --group idle --group other --topic orders"),
    reset("--group idle --topic orders --to-earliest"),
    reset("--group idle --all-topics --to-latest --dry-run"),
    reset("--group idle --all-topics --to-current --export"),
    reset("--all-groups --all-topics --to-earliest --export"),
    executed("--group idle --all-topics --to-latest --dry-run"),
    executed("--group idle --topic orders:0,1 --to-earliest"),
    executed("--group idle --topic orders --to-offset 1"),
    executed("--group idle --topic orders --to-current"),
    executed("--group idle --all-topics --shift-by -2"),
    executed("--group idle --topic orders --shift-by 1"),
    executed("--group idle --topic orders --to-datetime 2023-11-14T22:13:23.001"),
    executed("--group idle --topic orders --to-datetime 2023-11-14T23:13:21.000+01:00"),
    executed("--group idle --topic orders --to-datetime 2023-11-14T22:13:23"),
    executed("--group idle --topic orders --by-duration P36500D"),
    executed("--group idle --topic orders --by-duration P15000DT1H"),
    executed("--group idle --topic orders --by-duration PT1H"),
    executed("--group idle --from-file f", files={"f": f'orders,0,4\n"{LONG_TOPIC}",0,7\n\n'}),
    executed("--all-groups --from-file f", files={"f": "idle,orders,0,0\nother,orders,0,4\n"}),
    executed("--group idle --from-file negative", files={"negative": "orders,0,4\norders,2,-1"}),
    executed("--group missing --topic orders --to-latest"),
    executed("--group idle --topic orders --topic missing --to-latest"),
    executed("--group idle --topic orders:0,7 --to-latest"),
    executed("--group idle --topic orders:0,0 --to-latest"),
    executed("--group idle --topic orders --to-latest", FAILING, label="dead broker"),
    executed("--group idle --topic orders --to-latest", ACTIVE, label="active group"),
    executed("--group new --topic orders --to-latest", ACTIVE),
    executed("--all-groups --topic orders:0 --to-latest", OTHERS),
    executed("--group share --topic orders --to-latest", OTHERS),
    executed("--group streams --topic orders --to-latest", OTHERS),
    executed("--group streams --topic orders --to-earliest", [*OTHERS, streams_member]),
    executed("--group connect --topic orders --to-latest", OTHERS),
    executed("--group idle --all-topics --to-latest --to-earliest"),
]
