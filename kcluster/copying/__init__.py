"""Copies topics between any two Kafka clusters, for `kcluster copy`. It only reads the source.

task        what is copied of each topic, and how far it has come

The whole copy

Records

Schemas and masks
"""
