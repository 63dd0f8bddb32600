"""Prints what `kcluster up` would do, for its option --dry-run."""

from __future__ import annotations

import msgspec

from kcluster.basics.wording import pluralize
from kcluster.cli.framework import output
from kcluster.cli.reports.down_processes import warn_of_down_processes
from kcluster.cluster.local_connection import LocalConnection
from kcluster.cluster.project.plan import ProjectPlan
from kcluster.cluster.spec import ClusterSpec
from kcluster.cluster.starting import check_same_options
from kcluster.processes.datadir.locked_directory import adjust_for_move_or_copy
from kcluster.processes.datadir.metadata_check import require_current_metadata
from kcluster.processes.network.broker_ports import refuse_fewer_brokers
from kcluster.processes.supervisor.startup import describe_if_running, normalize_request
from kcluster.supervisor_client.cluster_file import lock_holder_pid, read_cluster
from kcluster.supervisor_client.emulated_release import require_same_release
from kcluster.supervisor_client.find import connect
from kcluster.supervisor_client.process_commands import process_names
from kcluster.wire.bus.control import Up


def print_plan(spec: ClusterSpec) -> None:
    """Print what `kcluster up` would do.

    Raises the UsageError with which `up` would fail, if the error is known in advance.
    """
    name = spec.name
    content = spec.content
    place = spec.data_dir
    request = normalize_request(msgspec.convert(spec.up_request(), Up))
    recorded = read_cluster(place)
    expected = spec.expected_cluster_file()
    if running := describe_if_running(request, place, lock_holder_pid(place), recorded):
        check_same_options(msgspec.to_builtins(running))
        output.print_line(f"cluster {name} is already running")
        with connect(name) as control:
            if ids := warn_of_down_processes(control):
                output.print_line(f"would start {process_names(ids)}")
        if content:
            with (
                LocalConnection.for_cluster(name) as connection,
                content.plan_for_running_cluster(connection, output.warning) as plan,
            ):
                _print_changes(plan)
    else:
        if recorded and spec.fresh:
            output.print_line(f"would delete the data of cluster {name} in {place}")
        elif recorded:
            require_same_release(recorded, request.like_kafka)
            refuse_fewer_brokers(recorded, len(expected.brokers))
            _, original = adjust_for_move_or_copy(name, place, recorded)
            require_current_metadata(name, place, is_copy=original is not None)
        brokers = pluralize(len(expected.brokers), "broker")
        output.print_line(f"would start cluster {name} with {brokers}")
        changed = expected.options.items() - spec.previous_cluster_file.options.items()
        for config, value in sorted(changed):
            output.print_line(f"would set {config}={value} for the brokers")
        for config, value in spec.configs_dropped_on_restart().items():
            output.print_line(f"would drop -X {config}={value} of the last start")
        if content and spec.is_new:
            content.check_for_empty_cluster(expected)
        elif content:
            output.warning("the cluster is stopped, so this list also has what it may have already")
        if content:
            _print_changes(content.plan_for_empty_cluster(expected, output.warning))
    for warning in spec.kept_config_warnings:
        output.warning(warning)
    if content and content.conflict:
        raise content.conflict


def _print_changes(plan: ProjectPlan) -> None:
    for change in plan.changes:
        if change.what:
            output.print_line(f"would {change.verb} {change.what}")
