"""A schema registry with the REST interface of Confluent's, and a client for any such registry.

Server
    errors       the error codes of the REST interface
    records      the keys and values in the topic `_schemas`
    subjects     the state, which changes only by replaying those records: begin here
    parsed       parses schemas with their references, and keeps some
    changes      decides which records a request writes
    routes       the response to each request; `request` reads its path and its body
    topic        reads and appends records
    store        keeps the state equal to the topic
    server       HTTP
    access       TLS, authentication and ACLs of a cluster's own registry

Client
client        requests to any registry
find_version  a version of a subject, or an error that names similar ones
retries       when a request is repeated
data_files    tells example data from JSON Schemas
schema_files  registers and checks files, together with those to which they refer
file_checks   compares files with earlier ones, and finds other subjects with their types
values        decodes and encodes the keys and values of records
"""
