"""Converts Kubernetes' ResourceQuota."""

from __future__ import annotations

from cloudless.manifest.foreign.kubernetes_fields import QUOTA_RESOURCES
from cloudless.manifest.foreign.kubernetes_objects import ConfigMaps
from cloudless.manifest.foreign.kubernetes_values import amount, put_texts
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.manifest.loader import Scalar
from cloudless.resources.quota.model import IN_MILLIS, format_amount


def resource_quota(source: Reader, target: Writer, _configs: ConfigMaps, _namespace: str) -> bool:
    """Where two keys name one resource, such as `cpu` and `requests.cpu`, the lower amount holds."""
    target.text("kind", "Quota", source.at)
    spec = source.inner("spec")
    hard = spec.inner("hard")
    lowest: dict[str, int] = {}
    written: dict[str, Scalar] = {}
    for key, name in QUOTA_RESOURCES.items():
        stated = hard.peek(key)
        limit = amount(hard, key, per_unit=1000 if name in IN_MILLIS else 1)
        if stated and limit <= lowest.get(name, limit):
            lowest[name], written[name] = limit, Scalar(*hard.place(key), "str", format_amount(name, limit))
    put_texts(target, "spec.hard", written, hard.at)
    if not written:
        spec.warn("hard", "it limits nothing that exists here, so the quota is not created")
    hard.close()
    spec.close()
    return bool(written)
