"""The codec encodes and decodes the messages of Kafka's protocol.

message             `encode` and `decode`: begin here
frame               the frames and headers around requests and responses
types               the types of the protocol, with which message classes declare their fields
fields              reads these declarations
encoding, decoding  generate one function for each class and version
source_builder      collects the source code of such a function, and compiles it
varint              integers of variable length
"""
