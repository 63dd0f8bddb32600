"""The operations that a client may carry out on a topic, a group or the cluster (KIP-430).

Responses have them as a bit field over Kafka's `AclOperation` codes. Handlers say what is possible,
as in a Kafka cluster without ACLs. `authorization/` then leaves out what the client may not do.
"""

from __future__ import annotations

from typing import Final

from kcluster.wire.acl import OPERATIONS, Resource

NOT_ASKED: Final = -(2**31)
"""The value of the field when the client did not request it."""


def _all_operation_bits(resource: Resource) -> int:
    return sum(1 << operation for operation in OPERATIONS[resource])


_TOPIC: Final = _all_operation_bits(Resource.TOPIC)
_GROUP: Final = _all_operation_bits(Resource.GROUP)
_CLUSTER: Final = _all_operation_bits(Resource.CLUSTER)


def topic_operations(is_asked: bool) -> int:
    return _TOPIC if is_asked else NOT_ASKED


def group_operations(is_asked: bool) -> int:
    return _GROUP if is_asked else NOT_ASKED


def cluster_operations(is_asked: bool) -> int:
    return _CLUSTER if is_asked else NOT_ASKED
