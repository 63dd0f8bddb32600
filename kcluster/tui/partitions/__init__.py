"""This package computes and draws what the page of one partition shows.

log_diagram     draws the logs of the replicas to scale
offset_axis     maps offsets to the columns of that picture
log_history     reads from events what has happened to the logs
segment_files   draws the table of a replica's segment files
files           reads the history and the segments of a partition from the cluster's directory
leader_reasons  says why the partition has its leader and its ISR
"""
