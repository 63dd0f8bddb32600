"""Keeps the disk of one broker slow or frozen under load, and adds a second fault.

cases     the disks, the second faults, and the time that each allows
load      steady writes and a consumer group of confluent-kafka, which give the expected answers
effects   compares what a command prints with what has become of the process
run       takes a cluster through one case
"""
