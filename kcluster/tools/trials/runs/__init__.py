"""Runs the program once, on a cluster of its own, and records the history of that run.

run                one cluster with the program: starts it, gives it input, and waits for it
shared_setup       what all runs share
reference_runs     runs the program without faults
finishing          lets the program finish after a fault, as the rule for waiting says
run_results        reads the results of a run from all its outputs
failed_start       explains why a program does not work without a fault
open_transactions  watches or aborts the transactions that the program has left open
bypass_watch       finds a session of the program on a real database
recorder           writes the history of a run
result_pool        keeps equal results of all runs in memory only once
program_instance   one instance of the program, with its directory and its output
project_files      copies the user's project for an instance, and watches the linked files
feeders            give the program its input, and see what it has committed
schemas            encodes the input and decodes the results with the schema registry
"""
