"""This package writes and reads records during faults of a real cluster, then checks each replica.

load/            writes and reads the records, and stores what happened to each: begin here
scenarios/       runs a file of timed faults while a load and a program of the user run
load_checks/     finds lost, duplicated and reordered records, and their causes
reports/         judges a run, and writes its report in each format
kill_run         watches all topics during the kills of `kill-broker`, and reports on them
kill_under_load  runs a load through the kills of `kill-broker --check`
recovery_outlook says how far a cluster will recover without a command
"""
