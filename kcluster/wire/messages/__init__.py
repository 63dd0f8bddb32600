"""Each file declares the request and the response of the Kafka API whose name it has.

Begin with `metadata.py`. The first lines of a file list what each version has added, such as
`7   leader_epoch (KIP-320)`. A message class has the fields of all versions, each with the versions
that contain it. The types of fields are in `wire/codec/types.py`. The key and the versions of a
message come from the row of its API in `wire/apis.py`.
"""
