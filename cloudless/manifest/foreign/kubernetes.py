"""Converts Kubernetes objects by kind.

The kinds are Deployment, StatefulSet, DaemonSet, Job, CronJob, Service, Secret, ConfigMap, Namespace and List.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from cloudless.manifest import schema
from cloudless.manifest.foreign.containers import ConfigMaps
from cloudless.manifest.foreign.reading import ANYTHING, WRITTEN_BY_KUBERNETES, Reader, Translation, Writer, word
from cloudless.manifest.foreign.workloads import Make, cron_job, daemon_set, deployment, job, running, stateful_set
from cloudless.manifest.loader import Mapping as MappingNode
from cloudless.manifest.loader import Node, Scalar
from cloudless.manifest.loader import Sequence as SequenceNode

_NEAR: Final = ("PreferClose", "PreferSameZone", "PreferSameNode")  # ours: the node, then the zone, then the region
_NOTES: Final = ("kubectl.kubernetes.io/", "deployment.kubernetes.io/")  # its own, among the annotations


def is_one(root: Node) -> bool:
    return schema.is_kubernetes(word(root, "apiVersion"), word(root, "kind"))


def documents(roots: Iterable[Node]) -> Iterator[Node]:
    """Each of them, those in lists by themselves."""
    for root in roots:
        items = root.items.get("items") if isinstance(root, MappingNode) and word(root, "kind") == "List" else None
        if is_one(root) and isinstance(items, SequenceNode):
            yield from documents(items.items)
        else:
            yield root


def config_maps(files: Iterable[tuple[str, Node]], namespace: str) -> ConfigMaps:
    """What those among these documents hold; each with its file."""
    found = ConfigMaps()
    for file, root in files:
        if is_one(root) and word(root, "kind") == "ConfigMap":
            assert isinstance(root, MappingNode)
            data, metadata = root.items.get("data"), root.items.get("metadata", root)
            texts = data.items.items() if isinstance(data, MappingNode) else ()
            key = (word(metadata, "namespace") or namespace, word(metadata, "name"))
            found.data[key] = {name: text for name, text in texts if isinstance(text, Scalar)}
            found.places[key] = (file, root.line, root.column)
    return found


def translate(translation: Translation, root: MappingNode, configs: ConfigMaps, namespace: str) -> list[MappingNode]:
    """Our document for one of Kubernetes'; none for what only gives something to others."""
    source = Reader(translation, root, "")
    kind, at = source.word("kind"), source.place("kind")
    source.take("apiVersion")
    source.take("status")
    make = _KINDS.get(kind)
    if make is None:
        known = ", ".join(sorted(_KINDS))
        translation.report(at, "kind", f"the kind {kind[:60] or '(none)'} is not supported", f"use one of {known}")
        return []
    written = Writer((root.line, root.column))
    written.text("apiVersion", schema.API_VERSION, at)
    _metadata(source.inner("metadata"), written)
    made = make(source, written, configs, word(root.items.get("metadata", root), "namespace") or namespace)
    source.close()
    return [written.node] if made else []


def _metadata(source: Reader, target: Writer) -> None:
    for key in ("name", "namespace", "labels"):
        target.put(f"metadata.{key}", source.take(key), source.place(key))
    annotations = MappingNode(*source.place("annotations"))
    for key, text, at in source.entries("annotations"):
        if not key.startswith(_NOTES):
            annotations.items[key], annotations.keys[key] = Scalar(*at, "str", text), at
    if annotations.items:
        target.put("metadata.annotations", annotations)
    for key in WRITTEN_BY_KUBERNETES:
        source.passes(key, ANYTHING)
    source.hints({"generateName": "give it a name"})
    source.close()


def _service(source: Reader, target: Writer, _configs: ConfigMaps, _namespace: str) -> bool:
    target.text("kind", "Service", source.at)
    spec = source.inner("spec")
    for key in ("selector", "sessionAffinity"):
        target.put(f"spec.{key}", spec.take(key), spec.place(key))
    if spec.peek("clusterIP") == "None":
        target.switch("spec.headless", on=True, at=spec.place("clusterIP"))
    spec.passes("clusterIP", "None")
    spec.passes("clusterIPs", ANYTHING)
    open_to_all = spec.peek("type") == "NodePort"
    spec.passes("type", "ClusterIP", "NodePort")
    ports: list[Node] = []
    for port in spec.items("ports"):
        if open_to_all and port.peek("nodePort") in ("", "0"):
            port.refuse("nodePort", "a node port needs an explicit number", "write one, such as nodePort: 30080")
        row = Writer(port.at)
        row.move(port, "name", "port", "targetPort", "protocol", "nodePort")
        port.passes("appProtocol", ANYTHING)  # a word for others; connections are passed on as they are
        port.close()
        ports.append(row.node)
    target.list("spec.ports", ports, spec.place("ports"))
    target.put("spec.ipFamilies", spec.take("ipFamilies"), spec.place("ipFamilies"))
    spec.passes("ipFamilyPolicy", ANYTHING)  # the families say it
    spec.passes("internalTrafficPolicy", "Cluster")
    spec.passes("externalTrafficPolicy", "Cluster")
    if spec.peek("trafficDistribution") in _NEAR:
        target.switch("spec.preferClose", on=True, at=spec.place("trafficDistribution"))
        spec.take("trafficDistribution")
    spec.hints(
        {
            "type": "use NodePort, and point your router or DNS at the nodes",
            "externalName": "use backends with addresses in a cloudless.dev/v1 manifest",
            "externalIPs": "use a nodePort",
            "clusterIP": "leave it out: the fabric allocates each service's address",
        }
    )
    spec.close()
    return True


def _secret(source: Reader, target: Writer, _configs: ConfigMaps, _namespace: str) -> bool:
    """Ours have the same shape."""
    target.text("kind", "Secret", source.at)
    target.move(source, "type", "data", "stringData")
    source.passes("immutable", "false")
    return True


def _config_map(source: Reader, _target: Writer, _configs: ConfigMaps, _namespace: str) -> bool:
    """It becomes part of the workloads that use it."""
    source.take("data")
    source.passes("immutable", ANYTHING)
    source.hints({"binaryData": "put binary files into the image"})
    return False


def _namespace_of(source: Reader, target: Writer, _configs: ConfigMaps, _namespace: str) -> bool:
    """Its spec is only of how Kubernetes ends it."""
    target.text("kind", "Namespace", source.at)
    source.passes("spec", ANYTHING)
    return True


_KINDS: Final[Mapping[str, Make]] = {
    "Deployment": running("service", deployment),
    "StatefulSet": running("service", stateful_set),
    "DaemonSet": running("system", daemon_set),
    "Job": job,
    "CronJob": cron_job,
    "Service": _service,
    "Secret": _secret,
    "ConfigMap": _config_map,
    "Namespace": _namespace_of,
}
