"""Runs stories: commands for a cluster, with one line for each state change that a command causes.

    brokers 3                             set <setting> <value>         start [<id>]
    create <topic> <partitions> <replicas> [on 1,2,3] [<config>=<value> ...]
    delete <topic>                        reassign <tp> <id>,<id>,..|cancel
    produce <tp> <value> ... [acks=all|1|0] [plain]      sends records, and waits for the outcomes
    send <tp> <value> ... [acks=..] [plain]              the same without waiting; `await` waits
    fetch <tp> [from=<offset>] [max=<bytes>]             the records that a consumer gets in 1 s
    metadata <tp> at <id>                                the leader according to this broker
    read <tp> at <id> [epoch=<n>] [from=<offset>]        one Fetch, with this leader epoch
    ends <tp> at <id> epoch <n>                          where this leader epoch ends
    freeze                                               stops elections, as `kcluster down` does
    forget-deletions                                     as if thousands more topics were deleted
    kill <id>  pause <id>  resume <id>  power <id>  stop <id>  wait-for <id>
    cut <a> -> <b>  isolate <id>  heal                   drop <Message> <a> -> <b>  undrop
    fail <id> <tp> EIO|ENOSPC [after <bytes>]            the next append to that log
    run <n>ms                             in <n>ms <command>            runs a command later
    until <claim>   expect <claim>        leader|isr|epoch|elr|replicas <tp> = ..
                                          start|end|hw <tp> on <id> = ..
    state <tp>                            the current state of all replicas
    join, sync, beat, leave, commit, offset                 see `group_story`

`plain` means a producer without idempotence, `<tp>` a partition such as `orders-0`, and `hw` the
high watermark.

A script is a text file. Lines that are indented by four spaces are output, and all others are
commands or comments. Running it returns the text with the new output, which a test compares with
the old one. The output has no times, and the network treats all messages alike, so that only the
order of events matters.
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from typing import Any

import msgspec

from kcluster.basics.process_ids import COORDINATOR
from kcluster.client_core.exchange import metadata_request
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.core.traces import GroupsLoaded, MemberTrace, ReadingBegun, RequestRefused
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim.clients.admin import create_topic, delete_topic, reassign
from kcluster.sim.clients.consumer import SimConsumer
from kcluster.sim.clients.sim_client import SimClient, SimProducer, SimRequest, Task
from kcluster.sim.cluster import NotReached, SimCluster
from kcluster.sim.network import MessageLoss, NetworkConditions
from kcluster.sim.process import SimProcess
from kcluster.sim.scheduler import MS
from kcluster.sim.state_checks.cluster_observer import (
    ClusterObserver,
    observe_replica,
    read_log_batches,
)
from kcluster.sim.state_machines import make_broker, make_controller
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages import fetch as f
from kcluster.wire.messages import offset_for_leader_epoch as fe
from kcluster.wire.records.batches import iter_batches, read_records
from tests.support.sim.group_story import GroupStory, named, parse_partition

INDENT = "    "
BOUND_MS = 30_000
"""How long a command waits for anything, in simulated time."""


class StoryError(AssertionError):
    """A command failed, or an expectation does not hold."""

    def __init__(self, line: str, problem: str) -> None:
        super().__init__(f"{line!r}: {problem}")


class StoryRunner:
    """One run of a story."""

    def __init__(self) -> None:
        self.brokers = 3
        self.settings: dict[str, str] = {}
        self.out: list[str] = []
        self.history = ClientHistory()
        self._cluster: SimCluster | None = None
        self._sending: list[SimClient] = []
        self._names = 1
        """The number in the name of the newest client. The name seeds its random numbers."""
        self._groups = GroupStory(self._named_client, self.tell, self._finish)

    @property
    def cluster(self) -> SimCluster:
        assert self._cluster is not None, "the story needs `start` first"
        return self._cluster

    def run(self, text: str) -> str:
        """Run the story, and return it with its new output. Raises StoryError for a failed command
        or expectation, and InvariantViolated for a violated invariant."""
        for line in text.splitlines():
            if line.startswith(INDENT):
                continue
            self.out.append(line)
            words = line.split("#")[0].split()
            if words:
                try:
                    self._command(line, words)
                except NotReached as error:
                    raise StoryError(line, f"{error}\n" + "\n".join(self.out[-40:])) from error
        return "\n".join(self.out) + "\n"

    def tell(self, line: str) -> None:
        self.out.append(INDENT + line)

    def _command(self, line: str, words: list[str]) -> None:
        name = "do_" + words[0].replace("-", "_")
        command = getattr(self, name, None) or getattr(self._groups, name, None)
        if command is None:
            raise StoryError(line, "no such command")
        command(words[1:])

    # --- the cluster ----------------------------------------------------------------------

    def do_brokers(self, words: list[str]) -> None:
        self.brokers = int(words[0])

    def do_set(self, words: list[str]) -> None:
        self.settings[words[0]] = words[1]

    def do_start(self, words: list[str]) -> None:
        if words:
            self.cluster.start(_id(words[0]))
            return
        self._cluster = SimCluster(
            "script",
            make_broker=make_broker,
            make_controller=make_controller,
            brokers=self.brokers,
            settings=self.settings,
        )
        self._cluster.network.conditions = NetworkConditions(delay_us=(200, 200))
        self._cluster.ended_hooks.append(self._ended)
        self._observer = ClusterObserver(self._cluster)
        self._cluster.start_all()
        cluster = self._cluster
        cluster.run_until(
            lambda: all((p.id, p.incarnation) in cluster.ready for p in cluster.live_processes()),
            BOUND_MS,
            "everybody ready",
        )
        # The start is the same in every story, so it is left out of the output.
        cluster.listeners.append(self._traced)

    def _new_client(self) -> SimClient:
        self._names += 1
        return self._named_client(f"client-{self._names}")

    def _named_client(self, name: str) -> SimClient:
        client = SimClient(self.cluster, name, self.history)
        self._observer.observe_client(client)
        return client

    def _traced(self, process: SimProcess, trace: Any) -> None:
        if getattr(trace, "topic", None) in INTERNAL_TOPICS or isinstance(
            trace, GroupsLoaded | MemberTrace | ReadingBegun | RequestRefused
        ):
            # Internal topics have many partitions, whose events are not interesting here.
            return
        self.tell(f"{_name(process.id)}: {named(trace_line(trace))}")

    def _ended(self, process: SimProcess, reason: str) -> None:
        self.tell(f"{_name(process.id)}: ended, {reason}")

    def do_kill(self, words: list[str]) -> None:
        self.cluster.kill(_id(words[0]))

    def do_pause(self, words: list[str]) -> None:
        self.cluster.pause(_id(words[0]))

    def do_resume(self, words: list[str]) -> None:
        self.cluster.resume(_id(words[0]))

    def do_power(self, words: list[str]) -> None:
        self.cluster.lose_power(_id(words[0]))

    def do_stop(self, words: list[str]) -> None:
        self.cluster.stop(_id(words[0]))

    def do_wait_for(self, words: list[str]) -> None:
        process = self.cluster.processes[_id(words[0])]
        self.cluster.run_until(
            lambda: (process.id, process.incarnation) in self.cluster.ready, BOUND_MS, words[0]
        )

    def do_cut(self, words: list[str]) -> None:
        self.cluster.cut_link(_id(words[0]), _id(words[2]))

    def do_isolate(self, words: list[str]) -> None:
        id = _id(words[0])
        for other in self.cluster.processes:
            if other != id:
                self.cluster.cut_link(id, other)
                self.cluster.cut_link(other, id)

    def do_heal(self, words: list[str]) -> None:
        self.cluster.network.cuts.clear()

    def do_drop(self, words: list[str]) -> None:
        assert hasattr(bus, words[0]), f"no message {words[0]}"
        self.cluster.network.losses.append(MessageLoss((words[0],), _id(words[1]), _id(words[3])))

    def do_undrop(self, words: list[str]) -> None:
        self.cluster.network.losses.clear()

    def do_fail(self, words: list[str]) -> None:
        disk = self.cluster.processes[_id(words[0])].disk
        tp = parse_partition(words[1])
        segments = [name for name in disk.list(str(tp)) if name.endswith(".log")]
        path = f"{tp}/{segments[-1]}" if segments else f"{tp}/{0:020}.log"
        room = int(words[4]) if len(words) > 4 else 0
        disk.short_next[path] = room, getattr(errno, words[2])

    def do_run(self, words: list[str]) -> None:
        self.cluster.run(int(words[0].removesuffix("ms")))

    def do_in(self, words: list[str]) -> None:
        at_us = self.cluster.scheduler.now_us + int(words[0].removesuffix("ms")) * MS
        self.cluster.scheduler.call_at(at_us, lambda: self._command(" ".join(words), words[1:]))

    # --- clients --------------------------------------------------------------------------

    def _tell_error(self, change: Task) -> Task:
        """Carry out a change, and add its error to the output."""
        code = yield from change
        if code != ErrorCode.NONE:
            self.tell(ErrorCode(code).name)

    def _finish(self, client: SimClient, task: Task, description: str) -> None:
        """Run a task to its end. `description` is shown if it does not end in time."""
        client.run_task(task)
        self._await(client, description)

    def _await(self, client: SimClient, description: str) -> None:
        self.cluster.run_until(lambda: client.running == 0, BOUND_MS, description)

    def do_create(self, words: list[str]) -> None:
        configs = dict(word.split("=", 1) for word in words if "=" in word)
        plain = [word for word in words if "=" not in word]
        assignments = None
        if "on" in plain:
            brokers = [int(id) for id in plain[plain.index("on") + 1].split(",")]
            assignments = [brokers] * int(plain[1])
        client = self._new_client()
        partitions = int(plain[1])
        replicas = int(plain[2])
        creation = create_topic(
            client, plain[0], partitions, replicas, configs=configs, assignments=assignments
        )
        self._finish(client, self._tell_error(creation), "the topic is created")
        if "retention.ms" in configs:
            self._observer.deletions.record_retention_ms(plain[0], int(configs["retention.ms"]))

    def do_delete(self, words: list[str]) -> None:
        client = self._new_client()
        deletion = delete_topic(client, words[0])
        self._finish(client, self._tell_error(deletion), "the topic is deleted")

    def do_reassign(self, words: list[str]) -> None:
        replicas = None if words[1] == "cancel" else [int(id) for id in words[1].split(",")]
        client = self._new_client()

        def task() -> Task:
            error = None
            while error is None:  # Without a reply, ask another broker.
                tp = parse_partition(words[0])
                error = yield from reassign(client, client.random_broker(), tp, replicas)
            if error != ErrorCode.NONE:
                self.tell(error.name)

        self._finish(client, task(), "the reassignment is answered")

    def do_send(self, words: list[str]) -> None:
        options = dict(word.split("=", 1) for word in words[1:] if "=" in word)
        acks = {"all": -1, "1": 1, "0": 0}[options.get("acks", "all")]
        values = [word.encode() for word in words[1:] if "=" not in word and word != "plain"]
        client = self._new_client()
        producer = SimProducer(
            client,
            parse_partition(words[0]),
            acks=acks,
            is_idempotent="plain" not in words and acks == -1,
            in_flight=1,
            records_max=1,
            pause_ms=(0, 0),
            values=values,
        )
        client.run_task(producer.produce_loop())
        self._sending.append(client)

    def do_produce(self, words: list[str]) -> None:
        self.do_send(words)
        self.do_await([])

    def do_await(self, words: list[str]) -> None:
        for client in self._sending:
            self._await(client, "all sends have an outcome")
            for sent in self.history.sends:
                if sent.producer == client.name:
                    where = f" at {sent.offset}" if sent.offset >= 0 else ""
                    error = f" ({sent.error})" if sent.error else ""
                    self.tell(f"{sent.value.decode()}: {sent.outcome}{where}{error}")
            for surprise in client.unexpected_errors:
                self.tell(f"UNEXPECTED {surprise}")
        self._sending.clear()

    def do_fetch(self, words: list[str]) -> None:
        client = self._new_client()
        options = dict(word.split("=", 1) for word in words[1:])
        consumer = SimConsumer(
            client,
            parse_partition(words[0]),
            position=int(options.get("from", "0")),
            max_bytes=int(options.get("max", "1048576")),
        )
        client.run_task(consumer.consume_loop())
        self.cluster.run(1000)
        client.is_stopped = True
        polled_records = [
            record
            for poll in self.history.polls
            for record in poll.records
            if poll.consumer == client.name
        ]
        self.tell(
            " ".join(f"{offset}:{value.decode()}" for offset, value in polled_records) or "nothing"
        )

    def do_read(self, words: list[str]) -> None:
        client = self._new_client()
        options = dict(word.split("=", 1) for word in words[3:])
        tp = parse_partition(words[0])

        def task() -> Task:
            while tp.topic not in client.topic_ids:
                yield from client.refresh_metadata(tp.topic)
            partition = f.FetchPartition(
                partition=tp.partition,
                current_leader_epoch=int(options.get("epoch", "-1")),
                fetch_offset=int(options.get("from", "0")),
                partition_max_bytes=1 << 20,
            )
            topic = f.FetchTopic(topic_id=client.topic_ids[tp.topic], partitions=[partition])
            request = f.FetchRequest(max_wait_ms=0, min_bytes=1, max_bytes=1 << 20, topics=[topic])
            response = yield SimRequest(int(words[2]), request, 17)
            self.tell(_fetched(response) if response is not None else "no answer")

        self._finish(client, task(), "the fetch is answered")

    def do_ends(self, words: list[str]) -> None:
        client = self._new_client()
        tp = parse_partition(words[0])
        request_partition = fe.OffsetForLeaderPartition(
            partition=tp.partition, leader_epoch=int(words[4])
        )
        topic = fe.OffsetForLeaderTopic(topic=tp.topic, partitions=[request_partition])

        def task() -> Task:
            request = fe.OffsetForLeaderEpochRequest(topics=[topic])
            response = yield SimRequest(int(words[2]), request, 4)
            result = response.topics[0].partitions[0]
            name = ErrorCode(result.error_code).name
            is_found = result.error_code == ErrorCode.NONE
            self.tell(
                f"epoch {result.leader_epoch} ends at {result.end_offset}" if is_found else name
            )

        self._finish(client, task(), "a broker has answered where the epoch ends")

    def do_metadata(self, words: list[str]) -> None:
        client = self._new_client()
        tp = parse_partition(words[0])
        lines: list[str] = []

        def task() -> Task:
            asked_ms = self.cluster.now_ms
            response = yield SimRequest(int(words[2]), metadata_request([tp.topic]), 12)
            waited = "at once" if self.cluster.now_ms - asked_ms <= 5 else "held a while"
            partitions = response.topics[0].partitions if response is not None else []
            leaders = [
                partition.leader_id
                for partition in partitions
                if partition.partition_index == tp.partition
            ]
            lines.append(f"{waited}: leader {leaders[0] if leaders else 'unknown'}")

        self._finish(client, task(), "a broker has answered with metadata")
        self.tell(lines[0])

    def do_freeze(self, words: list[str]) -> None:
        self.cluster.freeze_elections()

    def do_forget_deletions(self, words: list[str]) -> None:
        for process in self.cluster.live_processes():
            process.image.deleted_topic_ids.clear()
        self.cluster.processes[COORDINATOR].controller.log.image.deleted_topic_ids.clear()

    # --- claims ---------------------------------------------------------------------------

    def do_until(self, words: list[str]) -> None:
        claim = self._claim(words)
        self.cluster.run_until(lambda: claim() == words[-1], BOUND_MS, " ".join(words), every_ms=1)

    def do_expect(self, words: list[str]) -> None:
        actual = self._claim(words)()
        if actual != words[-1]:
            story = "\n".join(self.out[-40:])
            raise StoryError(" ".join(words), f"it is {actual}\n{story}")

    def _claim(self, words: list[str]) -> Callable[[], str]:
        subject = words[0]
        tp = parse_partition(words[1])

        def state() -> str:
            process = self.cluster.processes[COORDINATOR]
            state = process.image.partition(tp) if process.is_alive else None
            if state is None:
                return "unknown"
            value = {
                "leader": state.leader,
                "epoch": state.leader_epoch,
                "isr": ",".join(map(str, sorted(state.isr))),
                "elr": ",".join(map(str, sorted(state.elr))),
                "replicas": ",".join(map(str, state.replicas)),
            }[subject]
            return str(value) or "none"

        def replica() -> str:
            replica = self.cluster.processes[int(words[3])].replica(tp)
            if replica is None:
                return "unknown"
            log = replica.log
            offsets = {
                "start": log.log_start_offset,
                "end": log.log_end_offset,
                "hw": log.high_watermark,
            }
            return str(offsets[subject])

        return replica if subject in ("start", "end", "hw") else state

    def do_state(self, words: list[str]) -> None:
        tp = parse_partition(words[0])
        for id in self.cluster.broker_ids:
            process = self.cluster.processes[id]
            replica = process.replica(tp)
            if replica is None:
                continue
            observed = observe_replica(process, tp, replica)
            if observed is None:
                self.tell(f"{_name(id)}: offline")
                continue
            role = f"leader, isr {sorted(observed.isr)}" if observed.is_leader else "follower"
            epochs = [
                f"{batch.base_offset}@{batch.leader_epoch}"
                for batch in read_log_batches(
                    replica.log, observed.log_start_offset, observed.log_end_offset
                )
            ]
            self.tell(
                f"{_name(id)}: epoch {observed.leader_epoch} {role}, hw {observed.high_watermark}, "
                f"log {' '.join(epochs) or 'empty'}"
            )


def _fetched(response: Any) -> str:
    """The records of a reply, or its error with the leader that it names (KIP-951)."""
    result = response.responses[0].partitions[0]
    if result.error_code == ErrorCode.NONE:
        data = memoryview(bytes(result.records or b""))
        records = [
            r
            for at, header in iter_batches(data)
            for r in read_records(data[at : at + header.size])
        ]
        return (
            " ".join(f"{r.offset}:{bytes(r.value or b'').decode()}" for r in records) or "nothing"
        )
    error = ErrorCode(result.error_code).name
    leader = result.current_leader
    if leader is None or leader.leader_id < 0:
        return error
    where = {node.node_id: f"{node.host}:{node.port}" for node in response.node_endpoints}
    situation = f"broker {leader.leader_id} leads in epoch {leader.leader_epoch}"
    return f"{error}: {situation}, at {where.get(leader.leader_id)}"


def trace_line(trace: Any) -> str:
    """A trace as the output shows it: `BecameLeader orders-0 leader_epoch=1 log_end_offset=5`."""
    fields = {name: getattr(trace, name) for name in trace.__struct_fields__}
    if trace.__struct_config__.repr_omit_defaults:
        defaults = {field.name: field.default for field in msgspec.structs.fields(trace)}
        fields = {name: value for name, value in fields.items() if value != defaults[name]}
    topic = fields.pop("topic", None)
    partition = fields.pop("partition", None)
    words = [type(trace).__name__]
    if topic is not None:
        words.append(f"{topic}-{partition}" if partition is not None else topic)
    words += [f"{name}={value}" for name, value in fields.items()]
    return " ".join(words)


def _name(id: int) -> str:
    return "coordinator" if id == COORDINATOR else f"broker {id}"


def _id(word: str) -> int:
    return COORDINATOR if word == "coordinator" else int(word)
