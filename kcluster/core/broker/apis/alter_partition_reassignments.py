"""AlterPartitionReassignments (key 45): move partitions to other brokers (KIP-455).

Versions 0-1. In version 1 the request can forbid a change of the replication factor (KIP-860). The
controller decides: see `core/controller/apis/alter_partition_reassignments.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
