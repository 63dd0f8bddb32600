"""IncrementalAlterConfigs (key 44): change settings of topics, brokers and groups (KIP-339).

Versions 0-1. The controller decides: see `core/controller/apis/incremental_alter_configs.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
