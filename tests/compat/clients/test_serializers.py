"""The stock serializers of each language use the schema registry, and read each other's records.

A program gets the URL of the registry in place of a bootstrap address, and a JSON array of cases in
the variable CASES. It serializes ORDER for each case without `data`, and prints `data` and `id`
(the header `__value_schema_id`) in base64; for each other case, it prints the deserialized value.
The records pass through no broker, because the other tests of clients cover that.
"""

from __future__ import annotations

import base64
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest

from kcluster import Cluster
from tests.compat.clients import install, steps
from tests.compat.clients.releases import Release

pytestmark = [
    pytest.mark.compat(target="clients"),
    pytest.mark.timeout(install.INSTALL_S + steps.TIMEOUT_S),
]

RELEASES = {
    "python": Release(
        "confluent-kafka",
        "2.16.2",
        "python/confluent_serializers.py",
        ("confluent-kafka[avro,json,protobuf]==2.16.2",),
    ),
    "go": Release(
        "confluent-kafka-go",
        "2.15.0",
        "go/confluent_serializers.go",
        ("github.com/confluentinc/confluent-kafka-go/v2@v2.15.0",),
    ),
    "node": Release(
        "@confluentinc/schemaregistry",
        "1.10.1",
        "node/confluent_serializers.mjs",
        ("@confluentinc/schemaregistry@1.10.1",),
    ),
    # Confluent's serializers for Java are not on Maven Central. Flink's format for Avro is, and it
    # contains Confluent's client of the registry.
    "java": Release(
        "Flink",
        "2.1.0",
        "java/FlinkSerializers.java",
        (
            "org.apache.flink:flink-sql-avro-confluent-registry:2.1.0",
            "org.apache.flink:flink-core:2.1.0",
            "com.fasterxml.jackson.core:jackson-databind:2.21.2",
        ),
    ),
}

ORDER = {"id": 7, "item": {"name": "green tea"}}
"""Python refuses Avro data of 5 bytes or fewer, even if the id is in a header."""

AVRO_ITEM = {"type": "record", "name": "shop.Item", "fields": [{"name": "name", "type": "string"}]}
JSON_ITEM = {"type": "object", "properties": {"name": {"type": "string"}}}
PROTO_ITEM = 'syntax = "proto3";\npackage shop;\nmessage Item { string name = 1; }\n'
PROTO_ORDER = """syntax = "proto3";
package shop;
import "item.proto";
import "google/protobuf/timestamp.proto";
message Delivery {
  google.protobuf.Timestamp sent_at = 1;
  map<string, int64> counts = 2;
  optional string note = 3;
  oneof receiver { string street = 4; int32 locker = 5; }
}
message Order { int32 id = 1; Item item = 2; }
"""

Case = dict[str, Any]


def avro_order(item: object) -> str:
    fields = [{"name": "id", "type": "int"}, {"name": "item", "type": item}]
    return json.dumps({"type": "record", "name": "shop.Order", "fields": fields})


def json_order(item: object) -> str:
    return json.dumps({"type": "object", "properties": {"id": {"type": "integer"}, "item": item}})


def can(language: str, case: Case) -> bool:
    is_referenced_write = case["latest"] and "data" not in case
    is_plain_avro = case["format"] == "AVRO" and not case["header"] and not is_referenced_write
    return language != "java" or is_plain_avro


class Serializers:
    def __init__(self, url: str, folder: Path) -> None:
        self.url = url
        self._written: dict[str, list[Case]] = {}
        self._commands: dict[str, list[str]] = {}
        (folder / "item.proto").write_text(PROTO_ITEM)
        (folder / "order.proto").write_text(PROTO_ORDER)
        protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports"]
        subprocess.run([*protoc, "-oorder.bin", "order.proto"], cwd=folder, check=True)
        self._environment = os.environ | {
            "DESCRIPTORS": base64.b64encode((folder / "order.bin").read_bytes()).decode(),
            "AVRO": avro_order(AVRO_ITEM),
            "JSON": json_order(JSON_ITEM),
        }

    def request(self, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        with urlopen(Request(self.url + path, data, {"Content-Type": "application/json"})) as reply:
            return json.load(reply)

    def register_with_reference(self, topic: str, kind: str) -> int:
        name, item, order = {
            "AVRO": ("shop.Item", json.dumps(AVRO_ITEM), avro_order("shop.Item")),
            "JSON": ("item.json", json.dumps(JSON_ITEM), json_order({"$ref": "item.json"})),
            "PROTOBUF": ("item.proto", PROTO_ITEM, PROTO_ORDER),
        }[kind]
        self.request(f"/subjects/{name}/versions", {"schemaType": kind, "schema": item})
        references = [{"name": name, "subject": name, "version": 1}]
        body = {"schemaType": kind, "schema": order, "references": references}
        return int(self.request(f"/subjects/{topic}-value/versions", body)["id"])

    def run(self, language: str, cases: list[Case]) -> dict[str, Any]:
        if language not in self._commands:
            self._commands[language] = install.command(RELEASES[language])
        environment = self._environment | {"CASES": json.dumps(cases)}
        results = steps.results(self._commands[language], self.url, "-", environment=environment)
        assert "ended" not in results, results["ended"]
        return results

    def written_by(self, language: str) -> list[Case]:
        """Return the cases with what the serializers of a language wrote for them.

        With `latest`, a serializer takes a registered schema that has a reference. Otherwise it
        registers its own schema.
        """
        if language not in self._written:
            cases = [
                {"topic": f"{language}-{kind}-{way}", "format": kind}
                | {"latest": way == "latest", "header": way == "header"}
                for kind in ("AVRO", "JSON", "PROTOBUF")
                for way in ("own", "header", "latest")
            ]
            cases = [case for case in cases if can(language, case)]
            for case in cases:
                if case["latest"]:
                    self.register_with_reference(str(case["topic"]), str(case["format"]))
            results = self.run(language, cases)
            assert all(isinstance(result, dict) for result in results.values()), results
            self._written[language] = [case | results[str(case["topic"])] for case in cases]
        return self._written[language]


@pytest.fixture(scope="module")
def serializers(live_home: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Serializers]:
    with Cluster(brokers=1, schema_registry=True) as cluster:
        yield Serializers(cluster.schema_registry_url, tmp_path_factory.mktemp("serializers"))


@pytest.mark.parametrize("writer", RELEASES)
@pytest.mark.parametrize("reader", RELEASES)
def test_a_deserializer_reads_what_a_serializer_wrote(
    reader: str, writer: str, serializers: Serializers
) -> None:
    cases = [case for case in serializers.written_by(writer) if can(reader, case)]
    assert [bool(case["id"]) for case in cases] == [case["header"] for case in cases]
    assert serializers.run(reader, cases) == {case["topic"]: ORDER for case in cases}


@pytest.mark.parametrize("language", ["python", "go", "node"])
def test_a_proto_file_has_one_id_as_text_and_from_each_serializer(
    language: str, serializers: Serializers
) -> None:
    """Python and Node.js send a descriptor, and Go sends a text that it prints from one."""
    serializers.written_by(language)
    own = serializers.request(f"/subjects/{language}-PROTOBUF-own-value/versions/latest")
    assert own["id"] == serializers.register_with_reference("text", "PROTOBUF"), own["schema"]
    assert serializers.request("/subjects/item.proto/versions") == [1]
