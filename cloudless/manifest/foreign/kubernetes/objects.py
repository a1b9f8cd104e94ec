"""Indexes the Kubernetes objects in all files of one command, for objects that refer to each other."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field

from cloudless.manifest.foreign.kubernetes_values import below, is_on, items_below, text_below, texts_below
from cloudless.manifest.foreign.reading import Reader
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node, Scalar

_WORKLOADS = ("Pod", "Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job", "CronJob")
NAMESPACE_NAME_LABEL = "kubernetes.io/metadata.name"
SERVICE_NAME_LABEL = "kubernetes.io/service-name"


@dataclass(slots=True)
class ObjectIndex:
    """Holds the Kubernetes objects in the files. `data` has the values of the ConfigMaps, by namespace and name."""

    data: dict[tuple[str, str], Mapping[str, Scalar]] = field(default_factory=dict)
    objects: dict[tuple[str, str, str], Node] = field(default_factory=dict)  # by kind, namespace and name
    endpoints: dict[tuple[str, str], list[Node]] = field(default_factory=dict)  # by their Service
    namespace_labels: dict[str, Mapping[str, str]] = field(default_factory=dict)
    workload_namespaces: set[str] = field(default_factory=set)
    ingress_hosts: Counter[str] = field(default_factory=Counter)  # how many Ingresses have each
    # The values that the Pod being translated takes from `data`, keyed as `core.translated.config_digest` says.
    consumed: dict[tuple[str, str, str], str] = field(default_factory=dict)
    translating: str = ""  # the name of the object being translated
    declared: list[MappingNode] = field(default_factory=list)  # the native documents that it needs beside its own
    bindings: dict[tuple[str, str], Node] | None = None  # see `persistent_volumes`; None until they are needed

    def add(self, root: Node, default_namespace: str) -> None:
        """Indexes the object by kind, namespace and name, and notes what other objects need from it."""
        kind, name = text_below(root, "kind"), text_below(root, "metadata", "name")
        namespace = text_below(root, "metadata", "namespace") or default_namespace
        self.objects[kind, namespace, name] = root
        if kind == "ConfigMap":
            self.data[namespace, name] = {**_values(below(root, "binaryData")), **_values(below(root, "data"))}
        elif kind in ("Endpoints", "EndpointSlice"):
            self.endpoints.setdefault((namespace, service_of(root)), []).append(root)
        elif kind == "Namespace":
            self.namespace_labels[name] = texts_below(root, "metadata", "labels") | {NAMESPACE_NAME_LABEL: name}
        elif kind == "Ingress":
            self.ingress_hosts.update(ingress_hosts(root))
        elif kind in _WORKLOADS:
            self.workload_namespaces.add(namespace)

    def of(self, source: Reader, namespace: str) -> Mapping[str, Scalar]:
        """Returns the values of the ConfigMap that `source` names; none if it is not in these files."""
        return self.data.get((namespace, text_below(source.node, "name")), {})

    def value(self, source: Reader, item: Reader, namespace: str) -> Scalar | None:
        """Returns the value of `item`'s key in the ConfigMap that `source` names. Warns if a required key is
        missing."""
        name, key = text_below(source.node, "name"), text_below(item.node, "key")
        found = self.of(source, namespace).get(key)
        if found is None and (namespace, name) in self.data and not is_on(text_below(source.node, "optional")):
            message = f"the ConfigMap {name[:60]!r} has no key {key[:60]!r}, so the replica will not start"
            item.translation.warn(item.place("key"), item.below("key"), message, "add the key, or set optional: true")
        return found


def service_of(endpoints: Node) -> str:
    """Returns the name of the Service that an Endpoints or EndpointSlice object belongs to."""
    if text_below(endpoints, "kind") == "Endpoints":
        return text_below(endpoints, "metadata", "name")
    return text_below(endpoints, "metadata", "labels", SERVICE_NAME_LABEL)


def ingress_hosts(ingress: Node | None) -> set[str]:
    return {text_below(rule, "host") for rule in items_below(ingress, "spec", "rules")} or {""}


def _values(data: Node | None) -> dict[str, Scalar]:
    """Returns the entries of a ConfigMap's data as strings, each at the position of its key."""
    if not isinstance(data, MappingNode):
        return {}
    return {key: Scalar(*data.keys[key], "str", text) for key, text in texts_below(data).items()}
