"""This package runs each kind of server process from its start to its exit.

server             the common part of all server processes: begin here
zygote             imports the code of the servers once, and forks each server
broker             the process of a broker
coordinator        the process of the controller
compactor          the process that carries out one compaction for a broker
registry           the process of the schema registry
authentication     gives a broker what it needs to authenticate clients
admin_user         creates the user `admin` in a cluster with authentication
recovery_progress  reports the progress of log recovery
shutdown_marker    tells whether a broker may have lost records when it last exited
"""
