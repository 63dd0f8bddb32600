"""CreatePartitions (key 37): add partitions to existing topics.

Versions 0-3. The controller decides: see `core/controller/apis/create_partitions.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
