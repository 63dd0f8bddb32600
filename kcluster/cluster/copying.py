"""The method of `Cluster` that copies topics from or to another cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final, Protocol

from kcluster.client.argument_checks import ArgumentChecker
from kcluster.cluster.running import RunningCluster
from kcluster.errors import ArgumentError

if TYPE_CHECKING:
    from kcluster.client.security.settings import ClientSecurity
    from kcluster.tools.copy.report import CopyReport

IS_CANCELLED: Final = ContextVar[Callable[[], bool]]("is_cancelled", default=lambda: False)
"""`AsyncCluster` sets this function, which says whether the task of a copy was cancelled."""


class NamedCluster(Protocol):
    """The other side of a copy, when it is given as a `Cluster` or an `AsyncCluster`."""

    @property
    def name(self) -> str: ...


class CopyMethods(RunningCluster):
    def copy(
        self,
        /,
        topics: str | Iterable[str] = (),
        *,
        source: str | NamedCluster | None = None,
        target: str | NamedCluster | None = None,
        security: ClientSecurity | str | None = None,
        registry: str | None = None,
        follow_until: Callable[[], bool] | None = None,
        dry_run: bool = False,
        check: bool = True,
        **options: Any,
    ) -> CopyReport:
        """Copy topics from `source` into this cluster, or from this cluster to `target`, as
        `kcluster copy` does. Without `topics`, all are copied except internal ones.

        The other cluster is a `Cluster`, the name of a local one, or "host:port,...". `security`
        has its settings for TLS and authentication, or names a properties file, and `registry` is
        the URL of its schema registry. With `follow_until`, new records are copied until that
        function returns true. The `options` are those of the command: `last`, `since`, `keys`,
        `sample`, `mask`, `strict`, `schemas`, `replicas`, `config` and `acls`. For example,
        `sample=0.01` is `--sample 1%`, `config={...}` is `-X`, and `schemas=False` is
        `--no-schemas`. The URL of the registry can have a user and a password; a password in the
        properties file is not used for it.

        Returns the plan and the result, whose `notes` have the warnings. Raises UsageError if a
        cluster fails, the plan has a refusal, or `follow_until` ends the copy before it has caught
        up, and CheckFailed if the clusters differ afterwards. With `check=False`, refusals and
        differences are only listed in the report.

        Cancelling `AsyncCluster.copy` completes a copy that follows and has caught up; any other
        saves its position. The task raises CancelledError only then, so nothing is written
        afterwards."""
        from kcluster.tools.copy import report, request, run  # noqa: PLC0415 - rarely needed

        other = target if source is None else source
        if other is None or not (source is None or target is None):
            raise ArgumentError("copy needs either source or target; this cluster is the other one")
        if not isinstance(name := getattr(other, "name", other), str):
            side = "target" if source is None else "source"
            expected = 'a Cluster, its name or "host:port,host:port"'
            raise ArgumentError(f"copy: {side} must be {expected}, not {other!r}")
        if not (follow_until is None or callable(follow_until)):
            raise ArgumentError(
                f"copy: follow_until must be a function, such as event.is_set, not {follow_until!r}"
            )
        checker = ArgumentChecker(request.CopyRequest, "copy", has_self=False)
        _, options = checker.convert_all((), {"topics": topics, **options})
        if "follow" in options:
            raise ArgumentError("copy has follow_until in place of follow")
        wanted = request.CopyRequest(follow=follow_until is not None, **options)
        ours = request.CopyEndpoint.of(self.name)
        theirs = request.CopyEndpoint.of(name, security, registry)
        sides = (ours, theirs) if source is None else (theirs, ours)
        is_cancelled = IS_CANCELLED.get()
        watcher = report.CopyWatcher(
            lambda: is_cancelled() or bool(follow_until and follow_until())
        )
        copied = run.copy_topics(*sides, wanted, dry_run=dry_run, watcher=watcher)
        if check:
            copied.check()
        return copied
