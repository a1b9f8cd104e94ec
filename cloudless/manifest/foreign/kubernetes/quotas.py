"""Converts Kubernetes' ResourceQuota."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex
from cloudless.manifest.foreign.kubernetes_values import amount, put_texts
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.resources.quota.model import IN_MILLIS, format_amount
from cloudless.yamlfile.loader import Scalar

# The quota resource for each key of a ResourceQuota.
_RESOURCES: Final[Mapping[str, str]] = {
    **{key: name for name in ("cpu", "memory", "ephemeral-storage") for key in (name, f"requests.{name}")},
    **{key: key for key in ("limits.cpu", "limits.memory")},
    **{key: name for name in ("services", "secrets", "configmaps") for key in (name, f"count/{name}")},
    **dict.fromkeys(("pods", "count/pods"), "replicas"),
    **dict.fromkeys(("persistentvolumeclaims", "count/persistentvolumeclaims"), "volumes"),
    "requests.storage": "storage",
    "services.nodeports": "nodeports",
    "count/serviceaccounts": "serviceaccounts",
    "count/networkpolicies.networking.k8s.io": "networkpolicies",
    "count/poddisruptionbudgets.policy": "disruptionbudgets",
    "count/horizontalpodautoscalers.autoscaling": "autoscalers",
}
_WORKLOAD_COUNTS: Final = (
    *("replicationcontrollers", "count/replicationcontrollers", "count/jobs.batch", "count/cronjobs.batch"),
    *(f"count/{plural}.apps" for plural in ("deployments", "replicasets", "statefulsets", "daemonsets")),
)
_REMEDIES: Final = {
    **dict.fromkeys(_WORKLOAD_COUNTS, "workloads are not counted by type; limit workloads in a cloudless.dev/v1 Quota"),
    "services.loadbalancers": "limit services.nodeports",
    "limits.ephemeral-storage": "limit requests.ephemeral-storage",
}


def resource_quota(source: Reader, target: Writer, _configs: ObjectIndex, _namespace: str) -> bool:
    """Converts a ResourceQuota. If two keys name the same resource (`cpu`, `requests.cpu`), the lower amount
    applies."""
    target.text("kind", "Quota", source.at)
    spec = source.inner("spec")
    hard = spec.inner("hard")
    lowest: dict[str, int] = {}
    written: dict[str, Scalar] = {}
    for key, name in _RESOURCES.items():
        stated = hard.peek(key)
        limit = amount(hard, key, per_unit=1000 if name in IN_MILLIS else 1)
        if stated and limit <= lowest.get(name, limit):
            lowest[name], written[name] = limit, Scalar(*hard.place(key), "str", format_amount(name, limit))
    put_texts(target, "spec.hard", written, hard.at)
    if not written:
        spec.warn("hard", "it limits nothing that exists here, so the quota is not created")
    hard.take("resourcequotas")  # only administrators of all namespaces create quotas
    hard.hints(_REMEDIES)
    return bool(written)
