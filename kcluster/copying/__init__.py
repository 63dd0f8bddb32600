"""Copies topics between any two Kafka clusters, for `kcluster copy`. It only reads the source.

task        what is copied of each topic, and how far it has come

The whole copy
run         the plan, and the order of the steps: begin here
request     the two clusters, and the options
topics      creates and alters the topics of the target; `settings` chooses their settings
groups      the committed offsets of consumer groups
rights      ACLs, and the users that the target lacks

Records
    records     `RecordCopy` copies, translates and compares the records of all topics: begin here
    partition   copies one partition; `beginning` chooses its first offset, `reading` reads and
                selects records, and `packing` makes the batches for the target
    pairs       the offsets that are saved in the target; `resuming` goes on from them
    translation, comparison
                the target's offset for one of the source, and what differs between both sides
    work        runs the work of all partitions in one thread, with bounded memory
    link        sends the questions of partitions to a cluster, in the requests of `questions`

Schemas and masks
schemas     copies schemas with their ids from one registry to another
masks       reads the rule file, and applies it to the parts and fields of records
pseudonyms  the secret, and what replaces a single value
"""
