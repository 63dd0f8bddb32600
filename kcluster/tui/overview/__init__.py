"""This package computes and draws the parts of the page Overview.

broker_cards        draws a card for each broker
broker_table        draws the brokers as a table, where cards have no room
broker_figures      has the graphs and figures that both of them show
broker_states       draws the states of the brokers in one line, for the other pages
broker_lag_history  remembers the lag of a broker, and when it was killed or started
traffic_history     computes the traffic and the CPU share of each second from counters
write_rates         computes how fast the log of a partition grows
topic_sizes         adds up the logs of each broker by topic
partition_matrix    draws the partitions, with a cell for each replica
matrix_layout       chooses the columns of that matrix
partition_rows      decides which partitions are shown, and in which order
segment_bar         draws the log of one replica as a bar of segments
group_panel         draws the consumer groups that lag most
event_panel         draws the last events
status_lines        draws the health of the cluster, the coordinator and the load
load_figures        keeps the figures of checked loads
"""
