"""This package defines the bytes that processes exchange or write to disk. It does no I/O.

messages/           the requests and responses of Kafka's protocol, one file for each API
codec/              encodes and decodes them
records/            record batches, and the records of internal topics
bus/                the messages between kcluster's own processes
apis                the APIs and versions that brokers support
offered_apis        those of them that each release of Apache Kafka has
error_responses     puts an error into the response to any request
code_lookup         finds APIs, errors and other codes by the names that people type
consumer_protocol   the subscriptions and assignments of classic consumer groups
acl, security       ACLs; the kinds of authentication and authorization that a cluster uses
certificate_names   reads the name of a certificate's subject
"""
