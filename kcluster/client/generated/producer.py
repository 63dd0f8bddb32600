"""The methods of Producer that wait. `tests.programs.generate` writes this file."""

# The arguments are converted before a method passes them on, which mypy cannot know.
# mypy: disable-error-code="arg-type"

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
    def flush(self, timeout: float = CLOSE_S) -> bool:
        """Send all buffered records, and wait until each is acknowledged or has failed.

        Returns False when `timeout` seconds were over first."""
        return self._run(self._impl_flush(timeout))

    @checked_and_shielded
    def wait(self, delivery: Delivery, timeout: float = CLOSE_S) -> Delivery:
        """Wait until this record is acknowledged.

        Raises ApiError when it failed, and REQUEST_TIMED_OUT after `timeout` seconds: the record
        may then have been written or not."""
        return self._run(self._impl_wait(delivery, timeout))
