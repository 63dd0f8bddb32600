"""The error of a wait for a cluster that has ended without success."""

from kcluster.errors import TimedOut


class ClusterTimeout(TimedOut, TimeoutError):
    """The cluster did not reach a state in time. The message says what its state was, and why."""
