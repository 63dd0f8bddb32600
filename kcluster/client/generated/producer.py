"""The methods of Producer that wait. `tests.client.generate` writes this file."""

from __future__ import annotations

from kcluster.client.producer_base import (
    CLOSE_S,
    ProducerBase,
)
from kcluster.client.runners.interrupts import (
    checked_and_shielded,
)
from kcluster.client.runners.threads import BlockingRunner
from kcluster.client_core.producer import (
    Delivery,
)


class ProducerMethods(ProducerBase, BlockingRunner):
    @checked_and_shielded
    def flush(self, timeout_s: float = CLOSE_S) -> bool:
        """Send all buffered records, and wait until each is acknowledged or has failed.

        Returns False when `timeout_s` was over first."""
        return self._run(self._impl_flush(timeout_s))

    @checked_and_shielded
    def wait(self, delivery: Delivery, timeout_s: float = CLOSE_S) -> Delivery:
        """Wait until this record is acknowledged.

        Raises ApiError when it failed, and REQUEST_TIMED_OUT after `timeout_s`: the record may then
        have been written or not."""
        return self._run(self._impl_wait(delivery, timeout_s))
