"""This package has what commands share to read their command line, to connect and to print.

Declaring and reading options:
command_loader         finds the module of a command
traits                 declares whether a command only reads, deletes data, or asks first
parameters             declares options and arguments, and reads their values
line_parts             tells the options of a command line from its values and arguments
single_dash            finds long options that were typed with one dash
numbers                reads the values that are numbers, sizes and durations
options                declares options that several commands have
broker_selectors       declares and parses the options that select brokers
start_options          declares the options of `up` and `run`
ineffective_configs    warns about topic configs that have no effect
option_defaults        takes option values from config files and environment variables

Choosing and using a cluster:
option_precedence      chooses the cluster when several places name one
cluster_guard          warns or refuses if the user has probably meant another cluster
connection_options     says how a command connects and authenticates to brokers
registry_options       says how a command authenticates to a schema registry
read_only_guard        refuses, announces or confirms a change of a cluster with a saved name
admin_access           opens an Admin, and turns its errors into messages for the user
supervisor_prestart    starts the supervisor before `up` has parsed its command line
signal_handlers        handles signals while a command runs

Printing and helping:
about                  has the texts of `kcluster --help` and `kcluster version`
output                 prints data to standard output, and notes and errors to standard error
printer                prints the result of a command as text or as JSON
table                  lays out a table without importing rich
spellings              rewrites the commands and options of other tools as ours
suggest                corrects wrong command lines
help_examples          finds the examples that an error prints if no line can be suggested
other_tool_commands    has the tables of the spellings of other tools
completion_candidates  finds what a shell offers for completion
"""
