"""This package keeps the directory of a cluster, and the files in it that are not Kafka's logs.

workdir                prepares the directory for a start, and writes cluster.json: begin here
locked_directory       locks the directory, decides whose its files are, and deletes the cluster
metadata_check         refuses a start with missing or old metadata
log_histories          lets the logs of a copy or a snapshot begin a history of their own
leftovers              removes the directories that ephemeral clusters have left over
journal                the journal of events on disk
journal_follower       collects the new events of the journal, across its rotations
snapshot_files         the snapshots of a cluster on disk
snapshot_sizes         notices when the segments of a snapshot have changed
certificates           the certificates that a cluster with TLS has
certificate_authority  makes those certificates and their keys
token_keys             the keys that sign the tokens of OAUTHBEARER
small_files            writes lock files and secrets, and opens log files
"""
