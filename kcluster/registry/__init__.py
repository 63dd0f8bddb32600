"""This package has a schema registry with Confluent's REST interface, and a client for it.

formats/        the schemas and values of Avro, JSON Schema and Protobuf

The server
subjects        the state, which changes only by replaying records: begin here
records         the keys and values in the topic `_schemas`
parsed_schemas  parses schemas with their references, and keeps the latest results
changes         decides which records a request writes
routes          the response to each request
request         reads the path, the parameters and the body of a request
errors          the error codes of the REST interface
topic           reads and appends records
store           keeps the state equal to the topic
server          the HTTP server
access          TLS, authentication and authorization of a cluster's own registry

The client
client          sends requests to any registry
retries         decides when a request is repeated
find_version    finds a version of a subject, or raises an error that names similar ones
schema_or_data  tells example data from JSON Schemas
schema_files    registers and checks files, together with those to which they refer
file_checks     compares files with earlier ones, and finds other subjects with their types
values          decodes and encodes the keys and values of records
record_serde    records with schemas, as `consume` prints and `produce` writes them
"""
