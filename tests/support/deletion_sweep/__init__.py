"""Runs everything that kcluster offers beside a lasting cluster, and finds out what it has lost.

lasting_cluster   fills the cluster, lists its data, and brings it back after a case
cases             the lines of bash, from the table of commands and from the pytest plugin
run               runs the cases in one setting, in namespaces of their own
"""
