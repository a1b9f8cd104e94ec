"""Continues the storage process's metrics across its idle stops. Prometheus would miss the reset of a counter that
reaches its old value between two scrapes."""

from collections.abc import Iterable
from typing import Final

from prometheus_client import Metric
from prometheus_client.parser import text_string_to_metric_families

_PER_PROCESS: Final = "cloudless_storage_process_"


def continued(earlier: Iterable[Metric], text: str) -> list[Metric]:
    """Returns the metrics in `text`, with the earlier counts added. A gauge has its latest value."""
    families = {metric.name: metric for metric in earlier if not metric.name.startswith(_PER_PROCESS)}
    for family in text_string_to_metric_families(text):
        if family.type in ("counter", "histogram") and family.name in families:
            samples = {(old.name, *old.labels.items()): old for old in families[family.name].samples}
            for sample in family.samples:
                before = samples.get(key := (sample.name, *sample.labels.items()))
                samples[key] = sample._replace(value=sample.value + (before.value if before else 0))
            family.samples = list(samples.values())
        families[family.name] = family
    return list(families.values())
