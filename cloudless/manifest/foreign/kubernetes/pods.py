"""Converts the spec of a Kubernetes Pod: its containers, and the settings that they share."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.core.syntax.label_matching import meets_all
from cloudless.manifest.foreign.kubernetes.containers import cdi_device, container, hook, rights
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex
from cloudless.manifest.foreign.kubernetes.pod_placement import placement
from cloudless.manifest.foreign.kubernetes.pod_volumes import volumes
from cloudless.manifest.foreign.kubernetes_values import (
    as_selector,
    integer,
    is_off,
    items_below,
    label_selector,
    put_switch,
    put_word,
    text_below,
    words,
)
from cloudless.manifest.foreign.reading import Reader, Writer, texts
from cloudless.yamlfile.loader import Node
from cloudless.yamlfile.loader import Sequence as SequenceNode

_GRACE_S: Final = 30
_DNS_POLICIES: Final = ("", "ClusterFirst", "ClusterFirstWithHostNet", "Default", "None")


def pod(
    source: Reader, target: Writer, configs: ObjectIndex, namespace: str, labels: Mapping[str, str], name: str = ""
) -> None:
    """Writes a Pod's spec below `spec` of a workload, and leaves `source` open. `labels` are the Pod's, and `name` is
    that of a Pod without a controller."""
    account = _service_account(source, target, configs, namespace)
    known = {"spec.serviceAccountName": account} | ({"metadata.name": name} if name else {})
    containers = _containers(source, target, configs, namespace, known)
    rows = volumes(source, [written.node for written in containers], configs, namespace)
    target.list("spec.volumes", rows, source.place("volumes"))
    placement(source, target, namespace, labels)
    _convert_security(source, target, containers)
    _convert_host_names(source, target, name)
    _dns(source, target)


def _containers(
    source: Reader, target: Writer, configs: ObjectIndex, namespace: str, known: Mapping[str, str]
) -> list[Writer]:
    """Writes the containers, their hooks and the grace period, and returns the converted containers."""
    stated_s = integer(source, "terminationGracePeriodSeconds")
    grace_s = _GRACE_S if stated_s is None else stated_s
    grace = f"{grace_s}s" if grace_s else "1ms"  # 0 would mean our default
    target.text("spec.termination.gracePeriod", grace, source.place("terminationGracePeriodSeconds"))
    policy = text_below(source.node, "restartPolicy") or "Always"
    converted: list[Writer] = []
    running: list[tuple[Writer, Writer | None, tuple[int, int]]] = []  # each with its preStop hook
    ports: set[tuple[str, str]] = set()
    for key in ("initContainers", "containers"):
        rows: list[Node] = []
        for item in source.items(key):
            written = container(item, configs, namespace, known)
            own_policy = item.word("restartPolicy")
            is_sidecar = key == "initContainers" and own_policy == "Always"
            if is_sidecar:
                written.switch("sidecar", on=True, at=item.place("restartPolicy"))
            elif own_policy not in ("", policy):
                item.refuse("restartPolicy", "not supported: all containers have the Pod's restart policy")
            lifecycle = item.inner("lifecycle")
            put_word(written, "stopSignal", lifecycle, "stopSignal")
            if after := hook(lifecycle.inner("postStart")):
                written.list("postStart", [after.node], lifecycle.place("postStart"))
            before = hook(lifecycle.inner("preStop"))
            if is_sidecar or key == "containers":
                running.append((written, before, lifecycle.place("preStop")))
                _drop_repeated_ports(written, ports)
            elif before:
                lifecycle.refuse("preStop", "an init container that is no sidecar cannot have hooks")
            rows.append(written.node)
            converted.append(written)
        target.list(f"spec.{key}", rows, source.place(key))
    for written, before, at in running:
        # A pause that outlasts the grace period is an error in a hook of the whole replica.
        sleep_s = int(text_below(before.node, "sleep").removesuffix("s") or 0) if before else 0
        if before and len(running) == 1 and (not sleep_s or sleep_s < grace_s):
            target.put("spec.termination.preStop", before.node, at)
        elif before:
            written.list("preStop", [before.node], at)
    return converted


def _drop_repeated_ports(written: Writer, seen: set[tuple[str, str]]) -> None:
    """Removes repeated ports that have no name or host port. Kubernetes lets a Pod declare a port twice."""
    ports = written.node.items.get("ports")
    if isinstance(ports, SequenceNode):
        kept = []
        for port in ports.items:
            key = (text_below(port, "containerPort"), text_below(port, "protocol") or "TCP")
            if key not in seen or text_below(port, "name") or text_below(port, "hostPort"):
                kept.append(port)
            seen.add(key)
        ports.items = kept


def _service_account(source: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> str:
    """Writes the pull secrets, which are the account's unless the Pod has its own. Returns the account's name."""
    names = {key: source.word(key) for key in ("serviceAccountName", "serviceAccount")}
    key, name = next(((key, name) for key, name in names.items() if name), ("serviceAccountName", "default"))
    account = configs.objects.get(("ServiceAccount", namespace, name))
    secrets: dict[str, tuple[int, int]] = {}
    for reference in source.items("imagePullSecrets"):
        secrets.setdefault(reference.word("name"), reference.at)
    for inherited in () if secrets else items_below(account, "imagePullSecrets"):
        source.translation.count(source.at, text_below(inherited, "name"), values=3)
        secrets[text_below(inherited, "name")] = source.place(key)
    rows: list[Node] = []
    for secret, at in secrets.items():
        row = Writer(at)
        row.text("name", secret, at)
        rows += [row.node] if secret else []
    target.list("spec.imagePullSecrets", rows, source.place("imagePullSecrets"))
    if account is None and name != "default":
        tokenless = is_off(source.peek("automountServiceAccountToken"))
        message = "the ServiceAccount is not in these files, so its imagePullSecrets do not apply"
        source.warn(key, message if tokenless else f"{message}; there is no Kubernetes API, so no token is mounted")
    return name


def _convert_security(source: Reader, target: Writer, containers: list[Writer]) -> None:
    """Writes the Pod's security context and host namespaces; the `nvidia` runtime becomes GPU devices."""
    written = Writer(source.at)
    rights(source.inner("securityContext"), written)
    for key in ("hostNetwork", "hostPID", "hostIPC", "hostUsers"):
        put_switch(written, f"securityContext.{key}", source, key)
    put_switch(target, "spec.shareProcessNamespace", source, "shareProcessNamespace")
    at, runtime = source.place("runtimeClassName"), source.word("runtimeClassName")
    if runtime != "nvidia":
        written.text("securityContext.runtimeClassName", runtime, at)
    elif not any("devices" in converted.node.items for converted in containers):
        for converted in containers:
            converted.list("devices", [cdi_device("nvidia.com/gpu=all", at)], at)
    target.put("spec.securityContext", written.node.items.get("securityContext"), source.place("securityContext"))


