"""Breaks a real cluster, and mends it by doing only what `kcluster status` prints.

cases    the kinds of faults, and their pairs and sequences
status   reads the text of `kcluster status`
clients  writes and reads with confluent-kafka, and finds lost records
run      takes a cluster through one case
figures  a second sweep, which compares the figures of `status` and the TUI with outside witnesses
lasting  a third sweep, which adds a second fault to a slow or frozen disk under load
"""
