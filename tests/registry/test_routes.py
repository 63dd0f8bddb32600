"""The routes and their rules. RP and KP name issues of Redpanda and karapace, SR of Confluent."""

from __future__ import annotations

import hashlib
import json
import uuid
from typing import Any

import pytest

from kcluster.registry.errors import RegistryError
from kcluster.registry.records import NUMBER_MAX
from tests.support.registry.in_memory import InMemory, answer_to, record, refers

A = record("a")
AB = record("a", "b?")


@pytest.fixture
def registry() -> InMemory:
    """The subject s has the versions 1 and 2, with the ids 1 and 2."""
    in_memory = InMemory()
    assert [in_memory("POST /subjects/s/versions", body) for body in (A, AB)] == [
        {"id": 1},
        {"id": 2},
    ]
    return in_memory


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("GET /", {}),
        ("GET /subjects/", ["s"]),
        ("GET /subjects?deleted=False&deleted_only=False&subjectPrefix=:*:", ["s"]),
        ("GET /subjects?subjectPrefix=t", []),
        ("GET /subjects?offset=x", 400),
        ("GET /contexts", ["."]),
        ("GET /contexts/./subjects/:.:s/versions", [1, 2]),
        ("GET /subjects/s/versions?offset=1&limit=1", [2]),
        ("GET /subjects/s/versions?limit=0", [1, 2]),
        ("GET /subjects/t/versions", 40401),
        ("GET /subjects/t/versions/latest", 40401),
        ("GET /subjects/s/versions/3", 40402),
        ("GET /subjects/s/versions/0", 42202),
        ("GET /subjects/s/versions/2147483648", 42202),
        ("GET /subjects/s/versions/1/referencedby", []),
        ("GET /subjects/%FF/versions", 400),
        ("GET /schemas/types", ["AVRO", "JSON", "PROTOBUF"]),
        ("GET /schemas/ids/3", 40403),
        ("GET /schemas/ids/x", 40403),
        ("GET /schemas/guids/x", 40403),
        ("GET /schemas/ids/2/versions", [{"subject": "s", "version": 2}]),
        ("GET /schemas/ids/2/subjects", ["s"]),
        ("GET /config", {"compatibilityLevel": "BACKWARD"}),
        ("GET /config/s", 40408),
        ("GET /config/s?defaultToGlobal=True", {"compatibilityLevel": "BACKWARD"}),
        ("GET /mode", {"mode": "READWRITE"}),
        ("GET /mode/s", 40409),
        ("DELETE /config/s", 40401),
        ("DELETE /mode/s", 40401),
        ("PUT /config", 42203),
        ("PUT /mode", 42204),
        ("PUT /subjects", 405),
        ("POST /subjects/s/versions", 42201),
        ("GET /associations/resources/-/orders?resourceType=topic", 404),
        pytest.param("GET /associations/resources//orders", 404, id="SR 4118"),
        pytest.param("GET /subjects/t/versions/1/referencedby", 40401, id="RP 12892"),
    ],
)
def test_a_request_without_a_body_gets_this_response(
    registry: InMemory, line: str, expected: Any
) -> None:
    assert registry(line) == expected


def test_a_schema_is_found_by_id_version_guid_and_text(registry: InMemory) -> None:
    text = registry("GET /schemas/ids/2/schema").decode()
    latest = {"subject": "s", "version": 2, "id": 2, "schema": text}
    assert registry("GET /subjects/s/versions/latest") == registry("POST /subjects/s", AB) == latest
    assert registry("GET /schemas?latestOnly=true") == [latest]
    assert registry("GET /subjects/s/versions/-1/schema").decode() == text
    assert registry("GET /schemas/ids/2?fetchMaxId=true") == {"schema": text, "maxId": 2}
    guid = uuid.UUID(bytes=hashlib.md5(text.encode()).digest())
    assert registry(f"GET /schemas/guids/{guid}") == {"schema": text}
    assert registry("POST /subjects/s", record("c")) == 40403


def test_new_fields_go_only_to_clients_that_accept_them_kp_435(registry: InMemory) -> None:
    assert registry("POST /subjects/s/versions", A) == {"id": 1}
    response = registry("POST /subjects/s/versions", A, is_new=True)
    assert response.keys() == {
        "id",
        "version",
        "guid",
        "subject",
        "schema",
        "schemaType",
        "deleted",
    }


