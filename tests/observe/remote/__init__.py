"""Tests of `kcluster.observe.remote`."""
