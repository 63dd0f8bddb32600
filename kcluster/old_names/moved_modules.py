"""Keeps the import paths of released types working after their modules were moved.

A program had to import a type from its own module if a released signature used it and no package
exported it. Such a module is created from the table below when a program imports it, and has only
these types. `MovedModuleFinder` calls this file.
"""

import importlib
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Final

MOVED_MODULES: Final = {
    "client.connect": ("client.transport.connect", "Where"),
    "client.consumer_calls": ("client.consumer_base", "Callback"),
    "client.driver": (
        "client.runners.driver",
        "Arrived=ResponseReceived Lost=ConnectionLost Transport",
    ),
    "client_core.places": ("client_core.consumer_types", "Progress=ReadProgress"),
    "cluster.fault_methods": ("cluster.process_control", "FailoverResult KillOptions"),
    "cluster.roles": ("cluster.process_lookup", "PartitionName Role=RoleSelector"),
    "cluster.wording": ("old_names.cluster_wording", "WORDING Wording"),
    "core.client": ("client_core", ""),
    "core.client.admin": ("client_core.admin", "Ask Operation Pause"),
    "core.client.deliveries": ("client_core.deliveries", "Batch"),
    "core.client.exchange": ("client_core.exchange", "Patience"),
    "core.client.group_consumer": ("client_core.group_consumer", "Assigned Revoked"),
    "core.client.results": (
        "client_core.results",
        (
            "Broker Cluster Config CreatedTopic Election Group GroupListing GroupMember"
            " GroupOffset Offset Partition Topic"
        ),
    ),
    "core.metadata.answers": ("core.metadata.response_cache", "Answers=ResponseCache"),
    "core.metadata.responses": ("core.metadata.response_cache", "KeptResponses=ResponseCache"),
    "tools.trials.checker": ("tools.trials.program_checks", ""),
    "tools.trials.checker.options": ("tools.trials.program_checks.options", "Expectation"),
    "tools.trials.checker.results": ("tools.trials.program_checks.results", "FindingKind"),
    "tools.trials.result_comparison": ("tools.trials.program_checks.results", "FindingKind"),
    "tools.trials.results": ("tools.trials.program_checks.results", "Kind=FindingKind"),
    "wire.compression": ("wire.records.compression", "Compression"),
    "wire.control": ("wire.bus.control", "RegistryStatus"),
    "wire.events": ("wire.bus.events", "ClusterEvent"),
    "wire.faults": ("wire.bus.faults", "ActiveFault"),
    "wire.message": ("wire.codec.fields", "Message"),
    "wire.monitoring": (
        "wire.bus.monitoring",
        "ClientConnection Counters RequestTimes Shortage Throttled Traffic",
    ),
    "wire.plan": ("wire.codec.fields", "Message"),
}
"""For each old module, the module that has its types now, and their names. All paths are below
`kcluster`. A name that was also changed is written `Old=New`. An entry without names is a
package."""


class _MovedModuleLoader(Loader):
    """Fills an old module with its types."""

    def exec_module(self, module: ModuleType) -> None:
        new_path, names = MOVED_MODULES[module.__name__.removeprefix("kcluster.")]
        new_module = importlib.import_module(f"kcluster.{new_path}")
        for name in names.split():
            old_name, _, new_name = name.partition("=")
            setattr(module, old_name, getattr(new_module, new_name or old_name))


def find_moved_module(name: str) -> ModuleSpec | None:
    """Return how to load the old module of this full name, or None if there was none."""
    old_path = name.removeprefix("kcluster.")
    if old_path not in MOVED_MODULES:
        return None
    _, names = MOVED_MODULES[old_path]
    return ModuleSpec(name, _MovedModuleLoader(), is_package=not names)