def test_a_schema_that_is_registered_twice_has_one_version_rp_16213_kp_442(
    registry: InMemory,
) -> None:
    before = len(registry.log)
    spaced = {"schema": json.dumps(json.loads(A["schema"]), indent=3, sort_keys=True)}
    assert registry("POST /subjects/s/versions", spaced) == {"id": 1}
    assert len(registry.log) == before
    assert registry("POST /subjects/other/versions", spaced) == {"id": 1}


def test_null_and_unknown_fields_are_accepted_rp_23038(registry: InMemory) -> None:
    nulls = dict.fromkeys(["metadata", "ruleSet", "references", "schemaType", "id", "version", "x"])
    assert registry("POST /subjects/s/versions/?normalize=False", A | nulls) == {"id": 1}


def test_a_subject_can_have_a_slash_kafka_ui_1995(registry: InMemory) -> None:
    assert registry("POST /subjects/a%2Fb.proto/versions", A) == {"id": 1}
    assert registry("GET /subjects") == ["a/b.proto", "s"]
    assert registry("POST /subjects/a%0Ab/versions", A) == 42208
    assert registry(f"POST /subjects/{'x' * 1001}/versions", A) == 42208


def test_normalizing_makes_schemas_with_another_order_the_same(registry: InMemory) -> None:
    first = {"schemaType": "JSON", "schema": '{"type":"string","title":"t","minLength":1}'}
    second = {"schemaType": "JSON", "schema": '{"title":"t","type":"string","minLength":1}'}
    assert registry("POST /subjects/j/versions", first) == {"id": 3}
    assert registry("POST /subjects/j", second) == 40403
    assert registry("POST /subjects/j?normalize=true", second)["id"] == 3
    assert registry("PUT /config/j", {"normalize": True}) == {"normalize": True}
    assert registry("POST /subjects/j/versions", second) == {"id": 3}


@pytest.mark.parametrize(
    ("line", "body", "reason"),
    [
        ("GET /contexts/.dev/subjects", None, "contexts"),
        ("POST /subjects/:.dev:s/versions", A, "contexts"),
        ("GET /schemas/ids/1?subject=:.dev:", None, "contexts"),
        ("POST /subjects/s/versions", A | {"ruleSet": {"domainRules": [{}]}}, "rules"),
        ("PUT /config", {"defaultRuleSet": {"domainRules": [{}]}}, "rules"),
        ("POST /subjects/s/versions", A | {"metadata": {"properties": {"a": "b"}}}, "metadata"),
        ("POST /subjects/s/versions", A | {"schemaTagsToAdd": [{"tags": ["PII"]}]}, "tags"),
        ("POST /subjects/s/versions", A | {"schemaTagsToRemove": [{"tags": ["PII"]}]}, "tags"),
        ("GET /subjects/s/metadata?key=a&value=b", None, "metadata"),
        ("POST /subjects/s/versions/1/tags", {"newVersion": 3}, "metadata"),
        ("PUT /config/s", {"compatibilityLevel": "FULL", "normalize": True}, "compatibilityLevel"),
        ("POST /exporters", None, "exporters"),
        ("POST /subjects/s/versions", {"schema": {"type": "int"}}, r"Expected `str.*\$.schema"),
        ("POST /subjects/s/versions", A | {"schemaType": "XML"}, "'XML' is none of AVRO"),
        ("POST /subjects/s/versions", {"schema": " " * (1 << 20) + '"int"'}, "limit is 1,048,576"),
    ],
)
def test_a_refusal_with_422_names_its_reason(
    registry: InMemory, line: str, body: object, reason: str
) -> None:
    with pytest.raises(RegistryError, match=reason) as raised:
        answer_to(registry, line, body)
    assert raised.value.http_status == 422


@pytest.mark.parametrize("path", ["/config", "/config/s"])
@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("compatibilityPolicy", "LENIENT"),
        ("compatibilityPolicy", "LOGICAL"),
        ("alias", "t"),
        ("compatibilityGroup", "major"),
        ("defaultMetadata", {"properties": {"a": "b"}}),
        ("overrideRuleSet", {"domainRules": [{}]}),
        ("overrideMetadata", {"properties": {"a": "b"}}),
    ],
)
def test_a_setting_that_would_change_results_is_refused_by_name(
    registry: InMemory, path: str, name: str, value: object
) -> None:
    before = len(registry.log)
    with pytest.raises(RegistryError, match=name) as raised:
        answer_to(registry, f"PUT {path}", {"compatibility": "FULL", name: value})
    assert raised.value.http_status == 422
    assert len(registry.log) == before


