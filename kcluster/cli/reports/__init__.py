"""This package prints the progress and the results of operations for the commands.

verdict          the verdict of a load, in each format
copy             the plan, the progress and the result of `copy`
lesson           a lesson as plain text
process_change   what a kill, a stop, a pause or a start has done to the cluster
recovery         the progress of log recovery while brokers start
search_progress  the progress of `consume --grep`
settings         the settings of a topic or a group
share_group      the records in flight of a share group
start_plan       the changes that `up --dry-run` lists
streams_group    the topology and the tasks of a streams group
wait_reasons     the reason why a command waits
"""
