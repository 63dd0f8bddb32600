"""This package keeps the directory of a cluster, and the files in it that are not Kafka's logs.

workdir                locks the directory, and reads and writes cluster.json: begin here
directory_choice       decides which directory a cluster uses
cluster_symlinks       symbolic links from the name of a cluster to a directory elsewhere
mounts                 tells whether the disk of a directory is mounted
ephemeral              the directories of ephemeral clusters
journal                the journal of events on disk
snapshot_files         the snapshots of a cluster on disk
certificates           the certificates that a cluster with TLS has
certificate_authority  makes those certificates and their keys
token_keys             the keys that sign the tokens of OAUTHBEARER
small_files            replaces small files atomically, and opens log files
"""
