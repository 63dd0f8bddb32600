"""A schema registry with the REST interface of Confluent's, and a client for any such registry.

Server

Client
client        requests to any registry
schema_files  registers and checks files, together with those to which they refer
values        decodes and encodes the keys and values of records
"""
