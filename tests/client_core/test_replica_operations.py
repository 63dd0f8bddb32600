"""The operations of Admin on replicas, with responses that the test makes up."""

from __future__ import annotations

import pytest

from kcluster.client_core.admin import SendRequest
from kcluster.client_core.replica_operations import describe_log_dirs
from kcluster.wire.messages.metadata import MetadataResponse, MetadataResponseBroker


def test_log_dirs_leave_out_a_silent_broker_once_the_cluster_no_longer_lists_it() -> None:
    operation = describe_log_dirs()
    next(operation)
    step = operation.send(MetadataResponse(brokers=[MetadataResponseBroker(node_id=3)]))
    assert isinstance(step, SendRequest) and step.broker == 3
    operation.send(None)  # The broker does not respond.
    operation.send(None)  # The pause is over.
    with pytest.raises(StopIteration) as end:
        operation.send(MetadataResponse(brokers=[]))
    assert end.value.value == []