@pytest.mark.parametrize("path", ["/config", "/config/s"])
@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("validateFields", True),
        ("validateNewSchemas", False),
        ("validateRules", True),
        ("aliasForDeks", "t"),
        ("subject", "s"),
        ("settingOfTheFuture", False),
    ],
)
def test_a_harmless_setting_does_not_keep_the_level_from_being_set(
    registry: InMemory, path: str, name: str, value: object
) -> None:
    registry(f"PUT {path}", {"compatibility": "FULL", name: value})
    assert registry(f"GET {path}") == {"compatibilityLevel": "FULL"}


@pytest.mark.parametrize(
    "settings",
    [
        dict.fromkeys(["alias", "compatibilityPolicy", "validateNewSchemas", "defaultRuleSet"]),
        {"alias": "", "compatibilityPolicy": "", "defaultMetadata": {}, "unknown": False},
        {"compatibilityPolicy": "strict", "validateFields": False, "validateNewSchemas": True},
        {"validateRules": True},
        {"validateRules": False},
        {"compatibilityLevel": "BACKWARD"},
    ],
)
def test_settings_that_ask_for_nothing_new_are_accepted(
    registry: InMemory, settings: dict[str, object]
) -> None:
    body = {"compatibility": "FULL"} | settings
    assert registry("PUT /config/s", body) == {"compatibility": "FULL"}


def test_a_client_may_send_back_the_settings_that_it_has_read(registry: InMemory) -> None:
    body = registry("GET /config") | {"normalize": True}
    assert registry("PUT /config", body) == {"normalize": True}


@pytest.mark.parametrize("body", [b"{", b"\xff", b'{"x":' + b"[" * 100_000], ids=len)
def test_a_body_that_is_no_json_is_a_bad_request(registry: InMemory, body: bytes) -> None:
    assert registry("POST /subjects/s/versions", body) == 400


# --- levels


@pytest.mark.parametrize(
    ("level", "accepted"),
    [
        ("NONE", "adds_required drops_default drops_first has_nothing"),
        ("BACKWARD", "drops_default drops_first has_nothing"),
        ("BACKWARD_TRANSITIVE", "drops_first has_nothing"),
        ("FORWARD", "adds_required drops_default drops_first"),
        ("FORWARD_TRANSITIVE", "adds_required drops_default"),
        ("FULL", "drops_default drops_first"),
        ("FULL_TRANSITIVE", ""),
    ],
)
def test_each_level_accepts_its_changes(level: str, accepted: str) -> None:
    registry = InMemory()
    registry("PUT /config", {"compatibility": "NONE"})
    for earlier_body in (record("a", "k"), record("a?", "k", "b?")):
        registry("POST /subjects/s/versions", earlier_body)
    assert registry("PUT /config/s", {"compatibility": level.lower()}) == {"compatibility": level}
    candidates = {
        "adds_required": record("a", "k", "c"),
        "drops_default": record("a", "k", "b"),
        "drops_first": record("k"),
        "has_nothing": record(),
    }
    for name, body in candidates.items():
        fits = name in accepted.split()
        assert registry("POST /compatibility/subjects/s/versions", body) == {"is_compatible": fits}
        assert (registry.compacted()("POST /subjects/s/versions", body) != 40901) == fits


def test_a_verbose_check_gives_reasons_kp_454(registry: InMemory) -> None:
    response = registry(
        "POST /compatibility/subjects/s/versions/1?verbose=true", record("a", "added")
    )
    [reason] = response["messages"]
    assert "version 1" in reason and "added" in reason
    assert registry("POST /compatibility/subjects/t/versions/latest", A) == {"is_compatible": True}
    assert registry("POST /compatibility/subjects/s/versions/3", A) == 40402
    assert registry("POST /subjects/s/versions", {"schemaType": "JSON", "schema": "{}"}) == 40901


# --- deletes


