"""Converts a Kubernetes container: its environment, probes, resources and security context."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from cloudless.manifest.foreign.reading import ANYTHING, Reader, Writer
from cloudless.manifest.loader import Mapping as MappingNode
from cloudless.manifest.loader import Node, Scalar

_REFERENCE: Final = re.compile(r"\$(\$?)\(([A-Za-z_][A-Za-z0-9_.-]*)\)")
# What a replica knows of itself; the runtime fills it in.
_FIELDS: Final[Mapping[str, str]] = {
    "metadata.name": "$(CLOUDLESS_REPLICA)",
    "metadata.namespace": "$(CLOUDLESS_NAMESPACE)",
    "spec.nodeName": "$(CLOUDLESS_NODE)",
}
_VALUES_PER_VARIABLE: Final = 5  # as a manifest has it: a mapping, two keys and two values
_PROFILES: Final = ("seccompProfile", "appArmorProfile")


@dataclass(slots=True)
class ConfigMaps:
    """The data of those in the same files, by namespace and name, and where each stands; `used` by some workload."""

    data: dict[tuple[str, str], Mapping[str, Scalar]] = field(default_factory=dict)
    places: dict[tuple[str, str], tuple[str, int, int]] = field(default_factory=dict)
    used: set[tuple[str, str]] = field(default_factory=set)

    def of(self, source: Reader, namespace: str, key: str = "name") -> Mapping[str, Scalar]:
        """The one that `source` names; a problem where it is not there, unless it may be missing."""
        name, optional = source.word(key), source.word("optional") == "true"
        found = self.data.get((namespace, name))
        if found is not None:
            self.used.add((namespace, name))
        elif not optional:
            remedy = "apply it together with the workloads that use it; it is inlined into them"
            source.refuse(key, f"there is no ConfigMap {name[:60]!r} in these files", remedy)
        return found or {}


def container(source: Reader, configs: ConfigMaps, namespace: str) -> Writer:
    """`source` is taken from and left open."""
    written = Writer(source.at)
    written.move(source, "name", "image", "workingDir", "imagePullPolicy")
    variables = _environment(source, configs, namespace)
    rows: list[Node] = []
    for name, node in variables.items():
        row = Writer((node.line, node.column))
        row.text("name", name, (node.line, node.column))
        row.put("value" if isinstance(node, Scalar) else "valueFrom.secretKeyRef", node)
        rows.append(row.node)
    written.list("env", rows, source.at)
    for key in ("command", "args"):
        at = source.place(key)
        written.list(key, [_filled(source, key, node, variables) for node in source.nodes(key)], at)
    written.list("ports", [_port(port).node for port in source.items("ports")], source.at)
    _resources(source.inner("resources"), written)
    written.list("volumeMounts", [_mount(mount).node for mount in source.items("volumeMounts")], source.at)
    for key in ("startupProbe", "livenessProbe", "readinessProbe"):
        if probe := source.inner(key):
            written.put(key, _probe(probe).node, probe.at)
    rights(source.inner("securityContext"), written)
    source.passes("terminationMessagePath", "/dev/termination-log")
    source.passes("terminationMessagePolicy", "File", "FallbackToLogsOnError")
    source.hints(
        {
            "resizePolicy": "leave it out; a change of resources is a rollout",
            "volumeDevices": "containers cannot use raw devices",
            "stdin": "use `cloudlessctl exec -i` or `attach`",
            "tty": "use `cloudlessctl exec -it`",
        }
    )
    return written


Environment = dict[str, Scalar | MappingNode]  # values by name, or which secret it is


def _environment(source: Reader, configs: ConfigMaps, namespace: str) -> Environment:
    """References to what came before are filled in, as Kubernetes does it; those to secrets are for the runtime."""
    found: Environment = {}
    for entry in source.items("envFrom"):
        prefix = entry.word("prefix")
        if reference := entry.inner("configMapRef"):
            for key, given in configs.of(reference, namespace).items():
                source.translation.count(entry.at, prefix, key, given.text, values=_VALUES_PER_VARIABLE)
                found[prefix + key] = given
            reference.close()
        entry.hints({"secretRef": "list its keys under env, or mount it as a volume"})
        entry.close()
    for entry in source.items("env"):
        name, at = entry.word("name"), entry.at
        value = entry.take("value")
        if origin := entry.inner("valueFrom"):
            if secret := origin.inner("secretKeyRef"):
                found[name] = _secret(secret).node
                origin.close()
                entry.close()
                continue
            value = _from(origin, configs, namespace)
            origin.close()
            if value is None:  # it may be missing: the variable stays as it was
                entry.close()
                continue
        text = Scalar(*at, "str", "") if value is None else value
        if isinstance(text, Scalar):
            found[name] = Scalar(text.line, text.column, text.kind, _expanded(entry, text.text, found))
        else:
            entry.text_of(text, "value")
        entry.close()
    return found


def _secret(source: Reader) -> Writer:
    written = Writer(source.at)
    written.move(source, "name", "key")
    source.hints({"optional": "the replica waits until the secret exists"})
    source.close()
    return written


def _from(origin: Reader, configs: ConfigMaps, namespace: str) -> Scalar | None:
    origin.hints({"resourceFieldRef": "write the value as a literal"})
    if reference := origin.inner("configMapKeyRef"):
        optional = reference.peek("optional") == "true"
        is_here = (namespace, reference.peek("name")) in configs.data
        data, key = configs.of(reference, namespace), reference.word("key")
        if is_here and key not in data and not optional:
            reference.refuse("key", f"the ConfigMap has no key {key[:60]!r}", f"it has {', '.join(data) or 'none'}")
        reference.close()
        return data.get(key)
    if reference := origin.inner("fieldRef"):
        reference.passes("apiVersion", "v1")
        at, path = reference.place("fieldPath"), reference.word("fieldPath")
        if path not in _FIELDS:
            reference.refuse(
                "fieldPath", f"{path[:60]!r} is not available to a replica", f"use one of {', '.join(_FIELDS)}"
            )
        reference.close()
        return Scalar(*at, "str", _FIELDS.get(path, ""))
    return None


def _expanded(source: Reader, text: str, known: Mapping[str, Scalar | MappingNode]) -> str:
    def value(found: re.Match[str]) -> str:
        if found[1]:
            return f"$({found[2]})"  # it was escaped
        value = known.get(found[2])
        if not isinstance(value, Scalar):
            return found[0]
        source.translation.count(source.at, value.text)
        return value.text

    source.translation.count(source.at, text)
    return _REFERENCE.sub(value, text)


def _filled(source: Reader, key: str, node: Node, known: Environment) -> Node:
    """A word of a command line. What only the runtime knows cannot stand there."""
    if not isinstance(node, Scalar):
        return node
    text = _expanded(source, node.text, known)
    secret = [f"$({name})" for name, value in known.items() if isinstance(value, MappingNode)]
    if any(reference in text for reference in (*_FIELDS.values(), *secret)):
        remedy = "let a shell read the variable: [/bin/sh, -c, 'exec program --node=$NODE']"
        source.refuse(key, "a command line cannot refer to values that are known only at run time", remedy)
    return Scalar(node.line, node.column, node.kind, text)


def _port(source: Reader) -> Writer:
    written = Writer(source.at)
    written.move(source, "name", "containerPort", "protocol", "hostPort")
    source.passes("hostIP", "0.0.0.0")  # noqa: S104 (where it listens anyway)
    source.close()
    return written


def _resources(source: Reader, container: Writer) -> None:
    for kind in ("requests", "limits"):
        amounts = source.inner(kind)
        at = amounts.place("ephemeral-storage")
        container.put(f"resources.{kind}.storage", amounts.take("ephemeral-storage"), at)
        for key in ("cpu", "memory"):
            container.put(f"resources.{kind}.{key}", amounts.take(key), amounts.place(key))
        amounts.close()
    source.close()


def _mount(source: Reader) -> Writer:
    written = Writer(source.at)
    written.move(source, "name", "mountPath", "readOnly")
    source.passes("mountPropagation", "None")
    source.passes("recursiveReadOnly", "Disabled")
    source.hints({"subPath": "mount the whole volume in its own directory"})
    source.close()
    return written


def _probe(source: Reader) -> Writer:
    written = action(source)
    if tcp := source.inner("tcpSocket"):
        written.put("tcp.port", tcp.take("port"), tcp.at)
        tcp.close()
    if grpc := source.inner("grpc"):
        written.put("grpc.port", grpc.take("port"), grpc.at)
        written.text("grpc.service", grpc.word("service"), grpc.at)
        grpc.close()
    for key in ("initialDelay", "period", "timeout"):
        written.seconds(key, source, f"{key}Seconds")
    written.move(source, "successThreshold", "failureThreshold")
    source.close()
    return written


def action(source: Reader) -> Writer:
    """What probes and hooks may both do: `exec` and `httpGet`."""
    written = Writer(source.at)
    if program := source.inner("exec"):
        written.put("exec.command", program.take("command"), program.at)
        program.close()
    if http := source.inner("httpGet"):
        for key in ("path", "port", "scheme"):
            written.put(f"http.{key}", http.take(key), http.place(key))
        headers = MappingNode(*http.at)
        for header in http.items("httpHeaders"):
            name, value = header.word("name"), header.take("value")
            if value is not None:
                headers.items[name], headers.keys[name] = value, header.at
            header.close()
        if headers.items:
            written.put("http.headers", headers)
        http.hints({"host": "probes always connect to the replica"})
        http.close()
    return written


def rights(source: Reader, target: Writer) -> None:
    """A securityContext, of a container or of a pod."""
    prefix = "securityContext"
    for key in ("runAsNonRoot", "runAsUser", "runAsGroup", "readOnlyRootFilesystem", "privileged"):
        target.put(f"{prefix}.{key}", source.take(key), source.place(key))
    for key in ("seLinuxOptions", "sysctls", "capabilities"):
        target.put(f"{prefix}.{key}", source.take(key), source.place(key))
    for key in _PROFILES:
        if profile := source.inner(key):
            target.put(f"{prefix}.{key}.type", profile.take("type"), profile.at)
            target.put(f"{prefix}.{key}.path", profile.take("localhostProfile"), profile.at)
            profile.close()
    source.passes("procMount", "Default")
    source.passes("fsGroupChangePolicy", ANYTHING)
    source.hints(
        {
            "allowPrivilegeEscalation": "leave it out: privilege escalation is always disabled",
            "fsGroup": "leave it out: volumes are owned by the container's user",
            "supplementalGroups": "add the image's user to these groups",
        }
    )
    source.close()
