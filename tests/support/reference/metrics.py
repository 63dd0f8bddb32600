"""Makes docs/reference/metrics.md from the metrics that an example cluster has."""

from __future__ import annotations

from prometheus_client.core import Metric

from kcluster.observe.metrics import metric_families
from tests.support.metrics_example import GROUPS, READER, SNAPSHOT
from tests.support.reference.markdown import inline, page, table

INTRODUCTION = """\
[`kcluster metrics`](../guides/metrics.md) has these metrics. Most names that begin with `kafka_` \
follow the JMX exporter or kafka_exporter. An unknown value has no sample, unless the table says \
otherwise. While a group coordinator does not respond, the metrics of consumer groups keep their \
last values, or are missing if there are none yet."""


def text() -> str:
    rows = sorted(map(_row, metric_families(SNAPSHOT, GROUPS, [READER])))
    return page("Metrics", INTRODUCTION, table(("metric", "type", "labels", "meaning"), rows))


def _row(family: Metric) -> tuple[str, ...]:
    assert family.samples, f"the example needs a sample of {family.name}, which shows its labels"
    name = f"{family.name}_total" if family.type == "counter" else family.name
    labels = ", ".join(f"`{label}`" for label in family.samples[0].labels)
    return f"`{name}`", family.type, labels, f"{inline(family.documentation)}."
