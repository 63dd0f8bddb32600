"""A sweep that damages each file of one broker and of the coordinator, and then asks the cluster
what its clients get.

    filling     fills a cluster in two phases, and keeps the files of both
    cases       lists those files, and makes one case of each file and each kind of damage
    additions   adds backups and hidden files beside the entries of a real cluster
    judging     starts the cluster with the files of a case, and compares what clients get
    reading     reads all that clients can get
    client      sends the requests of Kafka's protocol, and repeats them
    cluster     says what the sweep needs of a cluster; `simulated` and `real` provide that
"""
