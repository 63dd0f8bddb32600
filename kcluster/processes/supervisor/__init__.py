"""The supervisor is the parent of all server processes, and carries out the commands of clients.

supervisor         starts, watches and stops the server processes: begin here
startup            reads the request to start a cluster, and reports the progress
spawner            has the zygote fork servers, and reports their exits
server_process     the state of one server process, and whether it is restarted
registry_process   starts, watches and stops the schema registry
compactors         starts compactor processes
waiting            lets tasks wait for the next change of a process
control_server     receives the commands of clients
commands           carries out those commands
metadata_requests  requests the cluster's metadata from the controller
faults             keeps the active faults, and sends them to the servers
power_failure      drops unsynced data of a process that has exited
advance_clock      moves the clock of the cluster forward
snapshots          saves and restores the state of the cluster
event_recorder     turns traces and the supervisor's own actions into events
installation       notices when the installed Python packages change
deletion_watch     notices when sockets, or the cluster's directory or files, are deleted
"""
