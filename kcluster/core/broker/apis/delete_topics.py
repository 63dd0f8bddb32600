"""DeleteTopics (key 20): delete topics by name, from version 6 on also by id.

Versions 1-6. The controller decides: see `core/controller/apis/delete_topics.py`.
"""

from kcluster.core.broker.apis import forward_to_controller

handle = forward_to_controller
