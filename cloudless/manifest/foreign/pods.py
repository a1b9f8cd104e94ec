"""Converts a pod template: the settings that its containers share, and its placement."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.manifest.foreign.containers import ConfigMaps, action, container, rights
from cloudless.manifest.foreign.reading import ANYTHING, Reader, Writer
from cloudless.manifest.loader import Mapping as MappingNode
from cloudless.manifest.loader import Node, Scalar

# Kubernetes' names of what every node has here.
_NODE_LABELS: Final[Mapping[str, str]] = {
    "kubernetes.io/arch": "arch",
    "kubernetes.io/os": "os",
    "kubernetes.io/hostname": "node",
    "topology.kubernetes.io/zone": "zone",
    "topology.kubernetes.io/region": "region",
}
_HARD: Final = "requiredDuringSchedulingIgnoredDuringExecution"
_SOFT: Final = "preferredDuringSchedulingIgnoredDuringExecution"
_BY_HAND: Final = "use placement in a cloudless.dev/v1 manifest"


def pod(source: Reader, target: Writer, configs: ConfigMaps, namespace: str, labels: Mapping[str, str]) -> None:
    """Writes a pod's spec below `spec` of a workload; `labels` are its own."""
    rows: list[Node] = []
    for each in source.items("containers"):
        rows.append(container(each, configs, namespace).node)
        _hooks(each.inner("lifecycle"), target)
        each.close()
    if len(rows) > 1 and "termination" in target.node.items.get("spec", MappingNode(0, 0)).items:  # type: ignore[union-attr]
        source.refuse(
            "containers", "a hook applies to the whole replica, and this pod has several containers", _BY_HAND
        )
    target.list("spec.containers", rows, source.at)
    target.list("spec.volumes", [_volume(each, configs, namespace).node for each in source.items("volumes")], source.at)
    if "terminationGracePeriodSeconds" not in source:
        target.text("spec.termination.gracePeriod", "30s", source.at)  # Kubernetes' default, not ours
    target.seconds("spec.termination.gracePeriod", source, "terminationGracePeriodSeconds")
    target.put("spec.imagePullSecrets", source.take("imagePullSecrets"), source.place("imagePullSecrets"))
    _placement(source, target, labels)
    inner = Writer(source.at)
    rights(source.inner("securityContext"), inner)
    for key in ("hostNetwork", "hostPID", "hostIPC", "hostUsers", "runtimeClassName"):
        inner.put(f"securityContext.{key}", source.take(key), source.place(key))
    target.put("spec.securityContext", inner.node.items.get("securityContext"))
    source.passes("dnsPolicy", "ClusterFirst", "ClusterFirstWithHostNet")
    source.passes("schedulerName", "default-scheduler")
    source.passes("enableServiceLinks", ANYTHING)
    source.passes("automountServiceAccountToken", "false")
    for key in ("serviceAccountName", "serviceAccount"):
        source.passes(key, "default")
    source.hints(
        {
            "initContainers": "do the initialization in the program, or at image build time",
            "serviceAccountName": "leave it out: replicas have no service accounts",
            "priorityClassName": "use priority (0 to 100) in a cloudless.dev/v1 manifest",
            "priority": "use priority (0 to 100) in a cloudless.dev/v1 manifest",
            "nodeName": "use a nodeSelector {kubernetes.io/hostname: NODE}",
            "hostAliases": "create a Service with external backends",
        }
    )


def _hooks(source: Reader, target: Writer) -> None:
    if before := source.inner("preStop"):
        hook = action(before)
        if pause := before.inner("sleep"):
            hook.seconds("sleep", pause, "seconds")
            pause.close()
        before.close()
        target.put("spec.termination.preStop", hook.node, before.at)
    source.hints({"postStart": "do this in the program at startup"})
    source.close()


def _volume(source: Reader, configs: ConfigMaps, namespace: str) -> Writer:
    written = Writer(source.at)
    written.move(source, "name")
    if "emptyDir" in source:
        place = source.place("emptyDir")
        room = source.inner("emptyDir")
        kind = MappingNode(*place)
        written.put("ephemeral", kind, place)
        written.put("ephemeral.sizeLimit", room.take("sizeLimit"), place)
        room.passes("medium", "")
        room.hints({"medium": "leave it out: only secret volumes are kept in memory"})
        room.close()
    if secret := source.inner("secret"):
        written.put("secret.name", secret.take("secretName"), secret.at)
        secret.passes("defaultMode", ANYTHING)  # who runs can read them, nobody can write them
        secret.close()
    if config := source.inner("configMap"):
        written.put("config.files", _files(config, configs, namespace), config.at)
        config.close()
    source.hints(
        {"persistentVolumeClaim": ("volumes are deleted with their replica: keep persistent data outside the fabric")}
    )
    source.close()
    return written


