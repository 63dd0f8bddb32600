"""AlterClientQuotas (key 49): set and remove quotas of users and client ids (KIP-546).

Versions 0-1. kcluster refuses some requests that Kafka accepts: entities of type `ip`, the quota
`controller_mutation_rate`, and rates that are not above zero, by which Kafka would divide. The
controller decides: see `core/controller/apis/alter_client_quotas.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
