"""This package computes and draws the parts of the page Overview.

brokers           draws the brokers as cards, as a table, or in one line
partition_matrix  draws the partitions, with a column for the replicas of each broker
segment_bar       draws the log of one replica as a bar of segments
partition_rows    decides which partitions are shown, and in which order
event_panel       draws the last events
status_lines      draws the health of the cluster, the controller and the load
traffic_history   computes the traffic and the CPU share of each second from counters
load_figures      keeps the figures of checked loads
"""
