"""`cluster.fault`: injects network, request and disk faults into a running cluster.

    with cluster.fault.link(1, 2):
        ...                          # brokers 1 and 2 do not hear each other

    cluster.fault.request("Produce", error="NOT_LEADER_OR_FOLLOWER", times=3)

`kcluster fault` and the TUI call the same methods. Times are in seconds. A fault ends with its
`with` block, after `duration`, or with `heal`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from typing import Final, Self, TypeAlias, cast

import msgspec

from kcluster.basics import clock
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import pluralize
from kcluster.client.argument_checks import checks_arguments, checks_selection
from kcluster.client.number_checks import require_count, seconds_to_ms
from kcluster.client_core.argument_types import (
    BrokerLike,
    Brokers,
    PartitionLike,
    TopicLike,
    partition_number,
)
from kcluster.cluster.timeout_error import ClusterTimeout
from kcluster.cluster.user_warnings import warn_caller
from kcluster.errors import InvalidInput, NotFound
from kcluster.supervisor_client.control import ControlClient
from kcluster.wire.bus import control as c
from kcluster.wire.bus.faults import ActiveFault, ClientFault, DiskFault, Fault, parse_link
from kcluster.wire.bus.request_fault import RequestFault

Command: TypeAlias = Callable[[c.OrdinaryCommand], c.Done]
"""A function that sends a command to the supervisor, and returns its result."""

Side: TypeAlias = BrokerLike | str | Iterable[BrokerLike | str]
"""One side of a link: a broker, "coordinator", "all", or several of them."""

POLL_S: Final = 0.01


class InjectedFault:
    """A fault that a method of `cluster.fault` has injected."""

    def __init__(self, active_fault: ActiveFault, command: Command) -> None:
        self.number = active_fault.number
        """Its number in `kcluster fault ls`."""
        self.text = active_fault.text
        self._active_fault = active_fault
        self._command = command

    def __repr__(self) -> str:
        return f"<fault {self.number}: {self.text}>"

    @property
    def is_active(self) -> bool:
        """Whether the fault has neither ended nor been healed."""
        return self._command(c.DescribeFault(self.number)).is_active

    @property
    def hit_count(self) -> int:
        """How many requests have triggered the fault, also after its end.

        A late request counts from the start of its delay. Raises InvalidInput unless it is a
        request fault."""
        return self._read_hit_status()[0]

    @checks_arguments
    def wait(self, count: int = 1, timeout: float = 30.0) -> list[str]:
        """Wait until `count` requests have triggered the fault, and return their client ids.

        The result has the first 20 client ids of all requests that have triggered the fault. Raises
        ClusterTimeout after `timeout`, and at once when the fault has ended before."""
        require_count("count", count)
        for _ in clock.attempts_within(timeout, POLL_S):
            hit_count, client_ids, is_active = self._read_hit_status()
            if hit_count >= count:
                return client_ids
            if not is_active:
                break
        when = f"after {timeout:g} s" if is_active else "when it ended"
        hits = f"{hit_count:,} of {pluralize(count, 'request')}"
        raise ClusterTimeout(f"{when}, fault {self.number} had been triggered by {hits}", self.text)

    def _read_hit_status(self) -> tuple[int, list[str], bool]:
        done = self._command(c.DescribeFault(self.number))
        [active_fault] = done.faults
        if active_fault.struck is None:
            raise InvalidInput(
                f"fault {self.number} does not count requests",
                f"it is a {active_fault.kind} fault, and only request faults count their triggers",
            )
        return active_fault.struck, active_fault.client_ids, done.is_active

    def _belongs_to(self, control: ControlClient) -> bool:
        """Whether this fault was injected into the cluster of `control`.

        All clusters number their faults from 1 on, so only the start time tells faults with the
        same number apart."""
        try:
            [active_fault] = control.run_command(c.DescribeFault(self.number)).faults
        except NotFound:
            return True  # The fault has ended long ago, or else `Heal` refuses its number.
        return (active_fault.since_ms, active_fault.text) == (
            self._active_fault.since_ms,
            self.text,
        )

    def heal(self) -> None:
        """End the fault. Does nothing when it has ended already."""
        self._command(c.Heal([self.number]))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.heal()


class Faults:
    """The faults of `kcluster fault`, as `cluster.fault`.

    Times are in seconds. A fault ends with its `with` block, after `duration`, or with `heal`."""

    def __init__(
        self,
        connect: Callable[[], AbstractContextManager[ControlClient]],
        warn: Callable[[str], None] = warn_caller,
    ) -> None:
        """`connect` is called for each request, because each thread needs its own connection.
        `warn` gets the warnings about a fault that has no effect for now, and about a broker that
        had to be killed when its fault was healed."""
        self._connect = connect
        self._warn = warn

    def __repr__(self) -> str:
        return "<Faults: link, clients, request, disk and active>"

    def _send_command(self, command: c.OrdinaryCommand) -> c.Done:
        with self._connect() as control:
            done = control.run_command(command)
        if done.warning:
            self._warn(done.warning)
        return done

    def active(self) -> list[InjectedFault]:
        """Return the faults that are active, whoever has injected them."""
        with self._connect() as control:
            return [
                InjectedFault(active_fault, self._send_command)
                for active_fault in control.describe().faults
            ]

    def _inject(self, fault: Fault, duration: float | None) -> InjectedFault:
        fault.validate()  # The check of a scenario has no supervisor that would refuse the fault.
        done = self._send_command(c.SetFault(fault, seconds_to_ms("duration", duration)))
        [active_fault] = done.faults
        return InjectedFault(active_fault, self._send_command)

    @checks_arguments
    def link(
        self,
        left: Side,
        right: Side | None = None,
        *,
        one_way: bool = False,
        drop: bool = False,
        delay: float = 0,
        reorder: bool = False,
        rate: int = 0,
        repeat: bool = False,
        share: float = 1,
        duration: float | None = None,
    ) -> InjectedFault:
        """Lose, delay or repeat messages between processes.

        Without another effect, all are lost. `rate` is in bytes per second, and `share` between 0
        and 1. Without `right`, `left` is a whole link such as "1-2"."""
        sides = [left] if right is None else [left, right]
        fault = parse_link("/".join(map(_format_link_side, sides)))
        fault = msgspec.structs.replace(
            fault,
            is_one_way=one_way or fault.is_one_way,
            drop=drop or not (delay or reorder or rate or repeat),
            delay_ms=seconds_to_ms("delay", delay),
            reorder=reorder,
            bytes_per_s=rate,
            repeat=repeat,
            share=share,
        )
        return self._inject(fault, duration)

    @checks_selection
    def clients(
        self,
        *brokers: Brokers,
        drop: bool = False,
        delay: float = 0,
        rate: int = 0,
        close: bool = False,
        only: str = "",
        share: float = 1,
        duration: float | None = None,
    ) -> InjectedFault:
        """Lose or delay what clients and these brokers send each other; without ids, all brokers.

        With `close`, connections end in the middle of a response. `only` is "requests" or
        "answers"."""
        fault = ClientFault(
            _ids(brokers),
            only.lower(),
            close=close,
            drop=drop or not (delay or rate or close),
            delay_ms=seconds_to_ms("delay", delay),
            bytes_per_s=rate,
            share=share,
        )
        return self._inject(fault, duration)

    @checks_arguments
    def request(
        self,
        api: str | None = None,
        *,
        error: str | int | None = 0,
        delay: float = 0,
        no_answer: bool = False,
        close: bool = False,
        after: bool = False,
        topic: TopicLike = "",
        partition: int | PartitionLike | None = None,
        client_id: str | None = None,
        first: int = 1,
        times: int = 0,
        share: float = 1,
        brokers: Brokers = (),
        duration: float | None = None,
    ) -> InjectedFault:
        """Respond to requests of an API with an error, late, or not at all; without `api`, to all.

        With `after`, the requests take effect first. `times` is the number of requests that fail,
        beginning with request number `first`. An error for a `topic`, or for one `partition` of it,
        leaves the rest of a request alone. `topic="orders-0"` means that partition, unless a topic
        has this name. The topic need not exist yet; a partition that it lacks causes a
        UserWarning."""
        from kcluster.wire.code_lookup import api_key, error_code  # noqa: PLC0415 - rarely needed

        topic = cast("str", topic)
        if isinstance(partition, TopicPartition):
            topic = topic or partition.topic
            partition = partition_number(topic, partition)
        fault = RequestFault(
            brokers=_ids(brokers),
            api=None if api is None else api_key(api),
            topic=topic,
            partition=cast("int | None", partition),
            client_id=client_id,
            error=error_code(str(error)) if error else 0,
            delay_ms=seconds_to_ms("delay", delay),
            no_answer=no_answer,
            close=close,
            after=after,
            first=first,
            times=times,
            share=share,
        )
        return self._inject(fault, duration)

    @checks_selection
    def disk(
        self,
        *brokers: Brokers,
        full: bool = False,
        slow: float = 0,
        error: str = "",
        topic: TopicLike = "",
        duration: float | None = None,
    ) -> InjectedFault:
        """Fill, slow down or break the disks of these brokers; without ids, of all.

        `slow` is how much longer each write takes, and `error` a name such as EIO. When the fault
        ends, brokers whose logs have failed are restarted."""
        fault = DiskFault(
            _ids(brokers), full, error.upper(), seconds_to_ms("slow", slow), cast("str", topic)
        )
        return self._inject(fault, duration)


def _ids(brokers: object) -> list[int]:
    """Return the ids to which the checks of arguments have converted these brokers."""
    return list(cast("Iterable[int]", brokers))


def _format_link_side(side: Side) -> str:
    return ",".join(map(str, cast("list[int | str]", side)))
