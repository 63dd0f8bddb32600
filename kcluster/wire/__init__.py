"""All formats of bytes that are sent between processes or written to disk. No I/O happens here.

Kafka's protocol
    apis, api_gaps      the APIs and versions that brokers support, and those that they do not
    messages/           the requests and responses, one file for each API
    message, frame      encode and decode messages, and the headers around them
    plan, types, encoding, decoding, source
                        generate the functions that do so, from the annotations of message classes

Record batches: the same bytes in requests, between brokers and on disk
    records             builds, checks and reads them: begin here
    batch_header        names the fields of their headers
    record_skim, record_walk, piecewise, compression, varint
                        read only what is needed, in parts when a batch is large
    record_search       finds the records that contain a text
    schema_ids          tells whether encoded records name a schema
    group_records, consumer_group_records, consumer_protocol
                        what the records of `__consumer_offsets` contain
    share_group_records, share_state_records
                        the records of share groups there, and those of `__share_group_state`
    latest_records      the last record of each key

Messages between kcluster's own processes
    bus                 between servers: registration, replication, metadata
    share_commands      from brokers to the share coordinator
    monitoring          requests for the state of a server
    sealing             before a snapshot of the cluster is saved
    clock_moves         when the clock of the cluster is moved forward
    cleanup             delete old segments and compact logs at once
    control, events     between the supervisor and its clients
"""
