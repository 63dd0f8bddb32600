"""The tables of kcluster.toml that describe a cluster. Each field is a key in the file."""

from __future__ import annotations

from typing import Annotated, Any, Final

import msgspec

from kcluster.basics.limits import BROKERS_MAX
from kcluster.wire.acl import EVERYTHING

Count = Annotated[int, msgspec.Meta(ge=1, lt=1 << 31)]
Rate = Annotated[float, msgspec.Meta(gt=0)]

DEFAULT_ENTITY: Final = "<default>"
"""Stands for all users or client ids without quotas of their own, as in `kafka-configs`."""


class ProjectTable(msgspec.Struct, frozen=True, omit_defaults=True):
    """The base class of the tables in kcluster.toml.

    A key that is left out keeps the value that the cluster has."""


class BrokersTable(ProjectTable, frozen=True):
    """The table [brokers]. Options and arguments override its keys."""

    count: Annotated[int, msgspec.Meta(ge=1, le=BROKERS_MAX)] | None = None
    like_kafka: str | None = None
    config: dict[str, Any] = {}


class TopicTable(ProjectTable, frozen=True):
    partitions: Count | None = None
    replicas: Annotated[int, msgspec.Meta(ge=1, lt=1 << 15)] | None = None
    records: str = ""
    """The path of a file with the records that the topic begins with. It may begin with the
    format of the file, `lines:` or `jsonl:`."""
    config: dict[str, Any] = {}


class UserTable(ProjectTable, frozen=True):
    password: str = ""


class AclTable(ProjectTable, frozen=True):
    """A table [[acls]]. It names exactly one resource; a name that ends with `*` is a prefix."""

    user: str
    operations: Annotated[list[str], msgspec.Meta(min_length=1)]
    topic: str = ""
    group: str = ""
    transactional_id: str = ""
    cluster: bool = False
    host: str = EVERYTHING
    deny: bool = False


class QuotaTable(ProjectTable, frozen=True):
    user: str = ""
    client_id: str = ""
    producer_byte_rate: Rate | None = None
    consumer_byte_rate: Rate | None = None
    request_percentage: Rate | None = None


QUOTAS: Final = QuotaTable.__struct_fields__[2:]
"""Kafka's names of the quotas."""


class SchemaTable(ProjectTable, frozen=True):
    """A table [[schemas]]. It has either `path`, or `subject` and `text`."""

    path: str = ""
    """A schema file, or a directory with such files."""
    subject: str = ""
    type: str = ""
    references: dict[str, str] = {}
    """For each name that `text` refers to, the subject of an earlier schema in the file."""
    text: str = ""


NAMED: Final = ("topics", "users")
"""The tables that have a name, and are written like [topics.NAME]."""

LISTED: Final = ("acls", "quotas", "schemas")
"""The tables that form a list, and are written like [[acls]]."""
