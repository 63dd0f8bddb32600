"""`kcluster schema`, authentication at a registry, and records with schemas on the command line."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.cli import main
from kcluster.cli.commands import produce
from kcluster.cli.framework import output
from kcluster.client_core.consumer_types import ConsumerRecord
from kcluster.errors import UsageError
from kcluster.registry.record_serde import RecordFormatter, make_encoding_line_parser
from kcluster.text_formats import jsonl
from kcluster.wire.records.batches import Record
from tests.support.cli.prompts import answer
from tests.support.client.secure_broker import SecureBroker
from tests.support.client.secure_broker import running as running_broker
from tests.support.registry.served import Registry, record, running

Run = Callable[[str], tuple[int, str, str]]

TEA = b"\0\0\0\0\1\x06tea"


@pytest.fixture
def registry() -> Iterator[Registry]:
    with running() as registry:
        registry.add("orders-value", record("Order", item="string"))
        registry.add("orders-key", "string")
        yield registry


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    return lambda line: (main.run(line.split()), *capsys.readouterr())


def test_check_names_each_incompatibility_and_exits_with_1(registry: Registry, run: Run) -> None:
    at = f"--registry {registry.url}"
    file = Path("orders-value.avsc")
    file.write_text(json.dumps(record("Order", item="int", paid="boolean")))
    code, printed, _ = run(f"schema check {file} {at}")
    assert (code, len(printed.splitlines())) == (1, 3)
    assert "item" in printed
    assert "paid" in printed
    code, _, refused = run(f"schema register {file} {at}")
    assert (code, refused.splitlines()[2:-1]) == (1, printed.splitlines()[1:])
    assert run(f"schema check {file} --subject other --allow-new {at}")[0] == 0
    file.write_text(json.dumps(record("Order")))
    assert json.loads(run(f"schema check {file} {at} -o json")[1])["is_compatible"] is True
    assert "registered as version 2 of orders-value" in run(f"schema register {file} {at}")[1]
    subjects = json.loads(run(f"schema ls {at} -o json")[1])["subjects"]
    assert [subject["version"] for subject in subjects] == [1, 2]
    assert json.loads(run(f"schema show orders-value {at}")[1]) == record("Order")
    assert "its versions are 1, 2" in run(f"schema show orders-value --version 3 {at}")[2]


def write(path: str, schema: object) -> None:
    Path(path).parent.mkdir(exist_ok=True)
    Path(path).write_text(json.dumps(schema))


def test_check_fails_if_it_should_have_compared(registry: Registry, run: Run) -> None:
    registry.add("lines-value", record("OrderLine"))
    write("Order.avsc", record("Order", item="int"))
    check = f"schema check Order.avsc --registry {registry.url}"
    code, printed, _ = run(check)
    assert (code, printed[0], "--subject orders-value" in printed) == (1, "✗", True)
    assert run(f"{check} --allow-new")[0] == 0
    assert run(f"{check} --subject order-value")[0] == 1
    assert run(f"{check} --subject order-value --allow-new")[0] == 0
    write("Refund.avsc", record("Refund"))
    code, printed, _ = run(check.replace("Order", "Refund"))
    assert (code, "is new" in printed) == (0, True)
    (file_report,) = json.loads(run(f"{check} -o json")[1])["files"]
    assert file_report["same_types"] == {"orders-value": ["shop.Order"]}
    code, printed, _ = run(f"{check} --existing -o json")
    assert (code, json.loads(printed)["is_compatible"]) == (1, False)
    write("Order.avsc", record("Order"))
    assert run(f"{check} --existing --subject orders-value")[0] == 0
    assert run(f"{check} --level FULL")[0] == 2


def test_check_compares_directories_without_a_registry(run: Run) -> None:
    for side, amount in (("old", "int"), ("new", "long")):
        write(f"{side}/Money.avsc", record("Money", amount=amount))
        write(f"{side}/orders-value.avsc", record("Order", price="shop.Money"))
        write(f"{side}/only-{side}.avsc", "string")
    check = "schema check new --against old"
    code, printed, _ = run(check)
    assert (code, printed.count("✓")) == (0, 2)
    assert "! new/only-new.avsc has no old file" in printed
    assert "! old/only-old.avsc has no new file" in printed
    assert json.loads(run(f"{check} -o json")[1])["only_old"] == ["old/only-old.avsc"]
    code, printed, _ = run(f"{check} --level full")
    assert (code, printed.count("cannot read new data")) == (1, 2)
    assert run("schema check old --against new")[0] == 1
    assert run("schema check old --against new --level FORWARD")[0] == 0
    assert [run(f"{check} {option}")[0] for option in ("--existing", "--level NONE")] == [1, 2]


def test_check_compares_two_files_and_fails_if_it_compares_nothing(run: Run) -> None:
    write("new/Order.avsc", record("Order", price="shop.Money"))
    assert "is not found" in run("schema check new --against new")[2]
    for side in ("old", "new"):
        write(f"{side}/Money.avsc", record("Money"))
    write("released", record("Order"))
    code, printed, _ = run("schema check new/Order.avsc --against released")
    assert (code, "price" in printed) == (1, True)
    write("other.json", {"type": "object"})
    assert "the old one has JSON" in run("schema check new/Order.avsc --against other.json")[1]
    for line in ("new/Order.avsc --against old", "new --against new", "new --against other.json"):
        code, _, errors = run(f"schema check {line}")
        assert (code, "nothing was compared" in errors) == (2, True), line


def test_files_that_are_left_out_are_named(registry: Registry, run: Run) -> None:
    for side in ("old", "new"):
        write(f"{side}/Money.avsc", record("Money"))
    write("new/example.json", {"amount": 5})
    at = f"--registry {registry.url}"
    for line in (f"check new {at}", f"register new {at}", "check new --against old"):
        assert run(f"schema {line}")[::2] == (0, "new/example.json is left out: it is no schema\n")


def test_delete_is_soft_unless_it_is_told_otherwise(registry: Registry, run: Run) -> None:
    registry.add("orders-value", record("Order"))
    delete = f"schema rm --registry {registry.url} -o json orders-value"
    assert "its versions are 1, 2" in run(f"{delete} --version 3 --permanent")[2]
    assert json.loads(run(f"{delete} --version 1")[1])["versions"] == [1]
    assert registry("GET /subjects/orders-value/versions") == [2]
    assert "schema" in registry("GET /schemas/ids/1")
    code, _, errors = run(f"{delete} --version 1")
    assert (code, "soft-deleted already" in errors) == (4, True)
    assert run(f"{delete} --version 1 --permanent")[0] == 0
    assert registry("GET /schemas/ids/1") == 40403
    assert json.loads(run(f"{delete} --permanent")[1])["versions"] == [2]
    assert registry("GET /subjects?deleted=true") == ["orders-key"]
    assert [run(delete + more)[0] for more in ("", " --permanent", " --if-exists")] == [4, 4, 0]
    assert run(f"schema rm orders-key --if-exists --registry {registry.url}/wrong")[0] == 4
    registry("PUT /mode", {"mode": "READONLY"})
    assert run(f"schema rm orders-key --if-exists --registry {registry.url}")[0] == 1


def test_delete_asks_for_a_saved_name(
    registry: Registry, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    with running_broker(SecureBroker(None, (), {})) as broker:
        run(f"top -b {broker.address} --save test --registry {registry.url}")
    answer(monkeypatch, "n\nn\ny\n")
    delete = "schema delete orders-key -c test"
    assert ": delete version 1 of subject orders-key?" in run(f"{delete} --version 1")[2]
    assert ": permanently delete all versions of" in run(f"{delete} --permanent")[2]
    assert len(registry("GET /subjects")) == 2
    monkeypatch.setenv("KCLUSTER_SCHEMA_DELETE_PERMANENT", "1")
    assert run(delete)[0] == 0
    assert registry("GET /subjects?deletedOnly=true") == ["orders-key"]


def test_config_shows_and_sets_levels(registry: Registry, run: Run) -> None:
    def shown(options: str) -> tuple[str, str]:
        config_json = json.loads(run(f"{config} {options} -o json")[1])
        return config_json["compatibility"], config_json["source"]

    config = f"schema config --registry {registry.url}"
    assert shown("--level full-transitive") == ("FULL_TRANSITIVE", "registry")
    assert shown("orders-key --level NONE") == ("NONE", "subject")
    assert shown("orders-value") == shown("") == ("FULL_TRANSITIVE", "registry")
    assert shown("orders-key --reset") == shown("orders-key --reset") == shown("")
    assert shown("--reset") == ("BACKWARD", "registry")
    assert [run(f"{config} {option}")[0] for option in ("orders", "orders --reset")] == [4, 4]
    assert "no subject orders yet" in run(f"{config} orders --level FULL")[2]
    assert [run(f"{config} --level {option}")[0] for option in ("fool", "FULL --reset")] == [2, 2]
    assert main.run([*config.split(), "", "--level", "NONE"]) == 2


def test_a_hint_repeats_the_registry_without_its_password(registry: Registry, run: Run) -> None:
    code, _, errors = run(f"schema show orders --registry {registry.url.replace('//', '//a:b@')}")
    assert (code, registry.requests[-1]) == (4, "a:b")
    assert "similar names: orders-key, orders-value" in errors
    assert errors.endswith(f"schema ls --registry {registry.url}\n")
    assert (
        "secret" not in run(f"schema ls --registy {registry.url.replace('//', '//a:secret@')}")[2]
    )


def test_a_registry_gets_only_a_password_that_is_meant_for_it(registry: Registry, run: Run) -> None:
    def sent(options: str, *lines: str) -> str:
        Path("c").write_text("\n".join([*kafka, *lines]))
        assert run(f"schema ls {options}")[::2] == (0, "")
        return registry.requests[-1]

    kafka = [
        "security.protocol=SASL_PLAINTEXT",
        "sasl.mechanism=PLAIN",
        "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required"
        ' username="kafka" password="k";',
    ]
    Path("p").write_text("secret\n")
    at = f"--registry {registry.url}"
    setting = f"schema.registry.url={registry.url}"
    info = "basic.auth.user.info=bo:x:y"
    assert sent(f"{at} --user al --password-file p") == ""
    assert sent(f"{at} --registry-user al --registry-password-file p") == "al:secret"
    assert sent("--client-config c", setting) == ""
    assert sent("--client-config c", setting, info) == "bo:x:y"
    assert (
        sent("--client-config c", setting, "basic.auth.credentials.source=SASL_INHERIT")
        == "kafka:k"
    )
    assert sent(f"--client-config c {at}", f"{setting}/other", info) == ""


def test_a_saved_name_has_the_registry_but_no_secret(registry: Registry, run: Run) -> None:
    Path("p").write_text("secret\n")
    with running_broker(SecureBroker(None, (), {})) as broker:
        save = f"top -b {broker.address} --save prod --registry"
        assert "not saved" in run(f"{save} {registry.url.replace('//', '//al:secret@')}")[2]
        assert "secret" not in Path("home/.saved/prod.json").read_text()
        run(f"{save} {registry.url} --registry-user al --registry-password-file p")
    assert "orders-value" in run("schema ls -c prod")[1]
    assert registry.requests[-1] == "al:secret"
    run(f"schema ls -c prod --registry {registry.url}")
    assert registry.requests[-1] == ""


def test_json_lines_add_what_is_decoded_and_can_be_written_back(
    registry: Registry, capsys: pytest.CaptureFixture[str]
) -> None:
    formatter = RecordFormatter(registry.client, output.note)
    tp = TopicPartition("orders", 0)
    line = formatter.json_line(ConsumerRecord(tp, Record(TEA, b"\0\0\0\0\2\x02k")))
    assert (json.loads(line)["decoded"], json.loads(line)["key_decoded"]) == ({"item": "tea"}, "k")
    record = jsonl.parse_record(line, 1)
    assert (record.value, record.key) == (TEA, b"\0\0\0\0\2\x02k")
    assert formatter.value_line(ConsumerRecord(tp, Record(TEA))) == b'{"item":"tea"}\n'
    for stored in (b"plain", b"\0\0\0\0\x09", b"\0\0\0\0\x0a", TEA + b"more"):
        assert formatter.value_line(ConsumerRecord(tp, Record(stored))) == stored + b"\n"
    assert len(capsys.readouterr().err.splitlines()) == 1


def test_produce_encodes_lines_and_names_the_one_that_does_not_fit(registry: Registry) -> None:
    schemas = {"key": ("orders-key", None), "value": ("orders-value", None)}
    lines = produce._make_line_parser(produce.InputFormat.JSONL, None)
    parse = make_encoding_line_parser(
        client=registry.client,
        topic="orders",
        schemas=schemas,
        parse=lines,
        key=None,
        note=output.note,
    )
    for line, value in [
        (b'{"key": "7", "value": {"item": "tea"}}', TEA),
        (b'{"key": "7", "value": "old", "decoded": {"item": "tea"}}', TEA),
        (b'{"key": "7", "value": null}', None),
    ]:
        record = parse(line, 1)
        assert (record.value, record.key) == (value, b"\0\0\0\0\2\x027")
    with pytest.raises(UsageError, match=r"(?s)value of line 3 does not fit orders-value.*item"):
        parse(b'{"value": {"item": 5}}', 3)
    with pytest.raises(UsageError, match="value of line 4 is not JSON"):
        parse(b'{"value": "{"}', 4)


@pytest.mark.parametrize("digits", [b"98765432109876543.21", b"9876543210987654321e-2"])
def test_produce_keeps_all_digits_of_a_decimal(registry: Registry, digits: bytes) -> None:
    money = {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}
    entry = registry.add("prices-value", record("Price", sum=money))
    lines = produce._make_line_parser(produce.InputFormat.JSONL, None)
    parse = make_encoding_line_parser(
        client=registry.client,
        topic="p",
        schemas={"value": ("prices-value", None)},
        parse=lines,
        key=None,
        note=output.note,
    )
    parsed = parse(b'{"value": {"sum": %b}}' % digits, 1)
    assert parsed is not None
    assert parsed.value is not None
    schema, _ = registry.client.parse_with_references(entry)
    assert schema.decode(parsed.value[5:]) == {"sum": "98765432109876543.21"}


def test_against_names_a_referenced_file_that_both_sides_use(run: Run) -> None:
    Path("Customer.avsc").write_text(json.dumps(record("Customer")))
    for name in ("new.avsc", "old.avsc"):
        Path(name).write_text(json.dumps(record("Order", by="Customer")))
    assert "Customer.avsc, so a change" in run("schema check new.avsc --against old.avsc")[2]
