"""This package has `kcluster test-app`: does a program lose, duplicate or reorder records?

The program runs twice without faults, and then once for each trial, each time on a new cluster.
Each run records a history, and `checker/` judges the histories without any process.

The package has these words of its own:

reference   a run without faults; the checker looks up there what an input should give
portion     a part of the input that the program gets at once
result      a record, a request to the HTTP sink, a row of a table, or a line of --state
output      a topic, the HTTP sink, a table or the state: a place with results
row         a result that later input or a repetition changes
profile     what the first two references show of the program
scenario    one kind of failure, such as `hold-one`
trial       a scenario together with its target: a topic, a dependency or the commits
point       one request of one record, at which a fault can strike
sweep       the runs that make one point after the other fail in the same way
history     all that has happened in a run, without any judgement
ledger      which input records of a run are required, optional or forbidden
account     the reason for each result of a run; what has none is the remainder
obstacle    why a run does not show that the program has withstood its fault
finding     a loss, a duplicate or another problem, as the report names it

Its files are:

engine            runs the references, then the trials, and reports the verdict: begin here
trial_runner      runs the trials and the sweeps in parallel
schedule          estimates how long they take, and chooses their order
checker/          the histories, and the pure functions from them to a verdict
plan              what the user has asked for, and the records of the input files
shared_setup      what all runs share
reference_runs    runs the program without faults
trial_planning    chooses the trials, and divides the input around the fault of each
record_kinds      sorts the input into kinds that the program may treat differently
tracing           learns the requests that one record causes, which are the fault points
sweeps            fails one fault point after the other
scenario_steps/   which fault each scenario triggers, and at which moment
finishing         lets the program finish after a fault, as the rule for waiting says
run               one cluster with the program: starts it, gives it input, and waits for it
run_results       reads the results of a run from all its outputs
failed_start      explains why a program does not work without a fault
open_transactions watches or aborts the transactions that the program has left open
recorder          writes the history of a run
topic_results     reads the results in topics
result_pool       keeps equal results of all runs in memory only once
program_instance  one instance of the program, with its directory and its output
feeders           give the program its input, through topics or a command, and see what it has
                  committed
schemas           encodes the input and decodes the results, if the cluster has a schema registry
dependencies      the databases and HTTP services of a run, with their relays
dependency_options
                  reads the options that name a dependency, and checks its address
dependency_addresses/
                  finds the host, the port and the passwords in the address of a dependency
postgres/         gives each run a copy of the user's PostgreSQL database, and reads its tables
secret_mask       hides passwords and other secrets in what is printed or stored
relay             the TCP relay to a dependency, which holds, resets or refuses on demand
request_shapes    tells the requests to a dependency apart
request_selector  picks the request of a fault point, and its repetitions
http_sink         the HTTP service of --http-sink, whose requests are results
history_file      keeps the histories as a file for a bug report
report            the outcome as one value, which is also the JSON output
printing/         the progress, and the outcome as text, JUnit XML and HTML
"""
