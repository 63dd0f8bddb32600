"""Copies topics between any two Kafka clusters, for `kcluster copy` and `Cluster.copy`.

A copy only reads the source.

task        what is copied of each topic, and how far it has come

The whole copy
run         the plan, and the order of the steps: begin here
request     the two clusters, and the options
report      the plan, the progress and the result
topics      creates and alters the topics of the target; `settings` chooses their settings
groups      the committed offsets of consumer groups
transactions
            names the open transactions at which a copy ends
rights      ACLs, and the users that the target lacks

Records
    records     `RecordCopy` copies, translates and compares the records of all topics: begin here
    partition   copies one partition; `beginning` chooses its first offset, `reading` reads and
                selects records, and `packing` makes the batches for the target
    pairs       the offsets that are saved in the target; `resuming` goes on from them
    translation, comparison
                the target's offset for one of the source, and what differs between both sides

Schemas and masks
schemas     copies schemas with their ids from one registry to another; `schema_follower` repeats it
masks       checks the rules against the topics, and has them applied: begin here
    mask_rules      reads the rule file
    mask_records    decodes and encodes the parts of a record; `mask_fields` replaces their fields
    mask_search     finds the field of a rule in records of any shape
    mask_mistakes   finds the name that a rule was meant to have
    mask_versions   the fields of schema versions, and those that were renamed
    sampling        reads the records on which the plan tries the rules
    pseudonyms      the secret, and what replaces a single value
"""
