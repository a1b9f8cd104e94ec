"""Registers the resource kinds. One entry in `KINDS` registers a kind with the parser and the CLI.

The coordinator's side of a kind is in its subsystem. The other sides find a kind's code by name, in a package called
`kind.singular`:

    cloudless.resources.<kind>               the manifest: decoding, validation and field docs
    cloudless.ctl.resources.<kind>           table columns and `describe`

This package is pure, and imports only `cloudless.core` and `cloudless.yamlfile`. This module imports neither, because
every `cloudlessctl` command loads it.
"""

from __future__ import annotations

import importlib
from dataclasses import dataclass
from types import ModuleType
from typing import Final


@dataclass(frozen=True, slots=True)
class Kind:
    """Holds the names and scope of a resource kind."""

    name: str  # as in a manifest's `kind:`
    plural: str
    apply_order: int = 0  # `apply` writes lower numbers first
    aliases: tuple[str, ...] = ()  # further names on the command line
    namespaced: bool = True
    namespace_optional: bool = False  # without a namespace, a resource is fabric-wide instead of in the default one
    in_get_all: bool = False  # whether `cloudlessctl get all` lists it

    @property
    def singular(self) -> str:
        return self.name.lower()

    @property
    def plural_name(self) -> str:
        """Returns the plural as in the names of RPCs, such as NetworkPolicies."""
        stem = self.name[:-1]  # the last letter may change
        return stem + self.plural[len(stem) :]

    @property
    def names(self) -> tuple[str, ...]:
        """Returns every word for this kind on the command line."""
        return self.singular, self.plural, *self.aliases

    def load(self, package: str, module: str) -> ModuleType:
        """Imports `<package>.<kind>.<module>`."""
        return importlib.import_module(f"{package}.{self.singular}.{module}")


KINDS: Final[tuple[Kind, ...]] = (
    Kind("Policy", "policies", 20, ("pol",), namespace_optional=True),
    Kind("Quota", "quotas", 25, ("resourcequota", "resourcequotas")),
    Kind("Secret", "secrets", 30),
    Kind("Service", "services", 40, ("svc",), in_get_all=True),
    Kind("ConfigMap", "configmaps", 32, ("cm",)),
    Kind("Volume", "volumes", 34, ("vol", "pvc")),
    Kind("VolumeSnapshot", "volumesnapshots", 35, ("vs", "snapshot", "snapshots")),
    Kind("SnapshotSchedule", "snapshotschedules", 35),
    Kind("NetworkPolicy", "networkpolicies", 36, ("netpol",)),
    Kind("DisruptionBudget", "disruptionbudgets", 38, ("pdb",)),
    Kind("ServiceAccount", "serviceaccounts", 31, ("sa",)),
    Kind("Autoscaler", "autoscalers", 110, ("hpa",)),
    Kind("Bucket", "buckets", 33),
    Kind("Workflow", "workflows", 120, ("wf",)),
    Kind("Ingress", "ingresses", 105, ("ing",)),
    Kind("ProxyConfig", "proxyconfigs", 104),
    Kind("HostGrant", "hostgrants", 22, ("grant", "grants")),
    Kind("App", "apps", 130),
)

# These have manifests but no entry in KINDS: the scheduler depends on how nodes and workloads are stored, and
# namespaces are not stored at all.
NAMESPACE: Final = Kind("Namespace", "namespaces", 0, ("ns",), namespaced=False)
NODE: Final = Kind("Node", "nodes", 10, ("no",), namespaced=False)
WORKLOAD: Final = Kind("Workload", "workloads", 100, ("wl", "deployments", "deployment", "deploy"), in_get_all=True)


def registered(name: str) -> Kind:
    """Returns the entry of `KINDS` with this name. Raises KeyError."""
    return {kind.name: kind for kind in KINDS}[name]
