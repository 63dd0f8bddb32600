"""This package has `--postgres`: it gives each run a copy of the user's PostgreSQL database.

The package has these words of its own:

source     the user's database, which kcluster only copies and watches
template   the one copy of the source, from which all other copies are made
initial    a copy that stays unchanged, and shows what each run has begun with
creator    one command, as the server knows it: a number in the names of its copies, and a lock
leftover   a copy whose creator has been killed

Its files are below. Only the first five can be imported without psycopg.

option            turns the variables of the option into one dependency for each database
source            finds the database that a variable names, and the credentials for it
other_addresses   finds the other ways on which a program could reach the source
redirect          leads a relayed connection to the copy, and refuses all others
sql_errors        gives a statement an error on a healthy connection, also for --dependency
copies            makes the copies of one source, and drops them: begin here
connections       connects to the server, and explains why that fails
source_checks     refuses a source that cannot be copied, or whose copy would not be isolated
source_writes     finds the tables of the source that were written to during the test
properties        gives a copy the privileges and the settings of the source
ownership         marks the copies, and drops only databases with that mark
table_reader      reads what a run has changed in its copy
difference        finds the rows in which one table differs between two copies
catalog           reads the tables, keys and sequences of a database, and parses its values
"""
