"""Converts Kubernetes objects by kind. `fields.KINDS` defines how each kind is treated."""

from __future__ import annotations

import difflib
import json
import unicodedata
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from cloudless.core.syntax.labels import NAME_LENGTH_MAX
from cloudless.manifest import schema
from cloudless.manifest.foreign.field_table import Treatment
from cloudless.manifest.foreign.kubernetes import (
    data,
    ingress,
    persistent_volumes,
    policies,
    quotas,
    services,
    workloads,
)
from cloudless.manifest.foreign.kubernetes.fields import KINDS, OPTIONAL_WEBHOOKS, OTHER_KINDS
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex
from cloudless.manifest.foreign.kubernetes.workloads import Converter, running
from cloudless.manifest.foreign.kubernetes_values import (
    below,
    is_on,
    items_below,
    native_name,
    put_texts,
    put_word,
    suffix,
    text_below,
    text_map,
)
from cloudless.manifest.foreign.reading import Reader, Translation, Writer, word
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node, Scalar
from cloudless.yamlfile.loader import Sequence as SequenceNode

_NOTES: Final = ("kubectl.kubernetes.io/", "deployment.kubernetes.io/")  # prefixes of Kubernetes' own annotations
_KEEP_THEIR_NAMES: Final = ("ConfigMap", "Secret", "Namespace", "Service")
_GROUPS: Final = ("", "apps", "batch", "extensions", "autoscaling", "policy", "networking.k8s.io", "discovery.k8s.io")
_SUGGESTIONS_MAX: Final = 200


def is_one(root: Node) -> bool:
    """Returns whether a document is a Kubernetes object."""
    return schema.is_kubernetes(word(root, "apiVersion"), word(root, "kind"))


def documents(roots: Iterable[Node]) -> Iterator[Node]:
    """Yields the documents, with each List or typed list (such as PodList) replaced by its items."""
    for root in roots:
        kind, items = word(root, "kind"), below(root, "items")
        is_list = is_one(root) and kind.endswith("List") and (kind == "List" or kind.removesuffix("List") in KINDS)
        if is_list and isinstance(items, SequenceNode):
            yield from documents(_typed(item, root) for item in items.items)
        elif not (is_list and (items is None or (isinstance(items, Scalar) and items.kind == "null"))):
            yield root


def _typed(item: Node, root: Node) -> Node:
    """Returns an item of a typed list with its apiVersion and kind, which the Kubernetes API leaves out."""
    kind, at = word(root, "kind").removesuffix("List"), (item.line, item.column)
    if not kind or not isinstance(item, MappingNode):
        return item
    header: dict[str, Node] = {
        "apiVersion": Scalar(*at, "str", word(root, "apiVersion")),
        "kind": Scalar(*at, "str", kind),
    }
    return MappingNode(*at, header | item.items, dict.fromkeys(header, at) | item.keys, item.size)


def config_maps(files: Iterable[tuple[str, Node]], namespace: str) -> ObjectIndex:
    """Indexes the ConfigMaps and the other Kubernetes objects among these documents, each given with its file."""
    found = ObjectIndex()
    for _, root in files:
        if is_one(root):
            found.add(root, namespace)
    return found


def translate(translation: Translation, root: MappingNode, configs: ObjectIndex, namespace: str) -> list[MappingNode]:
    """Returns the native documents for a Kubernetes object; none if it is ignored or only contributes to others."""
    kind, group = word(root, "kind"), word(root, "apiVersion").rpartition("/")[0]
    field = KINDS.get(kind, OTHER_KINDS)
    if field.of is not None and group not in _GROUPS:
        field = OTHER_KINDS  # such as Calico's NetworkPolicy
    source = Reader(translation, root, "", field.of)
    source.take("apiVersion")
    source.take("kind")
    namespace = text_below(root, "metadata", "namespace") or namespace
    if kind.endswith("WebhookConfiguration") and _is_optional(root):
        field = OPTIONAL_WEBHOOKS
    if field.treatment is Treatment.IGNORED:
        name = text_below(root, "metadata", "name")[:80]
        source.warn("kind", f"the {kind} {name!r} is ignored: {field.text}", field.remedy)
        return []
    if field.treatment is Treatment.REFUSED:
        may_be_typo = kind not in KINDS and group in _GROUPS and len(translation.problems) < _SUGGESTIONS_MAX
        if not kind:
            source.refuse("kind", "the kind is missing", "write one, such as kind: Deployment")
        elif may_be_typo and (close := _closest_kind(kind)):
            source.refuse("kind", f"unknown kind {kind[:60]!r}", f"did you mean {close!r}?")
        else:
            source.refuse("kind", f"the kind {kind[:60]} is not supported: {field.text}", field.remedy)
        return []
    metadata = source.inner("metadata")
    if owner := _controller(metadata, configs, namespace):
        source.warn("kind", f"this {kind} is skipped, because it belongs to the {owner} in these files")
        return []
    written = Writer(source.at)
    written.text("apiVersion", schema.API_VERSION, source.place("apiVersion"))
    _convert_metadata(metadata, written, root)
    configs.translating, configs.declared = text_below(written.node, "metadata", "name"), []
    made = _KINDS[kind](source, written, configs, namespace)
    source.close()
    return [*configs.declared, written.node] if made else []


