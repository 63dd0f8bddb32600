"""UnregisterBroker (key 64): remove a broker that will not return (KIP-631).

Version 0. A broker that runs or still has replicas is refused, where Kafka removes it. The
controller decides: see `core/controller/apis/unregister_broker.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
