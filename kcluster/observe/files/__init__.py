"""This package reads and checks the files of a cluster.

segments             the segment files of each replica: `kcluster segments`
partition_names      the partitions that a name stands for: `kcluster events` and `kcluster why`
dump                 the content of any file: `kcluster dump-segment`
dump_log             the batches and records of a segment
verify               a check of all files of a cluster: `kcluster verify`
verify_target        the cluster that it checks, found by its name
verify_log           a check of one replica
verify_transactions  a check of its transaction indexes
verify_compacted     a comparison of the replicas of a compacted topic
checked_replica      a replica that is checked, and the damage found in it
stored_replicas      the offsets and segments of the replicas of a broker that does not run
"""
