"""The requests and responses of Kafka's protocol: one file for each API, with the API's name.

Begin with `metadata.py`. The first lines of a file list what each version has added, such as
`7   leader_epoch (KIP-320)`. A message class has the fields of all versions, each with the versions
that contain it. The types of fields are in `wire/codec/types.py`. The key and the versions of a
message come from the row of its API in `wire/apis.py`.
"""
