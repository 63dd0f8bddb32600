"""The processes of a cluster, from start to exit. Begin with `supervisor.py`.

    supervisor --fork--> zygote --double fork--> coordinator, broker 1, broker 2, ...

On Linux, the supervisor is a subreaper (prctl(2)), so the kernel makes it the parent of each server
that the zygote has forked. It therefore receives their exit statuses. When the supervisor ends, the
kernel ends the servers, too. On other systems, the zygote does both: see `zygote.py`.

Start of a cluster
    launch          starts a supervisor process
    startup         the supervisor's side of that: reads the request, and reports progress
    workdir         the directory of a cluster, with cluster.json
    directories     decides which directory a cluster uses; links lead there from its name, and
                    mounts tells whether its disk is mounted
    broker_ports    the ids, ports and racks of the brokers; ports reserves the ports
    registry_port   the port and the listening sockets of the schema registry
    listeners       the sockets of each broker
    sockets         the directory with unix sockets
    schemas         registers the files of `--schemas` when the cluster is up
    temporary       the directories of ephemeral clusters

Supervisor
    supervisor      starts, watches and stops the server processes
    server_process  the state of one server process, and whether it is restarted
    waiting         lets tasks wait for the next change of a process
    metadata_requests
                    asks the coordinator about the partitions
    control_server  receives the commands of clients; commands carries them out
    event_texts     describes events; journal writes them to disk
    deletion_watch  notices when sockets or the cluster's directory are deleted
    compactors      starts compactor processes
    registry_process
                    starts, watches and ends the schema registry
    small_files     replaces small files atomically, and opens log files
    power_failure   takes unsynced data from a process that has ended
    snapshots       saves and restores the state of the cluster; snapshot_files has the files

Servers
    zygote          forks the server processes; spawner is the supervisor's side of it
    server          the common part of all server processes
    broker, coordinator, compactor, registry
    shutdown_marker whether a broker may have lost records when it last ended
    inherited       undoes what a process inherits from the program that has started the cluster
    recovering      reports the progress of log recovery
    lean_start      makes each process import less, and so start faster

Other processes
    worker          calls a function in a child process, such as a load or a scenario

Commands without a supervisor
    check_machine, check_cluster   the checks of `kcluster doctor`
    force                          kills a cluster whose supervisor does not respond
"""
