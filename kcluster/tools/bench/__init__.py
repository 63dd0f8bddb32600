"""Measures how fast a cluster accepts records: `kcluster bench`.

compare       measures one cluster, or two in turns: begin here
produce       sends record batches that were built in advance
topic         creates and deletes the topic
connection    opens the sockets of the measured requests
"""