def _is_optional(webhooks: Node) -> bool:
    """Returns whether all webhooks have `failurePolicy: Ignore`. Kubernetes too admits every object while such webhooks
    do not answer, so nothing can rely on them."""
    return {text_below(webhook, "failurePolicy") for webhook in items_below(webhooks, "webhooks")} == {"Ignore"}


def _closest_kind(kind: str) -> str:
    """Returns the known kind that most resembles this one, or "" if none is close."""
    by_lower = {name.lower(): name for name in KINDS}
    close = difflib.get_close_matches(unicodedata.normalize("NFKC", kind[:60]).lower(), by_lower, n=1, cutoff=0.75)
    return by_lower[close[0]] if close else ""


def _controller(metadata: Reader, configs: ObjectIndex, namespace: str) -> str:
    """Returns the kind and name of the object's controller if that is in these files, or "". `kubectl get all` lists a
    Deployment together with its ReplicaSets and Pods, which must not run twice."""
    for owner in metadata.nodes("ownerReferences"):
        kind, name = text_below(owner, "kind"), text_below(owner, "name")
        if is_on(text_below(owner, "controller")) and kind in _KINDS and (kind, namespace, name) in configs.objects:
            return f"{kind} {name[:80]!r}"
    return ""


def _convert_metadata(source: Reader, target: Writer, root: Node) -> None:
    """Writes the object's name, namespace, labels and annotations, generating or adapting the name."""
    target.put("metadata", Writer(source.at).node, source.at)
    kind, name, prefix = word(root, "kind"), source.word("name"), source.word("generateName")
    if prefix and not name:
        name = prefix.replace(".", "-")[: NAME_LENGTH_MAX - len(suffix(""))] + suffix(json.dumps(_content(root)))
        source.warn("generateName", f"it is named {name}; only a changed object gets a new name")
    elif kind not in _KEEP_THEIR_NAMES and kind in _CREATED and native_name(name) != name:
        name = native_name(name)
        source.warn("name", f"it is named {name}, because names here have no dots and at most 63 characters")
    target.text("metadata.name", name, source.place("name"))
    put_word(target, "metadata.namespace", source, "namespace")
    put_texts(target, "metadata.labels", text_map(source, "labels"), source.place("labels"))
    annotations = {key: text for key, text in text_map(source, "annotations").items() if not key.startswith(_NOTES)}
    put_texts(target, "metadata.annotations", annotations, source.place("annotations"))


def _content(node: Node) -> object:
    """Returns the values of a tree without positions, the order of keys, `data` and `stringData`."""
    if isinstance(node, MappingNode):
        return [(key, _content(node.items[key])) for key in sorted(node.items) if key not in ("data", "stringData")]
    return [_content(item) for item in node.items] if isinstance(node, SequenceNode) else node.text


def _namespace(source: Reader, target: Writer, _configs: ObjectIndex, _name: str) -> bool:
    """Converts a Namespace, which needs only its kind."""
    target.text("kind", "Namespace", source.at)
    return True


_CREATED: Final[Mapping[str, Converter]] = {
    "Pod": workloads.bare_pod,
    "Deployment": running("service", workloads.deployment),
    "ReplicaSet": running("service", workloads.replica_set),
    "ReplicationController": running("service", workloads.replica_set),
    "StatefulSet": running("service", workloads.stateful_set),
    "DaemonSet": running("system", workloads.daemon_set),
    "Job": workloads.job,
    "CronJob": workloads.cron_job,
    "Service": services.service,
    "Ingress": ingress.ingress,
    "ConfigMap": data.config_map,
    "Secret": data.secret,
    "PersistentVolumeClaim": data.claim,
    "NetworkPolicy": policies.network_policy,
    "PodDisruptionBudget": policies.disruption_budget,
    "HorizontalPodAutoscaler": policies.autoscaler,
    "ResourceQuota": quotas.resource_quota,
    "Namespace": _namespace,
}
_KINDS: Final[Mapping[str, Converter]] = {
    **_CREATED,
    "Endpoints": services.endpoints,
    "EndpointSlice": services.endpoints,
    "PersistentVolume": persistent_volumes.persistent_volume,
    "ServiceAccount": data.service_account,
}
