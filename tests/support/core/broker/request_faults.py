"""Sets the request faults of a staged broker."""

from __future__ import annotations

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.wire.bus.faults import SetFaults
from kcluster.wire.bus.request_fault import RequestFault
from tests.support.core.broker.harness import Member


def set_faults(member: Member, *faults: RequestFault) -> None:
    member.receive(SUPERVISOR, SetFaults(1, dict(enumerate(faults, 1))))
