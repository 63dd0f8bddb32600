"""Defines the error that is raised when a wait for a cluster times out."""

from kcluster.errors import TimedOut


class ClusterTimeout(TimedOut, TimeoutError):
    """The cluster did not reach a state in time. The message says what its state was, and why."""
