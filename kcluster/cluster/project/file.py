"""Reads the tables of a kcluster.toml, and checks them before a cluster starts."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, TypeVar

import msgspec

from kcluster.basics.command_hints import COMMANDS, PROJECT_FILE
from kcluster.basics.model import counted, similar_names
from kcluster.cluster.project import tables as t
from kcluster.cluster.security import RESOURCES, acl_for
from kcluster.config.topics import check_topic_config
from kcluster.core.metadata.topic_names import topic_name_problem
from kcluster.errors import ApiError, InvalidInput, UsageError
from kcluster.observe.files.encodings import read_toml
from kcluster.observe.files.jsonl import Input
from kcluster.observe.files.record_file import read_records
from kcluster.observe.files.toml_keys import flat_values, place_of, value_text
from kcluster.supervisor_client.passwords import ADMIN
from kcluster.wire.acl import CLUSTER_NAME, EVERYTHING, Acl, Permission

T = TypeVar("T", bound=t.Table)

TOPIC_COMMANDS: Final = frozenset(
    {"create", "ls", "describe", "config", "alter", "delete", "offsets", "trim", "cleanup"}
)
"""[topic.NAME] with any other name is a misspelled [topics.NAME]."""


def project_of(file: str | Path | bool, topics: Sequence[tuple[str, int, int]] = ()) -> Project:
    """The project of this file. True stands for ./kcluster.toml if that exists, and False for no
    file. Raises UsageError."""
    if file is True:
        file = Path(PROJECT_FILE).is_file() and PROJECT_FILE
    return Project(Path(file).expanduser().absolute() if file else None, topics)


class Project:
    """The content of a file. Errors are UsageErrors, which name the line."""

    def __init__(self, path: Path | None, topics: Sequence[tuple[str, int, int]] = ()) -> None:
        """The numbers of partitions and replicas in `topics` replace those of the file."""
        self.path = path
        self._content = read_toml(path) if path else {}
        self._check_names()
        self.topics = self._named("topics", t.TopicTable)
        self.users = self._named("users", t.UserTable)
        self.quotas = self._listed("quotas", t.QuotaTable)
        self.schemas = self._listed("schemas", t.SchemaTable)
        self.acls = [self._acls(*each) for each in enumerate(self._listed("acls", t.AclTable))]
        self.configs = {name: self._configs(name) for name in self.topics}
        self.records = {name: self._records(name) for name in self.topics}
        self._check_entries()
        for name, *counts in topics:
            if name in self.topics:
                given = zip(("partitions", "replicas"), counts, strict=True)
                changes = {key: count for key, count in given if count > 0}
                self.topics[name] = msgspec.structs.replace(self.topics[name], **changes)

    def __bool__(self) -> bool:
        return any((self.topics, self.users, self.acls, self.quotas, self.schemas))

    def __str__(self) -> str:
        """Such as "2 topics, 100 records, 1 user"."""
        counts = {
            "topic": len(self.topics),
            "record": sum(map(len, self.records.values())),
            "user": len(self.users),
            "ACL": sum(map(len, self.acls)),
            "quota": len(self.quotas),
            "schema table": len(self.schemas),
        }
        return ", ".join(counted(count, name) for name, count in counts.items() if count)

    def beside(self, path: str) -> Path:
        """A path in the file is relative to the file."""
        assert self.path is not None
        return self.path.parent / Path(path).expanduser()

    def place(self, *keys: str | int) -> str:
        assert self.path is not None
        return place_of(self.path, keys)

    @contextmanager
    def at(self, *keys: str | int) -> Iterator[None]:
        """An error in the `with` block gets the line of these keys."""
        try:
            yield
        except ApiError as error:
            what = f"{self.place(*keys)}: {error.message or error.code.name}"
            raise UsageError(what, error.code.name if error.message else "") from None
        except UsageError as error:
            raise error.reworded(f"{self.place(*keys)}: {error.what}") from None

    def _require(self, is_true: object, keys: Sequence[str | int], what: str, why: str) -> None:
        if not is_true:
            raise InvalidInput(f"{self.place(*keys)}: {what}", why)

    # --- the form -------------------------------------------------------------------------

    def _check_names(self) -> None:
        known = [*t.NAMED, *t.LISTED, "cluster", *COMMANDS]
        for key, value in self._content.items():
            self._require(key in known, [key], f"unknown key {key}", _choices(key, known, 5))
            if f"{key}s" in t.LISTED or f"{key}s" in t.NAMED:
                why = (
                    f"[{key}] has options of the command {key}; the table is {_heading(f'{key}s')}"
                )
                self._require(isinstance(value, dict), [key], f"{key} has the wrong name", why)
                for name in value if key == "topic" else ():
                    self._require(name in TOPIC_COMMANDS, [key, name], f"unknown key {name}", why)

    def _named(self, key: str, kind: type[T]) -> dict[str, T]:
        entries = self._entries(key, dict)
        return {name: self._table((key, name), each, kind) for name, each in entries.items()}

    def _listed(self, key: str, kind: type[T]) -> list[T]:
        entries = enumerate(self._entries(key, list))
        return [self._table((key, index), each, kind) for index, each in entries]

    def _entries(self, key: str, kind: type) -> Any:
        entries = self._content.get(key, kind())
        why = f"each is written as {_heading(key)}"
        self._require(isinstance(entries, kind), [key], f"{key} has the wrong form", why)
        return entries

    def _table(self, keys: tuple[str, str | int], values: Any, kind: type[T]) -> T:
        why = f"each is written as {_heading(keys[0])}"
        self._require(isinstance(values, dict), keys, f"{keys[0]} has the wrong form", why)
        fields = {field.name: field for field in msgspec.structs.fields(kind)}
        given = {}
        for key, value in values.items():
            field, why = fields.get(key.lower().replace("-", "_")), _choices(key, fields)
            if kind is t.TopicTable and ("." in key or isinstance(value, dict)):
                why = "a setting stands below config, and a topic with a dot needs quotes"
            self._require(field, [*keys, key], f"unknown key {key}", why)
            assert field is not None
            try:
                given[field.name] = msgspec.convert(value, field.type)
            except msgspec.ValidationError as error:
                what = f"{self.place(*keys, key)}: {key} has a wrong value"
                raise InvalidInput(what, str(error).replace(" | null", "")) from None
        missing = [name for name, field in fields.items() if field.required and name not in given]
        self._require(not missing, keys, "a key is missing", f"it needs {' and '.join(missing)}")
        return kind(**given)

    # --- the values -----------------------------------------------------------------------

    def _configs(self, topic: str) -> dict[str, str]:
        configs = {}
        for keys, value in flat_values(self.topics[topic].config):
            with self.at("topics", topic, "config", *keys):
                name = ".".join(keys)
                configs[name] = check_topic_config(name, value_text(value))
        return configs

    def _records(self, topic: str) -> list[Input]:
        with self.at("topics", topic, "records"):
            file = self.topics[topic].records
            return read_records(self.beside(file), 1) if file else []

    def _acls(self, index: int, table: t.AclTable) -> list[Acl]:
        named = {kind: name for kind in RESOURCES if (name := getattr(table, kind))}
        why = f"it needs exactly one of {', '.join(RESOURCES)}"
        self._require(len(named) == 1, ["acls", index], "the ACL has no clear resource", why)
        [(kind, name)] = named.items()
        why = "brokers know the address of a client, and not the name of its host"
        is_host = table.host == EVERYTHING or _is_address(table.host)
        self._require(is_host, ["acls", index, "host"], "host is not an IP address", why)
        if kind == "topic" and name != EVERYTHING:
            is_name, why = not topic_name_problem(name.removesuffix("*")), "* can only end a name"
            self._require(is_name, ["acls", index, kind], f"no topic has a name like {name}", why)
        resource = RESOURCES[kind], CLUSTER_NAME if table.cluster else name
        permission = Permission.DENY if table.deny else Permission.ALLOW
        with self.at("acls", index, "operations"):
            return [
                acl_for(table.user, each, permission, *resource, table.host)
                for each in table.operations
            ]

    def _check_entries(self) -> None:
        for name in self.topics:
            problem = topic_name_problem(name) or ""
            self._require(not problem, ["topics", name], "no topic can have this name", problem)
        what, why = f"user {ADMIN} cannot be declared", "each cluster has that super user"
        self._require(ADMIN not in self.users, ["users", ADMIN], what, why)
        for index, quota in enumerate(self.quotas):
            is_whole = (quota.user or quota.client_id) and any(quota_values(quota))
            why = f"it needs user or client_id, and one of {', '.join(t.QUOTAS)}"
            self._require(is_whole, ["quotas", index], "the quota is incomplete", why)
        for index, each in enumerate(self.schemas):
            keys = "schemas", index
            is_clear = not (each.text or each.references) if each.path else each.text
            why = "it needs either path, or subject and text"
            self._require(is_clear and (each.path or each.subject), keys, "no clear schema", why)
            path = self.beside(each.path)
            self._require(path.exists(), [*keys, "path"], f"there is no file {path}", "")
            is_of_directory = each.path and each.subject and path.is_dir()
            why = "each file in a directory has its name as its subject"
            self._require(not is_of_directory, keys, "a directory has no subject", why)


def quota_values(quota: t.QuotaTable) -> Mapping[str, float]:
    return {name: value for name in t.QUOTAS if (value := getattr(quota, name))}


def _heading(key: str) -> str:
    return f"[{key}.NAME]" if key in t.NAMED else f"[[{key}]]"


def _choices(key: str, known: Collection[str], most: int | None = None) -> str:
    near = similar_names(key, known)
    return f"did you mean {near[0]}?" if near else f"known keys: {', '.join([*known][:most])}"


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