def _files(config: Reader, configs: ConfigMaps, namespace: str) -> Node:
    """All of a ConfigMap's files, or those that are chosen, under their names there."""
    config.passes("defaultMode", ANYTHING)
    optional = config.peek("optional") == "true"
    data = configs.of(config, namespace)
    chosen = {} if "items" in config else dict(data)
    if "items" in config:
        for item in config.items("items"):
            key = item.word("key")
            if data and key not in data and not optional:
                item.refuse("key", f"the ConfigMap has no key {key[:60]!r}", f"it has {', '.join(data)}")
            elif key in data:
                chosen[item.word("path") or key] = data[key]
            item.passes("path", ANYTHING)
            item.passes("mode", ANYTHING)
            item.close()
    files = MappingNode(*config.at)
    for name, text in chosen.items():
        config.translation.count(config.at, name, text.text, values=2)
        files.items[name], files.keys[name] = text, (text.line, text.column)
    return files


def _placement(source: Reader, target: Writer, labels: Mapping[str, str]) -> None:
    selector = Writer(source.at)
    for key, value, at in source.entries("nodeSelector"):
        source.demand(selector.node, _node_label(key), Scalar(*at, "str", value), source.below("nodeSelector"))
    affinity = source.inner("affinity")
    _node_affinity(affinity.inner("nodeAffinity"), selector)
    if selector.node.items:
        target.put("spec.placement.nodeSelector", selector.node)
    for key, to in (("podAffinity", "affinity"), ("podAntiAffinity", "antiAffinity")):
        terms = affinity.inner(key)
        rows = [_neighbours(term, term.at, 0).node for term in terms.items(_HARD)]
        for wish in terms.items(_SOFT):
            weight = wish.number("weight") or 1
            rows.append(_neighbours(wish.inner("podAffinityTerm"), wish.at, weight).node)
            wish.close()
        target.list(f"spec.placement.{to}", rows, terms.at)
        terms.close()
    affinity.close()
    target.list(
        "spec.placement.tolerations", [_toleration(each).node for each in source.items("tolerations")], source.at
    )
    spread = [_spread(each, labels).node for each in source.items("topologySpreadConstraints")]
    target.list("spec.placement.spread", spread, source.at)


def _node_label(key: str) -> str:
    return _NODE_LABELS.get(key, key)


def _node_affinity(source: Reader, selector: Writer) -> None:
    """Only what a selector says as well: one value of each label."""
    required = source.inner(_HARD)
    terms = list(required.items("nodeSelectorTerms"))
    if len(terms) > 1:
        required.refuse("nodeSelectorTerms", "alternative terms are not supported", _BY_HAND)
    for term in terms[:1]:
        for each in term.items("matchExpressions"):
            key, operator, values = each.word("key"), each.word("operator"), each.nodes("values")
            if operator == "In" and len(values) == 1 and isinstance(values[0], Scalar):
                each.demand(selector.node, _node_label(key), values[0], each.below("values"))
            else:
                each.refuse(
                    "operator", f"{operator} with {len(values)} values is not supported", "use In with one value"
                )
            each.close()
        term.close()
    required.close()
    source.hints({_SOFT: "set preferred regions and zones in a cloudless.dev/v1 manifest, or leave it out"})
    source.close()


def _neighbours(term: Reader, at: tuple[int, int], weight: int) -> Writer:
    """`weight` 0: it is required."""
    written = Writer(at)
    selector = term.inner("labelSelector")
    written.put("matchLabels", selector.take("matchLabels"), selector.at)
    selector.hints({"matchExpressions": "use matchLabels"})
    selector.close()
    _topology(term, written)
    if weight:
        written.number("weight", weight, at)
    else:
        written.switch("required", on=True, at=at)
    term.hints({"namespaces": "terms match only workloads in the same namespace"})
    term.close()
    return written


def _topology(source: Reader, written: Writer) -> None:
    at = source.place("topologyKey")
    written.text("topologyKey", _node_label(source.word("topologyKey")), at)


def _toleration(source: Reader) -> Writer:
    written = Writer(source.at)
    written.move(source, "key", "operator", "value", "effect")
    source.hints({"tolerationSeconds": "use disruption.offlineGrace in a cloudless.dev/v1 manifest"})
    source.close()
    return written


def _spread(source: Reader, labels: Mapping[str, str]) -> Writer:
    written = Writer(source.at)
    written.move(source, "maxSkew")
    _topology(source, written)
    unsatisfiable = source.word("whenUnsatisfiable")
    if unsatisfiable != "ScheduleAnyway":
        written.switch("required", on=True, at=source.at)
    own_only(source.inner("labelSelector"), labels)
    source.close()
    return written


def own_only(selector: Reader, labels: Mapping[str, str]) -> None:
    """A selector has to mean the workload itself: here, nothing else can be meant."""
    for key, value, at in selector.entries("matchLabels"):
        if labels.get(key) != value:
            message = f"the workload has no label {key}={value}"
            selector.translation.report(at, selector.below("matchLabels"), message[:160], "select its own labels")
    selector.close()
