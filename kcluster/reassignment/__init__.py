"""Moves replicas of partitions to other brokers.

plan        computes which broker gets which replicas, without I/O
carry_out   sends a plan to the cluster, waits for it, or cancels it
"""