def test_a_version_is_deleted_softly_and_then_for_good(registry: InMemory) -> None:
    assert registry("DELETE /subjects/s/versions/2?permanent=true") == 40407
    assert registry("DELETE /subjects/s/versions/latest") == 2
    assert registry("DELETE /subjects/s/versions/2") == 40406
    assert registry("GET /subjects/s/versions/2") == 40402
    assert registry("GET /subjects/s/versions?deletedOnly=true") == [2]
    assert registry("POST /subjects/s?deleted=true", AB)["version"] == 2
    assert "schema" in registry("GET /schemas/ids/2")
    assert registry("DELETE /subjects/s/versions/2?permanent=true") == 2
    assert registry("GET /schemas/ids/2") == 40403


def test_a_subject_is_deleted_softly_and_then_for_good_with_its_level(registry: InMemory) -> None:
    registry("PUT /config/s", {"compatibility": "FULL"})
    assert registry("DELETE /subjects/s?permanent=true") == 40405
    assert registry("DELETE /subjects/s") == [1, 2]
    assert registry("DELETE /subjects/s") == 40404
    assert registry("GET /config/s") == {"compatibilityLevel": "FULL"}
    assert (registry("GET /subjects"), registry("GET /subjects?deletedOnly=true")) == ([], ["s"])
    assert registry("DELETE /subjects/s?permanent=true") == [1, 2]
    assert (registry("DELETE /subjects/s"), registry("GET /config/s")) == (40401, 40408)


def test_a_level_stays_until_the_last_version_is_deleted_for_good(registry: InMemory) -> None:
    registry("PUT /config/s", {"compatibility": "FULL"})
    for version in ("1", "2", "1?permanent=true", "2?permanent=true"):
        assert registry("GET /config/s") == {"compatibilityLevel": "FULL"}
        registry(f"DELETE /subjects/s/versions/{version}")
    assert registry("GET /config/s") == 40408


def test_registering_after_deletes_lists_a_new_version_rp_18561(registry: InMemory) -> None:
    registry("DELETE /subjects/s")
    assert registry("POST /subjects/s/versions", A) == {"id": 1}
    assert (
        registry("GET /subjects/s/versions")
        == registry.compacted()("GET /subjects/s/versions")
        == [3]
    )


# --- references


def test_a_schema_cannot_be_deleted_while_another_refers_to_it(registry: InMemory) -> None:
    outer = record("x:In", references=refers("In", version=-1))
    assert registry("POST /subjects/out/versions", outer) == 42201
    registry("POST /subjects/In/versions", record("a", name="In"))
    assert registry("POST /subjects/out/versions", outer) == {"id": 4}
    assert registry("GET /schemas/ids/4")["references"] == refers("In")
    assert registry("GET /subjects/In/versions/1/referencedby") == [4]
    assert registry("DELETE /subjects/In") == registry("DELETE /subjects/In/versions/1") == 42206
    assert registry("DELETE /subjects/out") == registry("DELETE /subjects/In") == [1]
    assert registry("POST /subjects/out/versions", record("x:In", references=refers("In"))) == 42201
    assert registry("DELETE /subjects/In?permanent=true") == 42206


def test_a_field_that_is_added_in_a_referenced_schema_is_found_rp_29611(registry: InMemory) -> None:
    registry("PUT /config/In", {"compatibility": "NONE"})
    for fields in (["a"], ["a", "b"]):
        registry("POST /subjects/In/versions", record(*fields, name="In"))
    assert registry("POST /subjects/o/versions", record("x:In", references=refers("In"))) == {
        "id": 5
    }
    newer = record("x:In", references=refers("In", version=2))
    assert registry("POST /subjects/o/versions", newer) == 40901


def test_a_version_that_was_replaced_is_parsed_again(registry: InMemory) -> None:
    check = "POST /compatibility/subjects/s/versions/1"
    assert registry(check, record("c")) == {"is_compatible": False}
    registry("DELETE /subjects/s")
    registry("DELETE /subjects/s?permanent=true")
    registry("POST /subjects/s/versions", record("c"))
    assert registry(check, record("c")) == {"is_compatible": True}


# --- modes


