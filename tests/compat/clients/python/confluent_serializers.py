"""The serializers of confluent-kafka. `tests/compat/clients/test_serializers.py` describes the
cases."""

from __future__ import annotations

import json
import os
from base64 import b64decode, b64encode
from typing import Any

from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory
from lines import BOOTSTRAP, say

HEADER = "__value_schema_id"
ORDER = {"id": 7, "item": {"name": "green tea"}}

FILES = descriptor_pb2.FileDescriptorSet.FromString(b64decode(os.environ["DESCRIPTORS"]))
Order = message_factory.GetMessages(FILES.file)["shop.Order"]


def write(client: SchemaRegistryClient, case: dict[str, Any]) -> object:
    conf = {"auto.register.schemas": not case["latest"], "use.latest.version": case["latest"]}
    if case["header"]:
        conf["schema.id.serializer"] = header_schema_id_serializer
    context = SerializationContext(case["topic"], MessageField.VALUE, [])
    text = None if case["latest"] else os.environ.get(case["format"])
    if case["format"] == "AVRO":
        data = AvroSerializer(client, text, conf=conf)(ORDER, context)
    elif case["format"] == "JSON":
        data = JSONSerializer(text, client, conf=conf)(ORDER, context)
    else:
        data = ProtobufSerializer(Order, client, conf)(Order(**ORDER), context)
    header = dict(context.headers).get(HEADER, b"")
    return {"data": b64encode(data).decode(), "id": b64encode(header).decode()}


def read(client: SchemaRegistryClient, case: dict[str, Any]) -> object:
    headers = [(HEADER, b64decode(case["id"]))] if case["id"] else []
    record = b64decode(case["data"]), SerializationContext(case["topic"], "value", headers)
    if case["format"] == "AVRO":
        return AvroDeserializer(client)(*record)
    if case["format"] == "JSON":
        return JSONDeserializer(None, schema_registry_client=client)(*record)
    return json_format.MessageToDict(ProtobufDeserializer(Order, None, client)(*record))


for case in json.loads(os.environ["CASES"]):
    try:
        step = read if "data" in case else write
        say(case["topic"], step(SchemaRegistryClient({"url": BOOTSTRAP}), case))
    except Exception as error:
        say(case["topic"], f"error {error!r}")
