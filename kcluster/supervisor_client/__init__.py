"""This package finds a cluster of this user, and sends requests to its supervisor and servers.

find               finds a cluster by its name, and connects to its supervisor
directories        the way from the name of a cluster to its directory, for commands and for starts
ephemeral          creates and recognizes the directories of ephemeral clusters
deletion           decides whether a cluster's data may be deleted
entries            lists the entries of a cluster's directory that are ours
removal            deletes those entries
inherited_run      the variable with which `run` and `chaos run` lead a program to its cluster
mounts             tells whether the disk of a directory is mounted
cluster_file       reads cluster.json and the lock of a directory
saved_clusters     names for Kafka clusters that kcluster does not run
control            commands for the supervisor, and requests to the server processes
process_commands   kill, pause, start and stop, as users know them
cleanup            has the brokers delete old segments and compact logs at once
listener_options   parses the addresses on which brokers accept Kafka clients
sasl_mechanisms    parses the mechanisms with which Kafka clients authenticate
emulated_release   checks the release of Apache Kafka that a cluster is to be like
option_names       names the start options in errors, for `up`, `run` and `Cluster`
client_settings    what clients of other libraries need to connect as a user
settings_snippets  writes those settings in the language of the user's program
passwords          the files with the passwords of a cluster's users
"""
