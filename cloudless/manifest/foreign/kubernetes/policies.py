"""Converts the Kubernetes kinds that govern workloads: NetworkPolicy, PodDisruptionBudget and autoscalers."""

from __future__ import annotations

from typing import Final

from cloudless.core.syntax import quantity
from cloudless.core.syntax.label_matching import selects
from cloudless.manifest.foreign.kubernetes.objects import NAMESPACE_NAME_LABEL, ObjectIndex
from cloudless.manifest.foreign.kubernetes.services import ALLOW_FROM
from cloudless.manifest.foreign.kubernetes_values import (
    amount,
    as_selector,
    integer,
    label_selector,
    native_name,
    put_bytes,
    put_number,
    put_seconds,
    put_word,
    text_below,
    words,
)
from cloudless.manifest.foreign.reading import Reader, Writer, texts
from cloudless.yamlfile.loader import Node

_SCALABLE: Final = ("Deployment", "StatefulSet", "ReplicaSet", "ReplicationController")


def network_policy(source: Reader, target: Writer, configs: ObjectIndex, _namespace: str) -> bool:
    """Converts a Kubernetes NetworkPolicy into the native manifest, and returns True."""
    target.text("kind", "NetworkPolicy", source.at)
    spec = source.inner("spec")
    target.put("spec.selector", label_selector(spec.inner("podSelector")).node, spec.place("podSelector"))
    stated = {text_below(item) for item in words(spec, "policyTypes")}
    if unknown := sorted(stated - {"Ingress", "Egress"}):
        spec.refuse("policyTypes", f"{unknown[0][:40]!r} is not a policy type", "use Ingress, Egress or both")
    for key, peers in (("ingress", "from"), ("egress", "to")):
        rules = [_rule(rule, peers, configs) for rule in spec.items(key)]
        if key.capitalize() in stated if stated else key == "ingress" or rules:
            target.put(f"spec.{key}", Writer(spec.at).node, spec.place(key))
            target.list(f"spec.{key}.allow", rules, spec.place(key))
    return True


def _rule(source: Reader, peers: str, configs: ObjectIndex) -> Node:
    """Converts an ingress or egress rule of a NetworkPolicy. `peers` is its key "from" or "to"."""
    written = Writer(source.at)
    rows = [_peer(item, configs, incoming=peers == "from") for item in source.items(peers)]
    written.list("peers", rows, source.place(peers))
    ports: list[Node] = []
    for port in source.items("ports"):
        row = Writer(port.at)
        row.move(port, "port")
        put_word(row, "protocol", port, "protocol")
        put_number(row, "endPort", port, "endPort")
        ports.append(row.node)
    written.list("ports", ports, source.place("ports"))
    return written.node


def _peer(source: Reader, configs: ObjectIndex, *, incoming: bool) -> Node:
    """Converts a NetworkPolicy peer's selectors or IP block, and reports a peer that is empty."""
    written = Writer(source.at)
    if pods := source.inner("podSelector"):
        written.put("replicas", label_selector(pods).node, pods.at)
    if namespaces := source.inner("namespaceSelector"):
        written.put("namespaces", _namespaces(namespaces, configs), namespaces.at)
        if incoming:
            message = "other namespaces stay isolated unless the Service allows them too"
            source.warn("namespaceSelector", message, f"give it the annotation {ALLOW_FROM}: NAMESPACE")
    if block := source.inner("ipBlock"):
        written.move(block, "cidr", exceptCidrs="except")
    if not written.node.items:
        message, remedy = "a peer is empty", "give it a podSelector, a namespaceSelector or an ipBlock"
        source.translation.report(source.at, source.path, message, remedy)
    return written.node


def _namespaces(source: Reader, configs: ObjectIndex) -> Node:
    """Converts a namespace selector. One on labels becomes a list of names, because the fabric stores no such
    labels."""
    written = label_selector(source)
    selector = as_selector(written.node)
    keys = {*selector.match_labels, *(expression.key for expression in selector.match_expressions)}
    if keys <= {NAMESPACE_NAME_LABEL}:
        return written.node
    source.translation.count(source.at, values=len(configs.namespace_labels) * (source.node.size if source.node else 1))
    names = [name for name, labels in configs.namespace_labels.items() if selects(selector, labels)]
    matched = ", ".join(names)[:200] or "none"
    message = f"labels of namespaces are known only from the Namespaces in these files, of which it matches {matched}"
    source.translation.warn(source.at, source.path, message, f"select by the label {NAMESPACE_NAME_LABEL}")
    row, by_name = Writer(source.at), Writer(source.at)
    row.text("key", NAMESPACE_NAME_LABEL, source.at)
    row.text("operator", "In" if names else "DoesNotExist", source.at)
    row.list("values", texts(names, source.at), source.at)
    by_name.list("matchExpressions", [row.node], source.at)
    return by_name.node


