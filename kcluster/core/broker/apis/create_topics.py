"""CreateTopics (key 19): create topics.

Versions 2-7. Version 5 returns the settings of each new topic (KIP-525), 7 its id. The controller
decides: see `core/controller/apis/create_topics.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
