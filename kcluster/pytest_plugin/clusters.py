"""Starts the clusters of a test run, shares them between tests, and ends them.

    shared    a cluster that runs already and has the wanted arguments, reset; else a new one.
              Under `kcluster run`, the cluster of that command
    session   one for the whole session, which is repaired between tests and keeps its data
    fresh     a new one, which ends with the test
    factory   starts any number of new ones, which end with the test

The arguments of a cluster come from the ini options and from the marks of the test.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from pathlib import Path
from typing import Any, Final, NoReturn, Self

import pytest

from kcluster.basics.command_hints import nearest_project_file, runnable
from kcluster.client.notes import log_note
from kcluster.cluster import Cluster
from kcluster.cluster.program_env import attach_to_inherited
from kcluster.config.startup_settings import validate_settings
from kcluster.config.values import stringify_configs
from kcluster.errors import AuthenticationFailed, KclusterError, UsageError
from kcluster.pytest_plugin.existing_connection import skip_test
from kcluster.pytest_plugin.existing_kafka import ExistingKafka, lock_shared_cluster
from kcluster.pytest_plugin.failure_report import FailureReports
from kcluster.pytest_plugin.shared_cluster import SharedCluster
from kcluster.supervisor_client.emulated_release import parse_kafka_release, require_same_release
from kcluster.supervisor_client.find import recorded_cluster
from kcluster.supervisor_client.inherited_run import InheritedRun, read_inherited_run
from kcluster.supervisor_client.option_names import use_option_spelling

SHARED_MAX: Final = 2
"""How many shared clusters run at the same time. Tests with different marks need different ones."""

OF_RUN: Final = "kcluster run"
"""The key of the cluster of `kcluster run` among the idle clusters, whose keys are otherwise their
arguments."""

MARKED_FIXTURES: Final = frozenset({"kcluster", "kcluster_fresh"})
"""The fixtures whose cluster a mark describes."""

Arguments = dict[str, Any]
"""Arguments of `Cluster` by their names."""


class ClusterPool:
    """The clusters of one pytest process. With pytest-xdist, each worker has its own."""

    def __init__(
        self, config: pytest.Config, tmp_paths: pytest.TempPathFactory, warning: type[Warning]
    ) -> None:
        """Read the options of pytest.

        `warning` is the category for tests that leave a client connected."""
        self._config = config
        self._warning = warning
        self._leaked_ids: set[str] = set()
        """The client ids that a warning has named. A leaked client can outlive its cluster, and
        reach a later one that has the same port."""
        self._run = read_inherited_run()
        """What `kcluster run` or `kcluster chaos run` says, if it has started these tests."""
        self._session_cluster: Cluster | None = None
        brokers = config.getini("kcluster_brokers")
        self._defaults: Arguments = {
            # pytest 7 returns "" for an option that is not set.
            "brokers": None if brokers in (None, "") else int(brokers),
            "config": dict(map(_parse_config_line, config.getini("kcluster_config"))),
        }
        # An IDE may start pytest in a directory outside the project.
        file = nearest_project_file(config.invocation_params.dir)
        self._defaults["file"] = file or nearest_project_file(config.rootpath) or False
        if like := config.getoption("kcluster_like_kafka") or config.getini("kcluster_like_kafka"):
            self._defaults["like_kafka"] = like
        if config.getini("kcluster_schema_registry"):
            self._defaults["schema_registry"] = True
        if schemas := config.getini("kcluster_schemas"):
            beside = config.inipath.parent if config.inipath else config.rootpath
            self._defaults["schemas"] = beside / Path(schemas).expanduser()
        self._idle: dict[str, SharedCluster] = {}
        """Shared clusters that no test uses now, by their arguments. The most recently used cluster
        comes last."""
        self._tmp_paths = tmp_paths
        _shorten_tracebacks()
        self._reports = FailureReports(tmp_paths)
        config.pluginmanager.register(self._reports)
        self._existing = _connect_to_existing(config)
        if self._existing is not None and config.getoption("kcluster_like_kafka"):
            self._existing.close()
            error = UsageError("the tests use an existing Kafka", "its release cannot be chosen")
            _fail_test("--kcluster-like-kafka", error)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._close_idle()
        if self._existing is not None:
            self._existing.close()

    @contextmanager
    def shared_cluster(self, test: pytest.Item) -> Iterator[Cluster]:
        """Yield a shared cluster that has the arguments of this test, reset to the state of a new
        one."""
        marked = _marker_arguments(test)
        if self._existing is not None:
            if marked and not (self._existing.has_registry and _wants_only_registry(marked)):
                wanted = [f"{name}={value}" for mark in marked for name, value in mark.items()]
                skip_test(f"the test needs a cluster with {', '.join(wanted)}")
            with lock_shared_cluster(self._tmp_paths), self._existing.cleanup_after_test():
                yield self._existing
            return
        if self._run is not None and not marked:
            if self._session_cluster is not None:
                error = UsageError("kcluster_session keeps its data", hint="kcluster_fresh")
                _fail_test("the cluster of `kcluster run` cannot be reset", error)
            with lock_shared_cluster(self._tmp_paths):
                yield from self._lend_to_test(self._reset_inherited_cluster(test), OF_RUN, test)
            return
        arguments = _merge_arguments(self._defaults, *marked)
        key = repr(sorted(arguments.items()))
        shared = self._idle.pop(key, None)
        if shared is None or not shared.reset(test):
            self._close_idle(SHARED_MAX - 1)
            shared = SharedCluster(self._start(arguments))
        yield from self._lend_to_test(shared, key, test)

    def _lend_to_test(
        self, shared: SharedCluster, key: str, test: pytest.Item
    ) -> Iterator[Cluster]:
        try:
            with self._reports.report_on_failure(shared.cluster):
                yield shared.cluster
        finally:
            self._idle[key] = shared
            shared.warn_of_leaked_clients(test, self._warning, self._leaked_ids)

    def _reset_inherited_cluster(self, test: pytest.Item) -> SharedCluster:
        """Return the cluster of the `kcluster run` command that has started these tests, after a
        reset."""
        shared = self._idle.pop(OF_RUN, None)
        if shared is None or not shared.reset(test):
            shared = SharedCluster(self._attach_inherited_cluster(is_reset=True))
        shared.ignore_current_clients()
        return shared

    def _attach_inherited_cluster(self, *, is_reset: bool) -> Cluster:
        assert self._run is not None
        try:
            return _connect_to_env_cluster(self._run, self._defaults, is_reset=is_reset)
        except UsageError as error:
            command = "kcluster chaos run" if self._run.scenario else "kcluster run"
            _fail_test(f"the test cannot use the cluster of `{command}`", error)

    @contextmanager
    def session_cluster(self) -> Iterator[Cluster]:
        """Yield the cluster for the whole session.

        Under `kcluster run`, it is that command's cluster."""
        with ExitStack() as stack:
            if existing := _connect_to_existing(self._config):
                cluster: Cluster = stack.enter_context(existing)
                stack.enter_context(existing.cleanup_after_test())
            elif self._run is not None:
                cluster = stack.enter_context(self._attach_inherited_cluster(is_reset=False))
            else:
                cluster = stack.enter_context(self._start(self._defaults))
            self._session_cluster = cluster
            yield cluster

    @contextmanager
    def repair_for_test(self, test: pytest.Function) -> Iterator[None]:
        """Repair the session's cluster for this test, and report its state if the test fails."""
        cluster = self._session_cluster
        assert cluster is not None
        if _marker_arguments(test) and MARKED_FIXTURES.isdisjoint(test.fixturenames):
            error = UsageError("all tests share it", hint="the configuration of pytest")
            _fail_test("a mark cannot change the cluster of kcluster_session", error)
        if not cluster._connection.is_local:
            yield
            return
        is_owned = cluster._supervisor is not None
        with nullcontext() if is_owned else lock_shared_cluster(self._tmp_paths):
            try:
                cluster.repair()
            except UsageError as error:
                _fail_test("the cluster of kcluster_session cannot be repaired", error)
            with self._reports.report_on_failure(cluster):
                yield

    @contextmanager
    def fresh_cluster(self, test: pytest.Item) -> Iterator[Cluster]:
        """Yield a new cluster with the arguments of this test."""
        with self.cluster_factory() as start:
            yield start(**_merge_arguments(*_marker_arguments(test)))

    @contextmanager
    def cluster_factory(self) -> Iterator[Callable[..., Cluster]]:
        """Yield a function that starts clusters. They are closed at the end of the `with` block."""
        with ExitStack() as started:

            def start_cluster(*args: Any, **kwargs: Any) -> Cluster:
                if self._existing is not None:
                    skip_test("the test needs a cluster of its own")
                arguments = _merge_arguments(self._defaults, _as_keyword_arguments(args, kwargs))
                cluster = self._start(arguments)
                started.callback(cluster.close)
                started.enter_context(self._reports.report_on_failure(cluster))
                return cluster

            yield start_cluster

    def _start(self, arguments: Arguments) -> Cluster:
        if self._run is not None and self._run.scenario:
            refusal = UsageError(
                "the scenario would not break it, so the test would pass without faults",
                hint="the fixture kcluster_session; or run pytest alone, and call Cluster.chaos",
            )
            what = f"a test cannot have a cluster of its own during scenario {self._run.scenario}"
            _fail_test(what, refusal)
        if "port" in arguments:
            self._close_idle()  # an idle cluster may use this port
        try:
            return Cluster(**arguments)
        except UsageError as error:
            _fail_test("the cluster for this test was not started", error)

    def _close_idle(self, keep_count: int = 0) -> None:
        """Close the idle clusters, except for the `keep_count` clusters that were used last."""
        while len(self._idle) > keep_count:
            self._idle.pop(next(iter(self._idle))).cluster.close()


