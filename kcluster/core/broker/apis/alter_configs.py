"""AlterConfigs (key 33): replace all settings of a resource by those in the request.

Versions 0-2. Kafka has replaced it by IncrementalAlterConfigs, because it removes every setting
that the request does not name. Older clients still use it. The controller decides: see
`core/controller/apis/alter_configs.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
