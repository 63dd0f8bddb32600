"""Reading the tables of kcluster.toml that describe a cluster."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.basics.command_hints import COMMANDS, PROJECT_TABLES
from kcluster.cli import main
from kcluster.cli.framework import command_loader
from kcluster.cluster.project import tables
from kcluster.cluster.project.file import TOPIC_COMMANDS, Project
from kcluster.cluster.spec import ClusterSpec
from kcluster.errors import UsageError
from kcluster.wire.acl import Operation, Pattern, Permission, Resource

BEFORE = """\
# partitions = 1
[up]
brokers = 2

[[schemas]]
subject = "a-value"
text = '''
"string"
'''
"""
"""Nine lines, with a value of several lines, and with keys that the mistakes have, too."""

MISTAKES = [
    ("[topics.a]\n\npartitons = 3", 3, "did you mean partitions?"),
    ("[topics.a]\npartitions = 3\n[topics.b]\npartitions = 0", 4, ">= 1"),
    ('[topics.a]\npartitions = "3"', 2, "wrong value"),
    ("[topics.a.v1]\npartitions = 3", 1, "needs quotes"),
    ("[topics.a]\nretention.ms = 3", 2, "below config"),
    ('[topics.a.config]\n"segment.ms" = 9\nretention.sm = 3', 3, "retention.sm"),
    ('[topics.a.config]\n"retention.ms" = "long"', 2, "retention.ms"),
    ('[topics."a b"]', 1, "no topic can have this name"),
    ('[topics.a]\nrecords = "missing.jsonl"', 2, "cannot read"),
    ("[topics]\na = 3", 2, "[topics.NAME]"),
    ('[[topics]]\nname = "a"', 1, "[topics.NAME]"),
    ("[topic.orders]\npartitions = 3", 1, "[topics.NAME]"),
    ("[topcis.orders]", 1, "did you mean topic"),
    ("[users.admin]", 1, "super user"),
    ('[acls]\nuser = "a"', 1, "[[acls]]"),
    ('[[acl]]\nuser = "a"', 1, "[[acls]]"),
    ('[[acls]]\nuser = "a"\ntopic = "a"', 1, "it needs operations"),
    ('[[acls]]\nuser = "a"\noperations = ["read"]', 1, "exactly one of"),
    ('[[acls]]\nuser = "a"\ngroup = "a"\noperations = [\n"write",\n]', 4, "not an operation"),
    ('[[acls]]\nuser = "a"\noperations = ["all"]\ntopic = "a"\nhost = "pc"', 5, "IP address"),
    ('[[acls]]\nuser = "a"\noperations = ["all"]\ntopic = "a"\nhost = "::/129"', 5, "not a subnet"),
    ('[[acls]]\nuser = "a"\noperations = ["all"]\ntopic = "*.a"', 4, "only end a name"),
    ('[[quotas]]\nuser = "a"\nrequest_percentage = 1\n[[quotas]]\nuser = "b"', 4, "incomplete"),
    ('[[schemas]]\nsubject = "b"', 1, "either path"),
    ('[[schemas]]\npath = "missing.avsc"', 2, "there is no file"),
]


@pytest.fixture(autouse=True)
def _in_project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "own"))


def written(text: str, encoding: str = "utf-8") -> Path:
    Path("kcluster.toml").write_bytes(text.encode(encoding))
    return Path("kcluster.toml").absolute()


@pytest.mark.parametrize(("text", "line", "said"), MISTAKES)
def test_a_mistake_names_its_line(text: str, line: int, said: str) -> None:
    with pytest.raises(UsageError) as raised:
        Project(written(f"{BEFORE}{text}\n\n[users.last]\n"))
    assert raised.value.what.startswith(f"kcluster.toml, line {9 + line}: ")
    assert said in raised.value.what + raised.value.why


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_files_are_read_as_editors_save_them(encoding: str, end: str) -> None:
    Path("a.txt").write_bytes(f"ä{end}{end}b{end}".encode(encoding))
    text = '[topics.a]\nPartitions = 2\nrecords = "a.txt"\n'.replace("\n", end)
    project = Project(written(text, encoding))
    assert project.topics["a"].partitions == 2
    assert [record.value for record in project.records["a"]] == ["ä".encode(), b"b"]
    with pytest.raises(UsageError, match="line 4: unknown key"):
        Project(written(f"{text}size = 1{end}", encoding))


@pytest.mark.parametrize(
    ("content", "said"),
    [
        ('[\n{"a": 1},\n{"a": 2}\n]', "JSON document"),
        ('[{"a": 1}, {"a": 2}]', "JSON document"),
        ('{\n"value": 1\n}', "JSON document"),
        ('# orders\n{"value": 1}\n{"value": 2}', "line 1 is not a record"),
        ('{"key": "a", "value": 1, "header": {}}', "line 1 is not a record"),
    ],
)
def test_a_file_that_only_resembles_lines_of_records_is_refused(content: str, said: str) -> None:
    Path("a.json").write_text(content)
    with pytest.raises(UsageError, match=said):
        Project(written('[topics.a]\nrecords = "a.json"'))


def test_the_host_of_an_acl_may_be_a_subnet() -> None:
    text = '[[acls]]\nuser = "a"\noperations = ["all"]\ntopic = "a"\nhost = "10.0.0.0/8"'
    [[acl]] = Project(written(text)).acls
    assert acl.host == "10.0.0.0/8"


def test_an_acl_has_prefixes_hosts_and_denials() -> None:
    [[acl]] = Project(
        written(
            '[[acls]]\nuser = "User:a"\noperations = ["Describe-Configs"]\ntopic = "pay*"\n'
            'host = "::1"\ndeny = true'
        )
    ).acls
    assert (acl.resource, acl.pattern, acl.name) == (Resource.TOPIC, Pattern.PREFIXED, "pay")
    assert (acl.principal, acl.host) == ("User:a", "::1")
    assert (acl.operation, acl.permission) == (Operation.DESCRIBE_CONFIGS, Permission.DENY)


def test_the_numbers_of_the_option_topic_replace_those_of_the_file() -> None:
    file = written("[topics.a]\npartitions = 2\nreplicas = 1")
    assert Project(file, [("a", 6, -1)]).topics == {"a": tables.TopicTable(6, 1)}


def test_a_file_with_only_options_describes_nothing() -> None:
    assert not Project(written('cluster = "a"\n[topic.create]\npartitions = 6\n[up]\ntls = true'))
    assert ClusterSpec(name="a", warn=print, file=not written("[topics.a]")).content is None


def test_config_show_checks_the_tables_and_prints_no_password(
    capsys: pytest.CaptureFixture[str],
) -> None:
    written('[up]\nbrokers = 2\n[users.a]\npassword = "secret"')
    assert main.run(["config", "show"]) == 0
    assert "secret" not in "".join(capsys.readouterr())
    written("[users.a]\npasword = 1")
    assert main.run(["config", "show"]) == 2
    assert "line 2" in capsys.readouterr().err


def test_the_names_of_tables_are_not_those_of_commands() -> None:
    assert set(PROJECT_TABLES) == {"brokers", *tables.NAMED, *tables.LISTED}
    assert set(PROJECT_TABLES).isdisjoint(COMMANDS)
    assert set(command_loader.load_commands("topic").commands["topic"].commands) == TOPIC_COMMANDS
