"""Copies topics between any two Kafka clusters, for `kcluster copy`. It only reads the source.

task        what is copied of each topic, and how far it has come

The whole copy

Records

Schemas and masks
schemas     copies schemas with their ids from one registry to another
masks       reads the rule file, and applies it to the parts and fields of records
pseudonyms  the secret, and what replaces a single value
"""