def _connect_to_env_cluster(run: InheritedRun, defaults: Arguments, *, is_reset: bool) -> Cluster:
    """Connect to the cluster of `kcluster run`. Raises UsageError."""
    cluster = attach_to_inherited(run)
    try:
        _check_configs(cluster, defaults["config"])
        _, cluster_file = recorded_cluster(cluster.name)
        size = len(cluster_file.brokers)
        if defaults["brokers"] not in (None, size):
            command = runnable(f"kcluster run --brokers {defaults['brokers']} -- COMMAND")
            log_note(
                f"kcluster_brokers is {defaults['brokers']}, but the cluster of `kcluster run` has"
                f" {size}; try: {command}"
            )
        with use_option_spelling("run"):
            wanted = parse_kafka_release(defaults.get("like_kafka"))
            require_same_release(cluster_file, wanted)
        wants_registry = "schema_registry" in defaults or "schemas" in defaults
        if wants_registry and not cluster.client_settings().registry_url:
            raise UsageError(
                "it was started without a schema registry",
                "the configuration of pytest asks for one",
                "kcluster run --schema-registry -- COMMAND",
            )
        if not cluster.schemas and "schemas" in defaults:
            cluster.schemas = defaults["schemas"]
            is_reset = True
        if is_reset:
            cluster.reset()
    except BaseException:
        cluster.close()
        raise
    return cluster


