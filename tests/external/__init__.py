"""Tests of `kcluster.external`."""
