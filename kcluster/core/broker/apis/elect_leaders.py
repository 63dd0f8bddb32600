"""ElectLeaders (key 43): elect leaders of partitions on request (KIP-183, KIP-460).

Versions 0-2. Version 0 elects only preferred leaders, and has no error for the whole request. The
controller decides: see `core/controller/apis/elect_leaders.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