def test_a_read_only_registry_refuses_changes_and_still_finds_schemas(registry: InMemory) -> None:
    assert registry("PUT /mode", {"mode": "READONLY"}) == {"mode": "READONLY"}
    assert registry("POST /subjects/s/versions", A) == {"id": 1}
    assert registry("POST /subjects/t/versions", A) == registry("DELETE /subjects/s") == 42205
    assert registry("PUT /config", {"compatibility": "NONE"}) == 42205
    registry("PUT /mode/t", {"mode": "READWRITE"})
    assert registry("POST /subjects/t/versions", A) == {"id": 1}
    assert registry("DELETE /mode/t") == {"mode": "READWRITE"}
    assert registry("GET /mode/t?defaultToGlobal=true") == {"mode": "READONLY"}


def test_an_import_keeps_id_version_and_text_and_replaces_nothing(registry: InMemory) -> None:
    new = record("z", id=70, version=9)
    assert registry("POST /subjects/s/versions", new) == 42205
    assert registry("PUT /mode", {"mode": "IMPORT"}) == 42205
    assert registry("PUT /mode?force=true", {"mode": "IMPORT"}) == {"mode": "IMPORT"}
    assert [registry("POST /subjects/s/versions", new) for _ in range(2)] == [{"id": 70}] * 2
    assert registry("GET /subjects/s/versions/9")["schema"] == new["schema"]
    for refused in (record("y"), record("y", id=70), record("y", id=71, version=9)):
        assert registry("POST /subjects/s/versions", refused) == 42205
    registry("PUT /mode", {"mode": "READWRITE"})
    assert registry("POST /subjects/t/versions", record("y")) == {"id": 71}


def test_no_id_is_given_out_above_the_highest_that_a_record_can_name(registry: InMemory) -> None:
    registry("PUT /mode/t", {"mode": "IMPORT"})
    assert registry("POST /subjects/t/versions", record("y", id=NUMBER_MAX)) == {"id": NUMBER_MAX}
    assert registry("POST /subjects/u/versions", record("z")) == 42205


def test_the_format_resolved_writes_out_the_types_of_references(registry: InMemory) -> None:
    body = record("r:R", name="T", references=[{"name": "R", "subject": "s", "version": 1}])
    responses = [
        registry("POST /subjects/t/versions?format=resolved", body, is_new=True),
        registry("POST /subjects/t?format=resolved", body),
        registry("GET /schemas/ids/3?format=resolved"),
        registry("GET /subjects/t/versions/1?format=resolved"),
    ]
    types = [json.loads(response["schema"])["fields"][0]["type"] for response in responses]
    assert types == [json.loads(A["schema"])] * 4
    assert json.loads(registry("GET /schemas/ids/3")["schema"])["fields"][0]["type"] == "R"


@pytest.mark.parametrize("path", ["s/versions", "s/versions/latest", "new/versions"])
def test_a_verbose_check_calls_an_invalid_schema_incompatible(
    registry: InMemory, path: str
) -> None:
    line = f"POST /compatibility/subjects/{path}"
    invalid = record("a:Unknown")
    assert registry(line, invalid) == 42201
    response = registry(f"{line}?verbose=true", invalid)
    assert response["is_compatible"] is False and "Unknown" in response["messages"][0]


def test_each_reason_of_a_verbose_check_is_a_message(registry: InMemory) -> None:
    response = registry(
        "POST /compatibility/subjects/s/versions?verbose=true", record("a", "c", "d")
    )
    assert len(response["messages"]) == 2


def test_a_schema_that_is_registered_again_replaces_its_soft_deleted_version(
    registry: InMemory,
) -> None:
    registry("DELETE /subjects/s")
    assert registry("POST /subjects/s/versions", A) == {"id": 1}
    for copy in (registry, registry.compacted()):
        assert copy("GET /subjects/s/versions?deleted=true") == [2, 3]


def test_a_soft_deleted_version_stays_while_a_schema_refers_to_it(registry: InMemory) -> None:
    body = record("r:R", name="T", references=[{"name": "R", "subject": "s", "version": 1}])
    assert registry("POST /subjects/t/versions", body) == {"id": 3}
    assert [registry("DELETE /subjects/t"), registry("DELETE /subjects/s")] == [[1], [1, 2]]
    assert registry("POST /subjects/s/versions", A) == {"id": 1}
    assert registry("GET /subjects/s/versions?deleted=true") == [1, 2, 3]