def _convert_host_names(source: Reader, target: Writer, name: str) -> None:
    """Writes the Pod's hostname, which defaults to its name, its subdomain and its host aliases."""
    target.text("spec.hostname", name[:63].rstrip("-."), source.at)
    for key in ("hostname", "hostnameOverride"):
        put_word(target, "spec.hostname", source, key)
    put_word(target, "spec.subdomain", source, "subdomain")
    rows: list[Node] = []
    for alias in source.items("hostAliases"):
        row = Writer(alias.at)
        row.move(alias, "ip", "hostnames")
        rows.append(row.node)
    target.list("spec.hostAliases", rows, source.place("hostAliases"))


def _dns(source: Reader, target: Writer) -> None:
    """Writes `dnsConfig` and a `dnsPolicy` of None to `spec.dns`, and refuses an unknown policy."""
    config, policy = source.inner("dnsConfig"), source.word("dnsPolicy")
    written = Writer(config.at)
    for key in ("nameservers", "searches"):
        written.list(key, words(config, key), config.place(key))
    options: list[Node] = []
    for option in config.items("options"):
        options += texts([":".join(filter(None, (option.word("name"), option.word("value"))))], option.at)
    written.list("options", options, config.place("options"))
    if policy == "None":
        written.switch("replace", on=True, at=source.place("dnsPolicy"))
    elif policy not in _DNS_POLICIES:
        source.refuse("dnsPolicy", f"{policy[:40]!r} is not a DNS policy", f"use one of {', '.join(_DNS_POLICIES[1:])}")
    if written.node.items:
        target.put("spec.dns", written.node, config.at)


def own_only(selector: Reader, labels: Mapping[str, str]) -> None:
    """Refuses a controller's selector that does not match its own template, as Kubernetes does."""
    wanted = as_selector(label_selector(selector).node)
    for key, value in wanted.match_labels.items():
        if labels.get(key) != value:
            selector.refuse("matchLabels", f"the template has no label {key}={value}"[:160], "select its own labels")
    if not meets_all(wanted.match_expressions, labels):
        selector.refuse("matchExpressions", "the template's labels do not match", "select its own labels")
