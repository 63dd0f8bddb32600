"""DescribeQuorum (key 55): the state of the metadata log and its replicas (KIP-595).

Versions 0-2. Version 1 adds times (KIP-836). Version 2 adds directory ids and the listeners of the
voters (KIP-853), which are both empty, because the controller has neither. kcluster has one
controller instead of a quorum, which alone knows the state: see
`core/controller/apis/describe_quorum.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
