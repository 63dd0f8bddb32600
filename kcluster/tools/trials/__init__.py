"""This package has `kcluster test-app`: does a program lose, duplicate or reorder records?

The program runs twice without faults, and then once for each trial, each time on a new cluster.

engine            runs the references and the trials in parallel: begin here
plan              what the user has asked for, and the records of the input files
catalog           the table of trials, with all that other modules know of each
*_trials          the functions of the trials: which fault each triggers, and at which moment
trial_context     the steps of which trials consist: portions of the input, faults and waits
recovery          lets the program finish after a fault, with restarts, and waits for late results
reference_runs    runs the program without faults, and learns what it reads and writes
run               one cluster with the program: waits for it, kills it, and reads its results
program_instance  one instance of the program, with its directory and its output
dependencies      the databases and HTTP services of a run, with their relays
dependency_addresses
                  finds the host and the port in the address of a dependency
relay             the TCP relay to a dependency, which holds, resets or refuses on demand
http_sink         the HTTP service of --http-sink, whose requests are results
break_and_repair  runs the commands of --break and --repair
feeders           give the program its input, through topics or a command, and see what it has
                  committed
schemas           encodes the input and decodes the results, if the cluster has a schema registry
result_comparison learns which fields vary, and compares results with those of the references
dead_letters      finds the input records in dead letters
verdict           turns the differences into findings with a cause, and the findings into a verdict
causes            the cause of a finding, and its fix in the words of the program's library
report            the outcome as one value, which is also the JSON output
report_formats    the outcome as text, JUnit XML and HTML
"""
