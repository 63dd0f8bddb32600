"""Folds the events of a cluster into intervals with causes. See docs/internals/timeline.md.

timeline    applies each event once, and finds gaps, boots and stops of the cluster
intervals   the time from one event to another
processes   when each process served nobody
faults      when each fault was active
partitions  the leaders and ISRs of each partition, and when it took no writes
losses      which committed records an unclean election or recovery has lost
victims     the steps of one process, from a kill, a pause or a fault until it has recovered
outages     which changes belong to which kill, pause or fault
"""