def disruption_budget(source: Reader, target: Writer, _configs: ObjectIndex, _namespace: str) -> bool:
    """Converts a PodDisruptionBudget, and returns whether it has a selector and so is created."""
    target.text("kind", "DisruptionBudget", source.at)
    spec = source.inner("spec")
    selector = spec.inner("selector")
    target.put("spec.selector", label_selector(selector).node, selector.at)
    bounds = {key: spec.word(key) for key in ("minAvailable", "maxUnavailable")}
    for key, bound in bounds.items():
        target.text(f"spec.{key}", bound, spec.place(key))
    if not any(bounds.values()):
        target.text("spec.minAvailable", "0", spec.at)
    if not selector:
        spec.warn("selector", "without a selector the budget covers no Pods, so it is not created")
    return bool(selector)


def autoscaler(source: Reader, target: Writer, _configs: ObjectIndex, _namespace: str) -> bool:
    """Converts a HorizontalPodAutoscaler of version v1 or v2, which have no conflicting fields."""
    target.text("kind", "Autoscaler", source.at)
    spec = source.inner("spec")
    target.put("spec", Writer(spec.at).node, spec.at)
    scaled = spec.inner("scaleTargetRef")
    target.text("spec.workload", native_name(scaled.word("name")), scaled.place("name"))
    if (kind := scaled.word("kind")) not in _SCALABLE and scaled:
        scaled.refuse(
            "kind", f"the kind {kind[:60] or '(none)'} cannot be scaled", f"use one of {', '.join(_SCALABLE)}"
        )
    target.number("spec.minReplicas", integer(spec, "minReplicas"), spec.place("minReplicas"))
    put_number(target, "spec.maxReplicas", spec, "maxReplicas")
    metrics = [row for item in spec.items("metrics") if (row := _metric(item)) is not None]
    if "targetCPUUtilizationPercentage" in spec:
        cpu = Writer(spec.place("targetCPUUtilizationPercentage"))
        cpu.text("resource", "cpu", spec.at)
        put_number(cpu, "utilization", spec, "targetCPUUtilizationPercentage")
        metrics.append(cpu.node)
    target.list("spec.metrics", metrics, spec.place("metrics"))
    behavior = spec.inner("behavior")
    for key in ("scaleUp", "scaleDown"):
        if rules := behavior.inner(key):
            target.put(f"spec.{key}", _scaling_rules(rules), rules.at)
    return True


def _metric(source: Reader) -> Node | None:
    """Converts an autoscaler's resource metric with its target; returns None for other metrics."""
    written = Writer(source.at)
    kind = source.word("type")
    measured = source.inner("containerResource" if kind == "ContainerResource" else "resource")
    if not measured and not source.names():
        source.refuse("type", "the metric has no source", "add resource: with a name and a target")
    resource = measured.word("name")
    written.text("resource", resource, measured.place("name"))
    put_word(written, "container", measured, "container")
    goal = measured.inner("target")
    goal.word("type")  # redundant: the value's field implies the type
    put_number(written, "utilization", goal, "averageUtilization")
    at = goal.place("averageValue")
    if resource != "cpu":
        put_bytes(written, "average", amount(goal, "averageValue"), at)
    elif millis := amount(goal, "averageValue", per_unit=1000):
        written.text("average", quantity.format_cpu(millis), at)
    return written.node if measured else None


def _scaling_rules(source: Reader) -> Node:
    """Converts an autoscaler's scale-up or scale-down behavior: its window, selection and policies."""
    written = Writer(source.at)
    at = source.place("stabilizationWindowSeconds")
    written.number("stabilizationSeconds", integer(source, "stabilizationWindowSeconds"), at)
    put_word(written, "select", source, "selectPolicy")
    rows: list[Node] = []
    for policy in source.items("policies"):
        row, kind = Writer(policy.at), policy.word("type")
        if kind not in ("Pods", "Percent"):
            policy.refuse("type", f"{kind[:40]!r} is not a type of policy", "use Pods or Percent")
        put_number(row, "percent" if kind == "Percent" else "replicas", policy, "value")
        put_seconds(row, "period", policy, "periodSeconds")
        rows.append(row.node)
    written.list("policies", rows, source.place("policies"))
    return written.node
