"""Tests whose clusters have the schemas of the ini option `kcluster_schemas`."""

import pytest

from kcluster import Cluster
from kcluster.errors import UsageError
from kcluster.registry.client import RegistryClient, SchemaEntry


@pytest.mark.parametrize("subject", ["first", "second"])
def test_each_test_finds_only_the_given_schemas(kcluster: Cluster, subject: str) -> None:
    with RegistryClient(kcluster.schema_registry_url) as registry:
        assert registry.subjects() == ["orders-value"]
        assert registry.register(subject, SchemaEntry('"int"')).id == 2


@pytest.mark.kcluster(schema_registry=False)
def test_a_mark_turns_the_registry_off(kcluster: Cluster) -> None:
    with pytest.raises(UsageError, match="has no schema registry") as caught:
        _ = kcluster.schema_registry_url
    assert "@pytest.mark.kcluster(schema_registry=True)" in caught.value.hint