def _check_configs(cluster: Cluster, wanted: Mapping[str, str]) -> None:
    """Raises UsageError unless the running cluster has these broker configs, which the ini option
    `kcluster_config` sets for all tests."""
    admin = cluster._own_admin
    present = {
        config.name: config.value
        for config in admin.configs(str(min(admin.broker_ids())), "broker")
    }
    hint = "kcluster up -X num.partitions=3"
    options = validate_settings(stringify_configs(wanted), hint).options
    missing = [f"{name}={value}" for name, value in options.items() if present.get(name) != value]
    if missing:
        flags = " ".join(f"-X {setting}" for setting in missing)
        raise UsageError(
            f"it was started without {', '.join(missing)}",
            "kcluster_config in the configuration of pytest asks for that",
            f"kcluster run {flags} -- COMMAND",
        )


def _connect_to_existing(config: pytest.Config) -> ExistingKafka | None:
    """Connect to the existing Kafka that the options of pytest name.

    Return None if they name none."""
    bootstrap = config.getoption("kcluster_bootstrap")
    file = config.getoption("kcluster_client_config")
    if not (bootstrap or file):
        return None
    # A test may have changed the current directory.
    path = config.invocation_params.dir / Path(file).expanduser() if file else None
    try:
        kafka = ExistingKafka(bootstrap, path, config.getoption("kcluster_schema_registry") or "")
        kafka._own_admin.broker_ids()
    except UsageError as error:
        if file:
            _fail_test("--kcluster-client-config", error)
        if isinstance(error, AuthenticationFailed):
            error.hint = "pytest --kcluster-client-config client.properties"
        _fail_test("--kcluster-bootstrap", error)
    return kafka


def _shorten_tracebacks() -> None:
    """Leave the functions of kcluster out of the tracebacks of its own errors, whose messages say
    what to do. pytest looks for `__tracebackhide__` in the module of each function."""
    for name, module in list(sys.modules.items()):
        if name.startswith("kcluster."):
            vars(module)["__tracebackhide__"] = lambda error: error.errisinstance(KclusterError)


def _parse_config_line(line: str) -> tuple[str, str]:
    """Return the name and the value in a line of the ini option `kcluster_config`."""
    name, equals, value = line.partition("=")
    if not equals:
        raise pytest.UsageError(f"kcluster_config: {line!r} is not NAME=VALUE")
    return name.strip(), value.strip()


def _marker_arguments(test: pytest.Item) -> list[Arguments]:
    """Return the arguments of each `kcluster` mark of a test, the closest mark last."""
    marks = list(test.iter_markers("kcluster"))
    return [_as_keyword_arguments(mark.args, mark.kwargs) for mark in reversed(marks)]


def _wants_only_registry(mark_arguments: Sequence[Arguments]) -> bool:
    return all(mark == {"schema_registry": True} for mark in mark_arguments)


def _as_keyword_arguments(args: Sequence[Any], kwargs: Mapping[str, Any]) -> Arguments:
    return dict(zip(("brokers", "config"), args, strict=False)) | dict(kwargs)


def _merge_arguments(*argument_sets: Arguments) -> Arguments:
    """Merge arguments of `Cluster`.

    Later ones replace earlier ones, and broker configs are merged by name."""
    combined: Arguments = {"config": {}}
    for arguments in argument_sets:
        config = {**combined["config"], **(arguments.get("config") or {})}
        combined |= {**arguments, "config": config}
    if combined.get("schema_registry") is False:
        combined.pop("schemas", None)
    return combined


def _fail_test(what: str, error: UsageError) -> NoReturn:
    """Fail the test with the message of this error, without a traceback."""
    hint = f"try: {runnable(error.hint)}" if error.hint else ""
    text = "\n".join(filter(None, (f"{what}: {error}", error.why, hint)))
    raise pytest.fail.Exception(text, pytrace=False) from None
