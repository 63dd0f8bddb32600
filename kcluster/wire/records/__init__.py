"""Record batches have the same bytes in requests, between brokers and on disk.

Batches
    batches             builds, checks and reads them: begin here
    batch_header        names the fields of their headers
    record_summaries, batch_rewriting
                        read only what is needed: offsets and timestamps; keys for compaction
    compression         Kafka's codecs; `streaming_compression` saves memory on large batches
    markers             the markers that end transactions
    search              finds the records that contain a text
    schema_ids          tells whether encoded records name a schema

The records of internal topics
    group_records, consumer_group_records, share_group_records, streams_group_records
                        those of `__consumer_offsets`, for each kind of group
    share_state_records those of `__share_group_state`
    transaction_records those of `__transaction_state`
    latest_records      finds the last record of each key
"""
