"""UpdateFeatures (key 57): raise or lower the levels of features (KIP-584).

Versions 0-2. Version 1 adds dry runs (KIP-778). Up to version 1 the response also has a result for
each feature (KIP-1022). The controller decides: see `core/controller/apis/update_features.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
