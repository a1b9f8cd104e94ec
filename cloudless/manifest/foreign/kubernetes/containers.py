"""Converts a Kubernetes container: its ports, resources, mounts, probes, hooks and security context."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from typing import Final

from cloudless.core.rules.container import CPU_LIMIT_MILLIS_MIN
from cloudless.core.spec import Substitution
from cloudless.core.syntax import quantity
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex
from cloudless.manifest.foreign.kubernetes.pod_environment import environment
from cloudless.manifest.foreign.kubernetes_values import (
    amount,
    integer,
    put_bytes,
    put_number,
    put_seconds,
    put_switch,
    put_texts,
    put_word,
    text_fields,
    words,
)
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.yamlfile.loader import Node, Scalar

_GPUS: Final = ("nvidia.com/gpu", "amd.com/gpu")  # also their CDI kinds
_SHARED: Final = ".shared"  # as NVIDIA's device plugin names time-sliced GPUs
_GPUS_MAX: Final = 16
_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")


def container(source: Reader, configs: ObjectIndex, namespace: str, known: Mapping[str, str] | None = None) -> Writer:
    """Converts a container, and leaves `source` open for the fields that depend on the Pod. `known` has the constant
    downward API fields."""
    written = Writer(source.at)
    written.move(source, "name", "image", "command", "args")
    put_word(written, "imagePullPolicy", source, "imagePullPolicy")
    written.text("workingDir", _absolute(source.word("workingDir")), source.place("workingDir"))
    written.text("substitution", Substitution.KUBERNETES, source.at)
    for key in ("stdin", "tty"):
        put_switch(written, key, source, key)
    environment(source, written, configs, namespace, known or {})
    written.list("ports", [_port(port).node for port in source.items("ports")], source.place("ports"))
    _resources(source.inner("resources"), written)
    mounts = [_mount(mount).node for mount in source.items("volumeMounts")]
    written.list("volumeMounts", mounts, source.place("volumeMounts"))
    for key in ("startupProbe", "livenessProbe", "readinessProbe"):
        if probe := source.inner(key):
            written.put(key, _probe(probe).node, probe.at)
    rights(source.inner("securityContext"), written)
    return written


def _absolute(path: str) -> str:
    """Resolves a relative path from the root, as the kubelet does."""
    return path if not path or path.startswith("/") else posixpath.normpath(f"/{path}")


def _port(source: Reader) -> Writer:
    """Converts a container port into its native form."""
    written = text_fields(source, "name", "protocol")
    for key in ("containerPort", "hostPort"):
        put_number(written, key, source, key)
    return written


def _resources(source: Reader, target: Writer) -> None:
    """Converts the requests and limits of a container, and turns its GPUs into device requests."""
    target.switch("resources.unlimited", on=True, at=source.at)
    gpus: dict[str, tuple[int, tuple[int, int]]] = {}
    for side in ("requests", "limits"):
        amounts = source.inner(side)
        if side == "requests":
            amounts.warn_of_zero("cpu", "memory", outcome="the limit is reserved, or else the default request")
        if millis := amount(amounts, "cpu", per_unit=1000):
            # Kubernetes, too, raises a limit to the smallest quota that the kernel accepts.
            millis = max(millis, CPU_LIMIT_MILLIS_MIN) if side == "limits" else millis
            target.text(f"resources.{side}.cpu", quantity.format_cpu(millis), amounts.place("cpu"))
        for key, native in (("memory", "memory"), ("ephemeral-storage", "storage")):
            put_bytes(target, f"resources.{side}.{native}", amount(amounts, key), amounts.place(key))
        for key in amounts.names():
            count = amount(amounts, key)
            if count and key.removesuffix(_SHARED) in _GPUS and count <= _GPUS_MAX:
                gpus[key] = count, amounts.place(key)
            elif count:
                remedy = f"use cpu, memory, ephemeral-storage, or up to {_GPUS_MAX} of {' or '.join(_GPUS)}"
                amounts.refuse(key, "not supported: nodes do not offer this resource", remedy)
    devices: list[Node] = []
    for kind, (count, at) in gpus.items():
        request = Writer(at)
        request.text("cdi", kind.removesuffix(_SHARED), at)
        request.number("count", count, at)
        if kind.endswith(_SHARED):
            request.switch("shared", on=True, at=at)
        devices.append(request.node)
    target.list("devices", devices, source.at)


def cdi_device(name: str, at: tuple[int, int]) -> Node:
    written = Writer(at)
    written.text("cdi", name, at)
    return written.node


def _mount(source: Reader) -> Writer:
    """Converts a volume mount, and refuses its mount propagation."""
    written = text_fields(source, "name", "subPath", "subPathExpr")
    written.text("mountPath", _absolute(source.word("mountPath")), source.place("mountPath"))
    put_switch(written, "readOnly", source, "readOnly")
    propagation = source.word("mountPropagation")
    if propagation == "HostToContainer":
        what = "not supported: the container would not see the file systems that are mounted below the path"
        source.refuse("mountPropagation", what, "leave it out, and mount each of them by its own path")
    elif propagation not in ("", "None"):
        source.refuse("mountPropagation", "not supported: a container's mounts never reach the node")
    return written


def _probe(source: Reader) -> Writer:
    """Converts a Kubernetes probe's action, timings and thresholds, and returns their writer."""
    written = action(source)
    if tcp := source.inner("tcpSocket"):
        written.put("tcp", _destination(tcp).node, tcp.at)
    if grpc := source.inner("grpc"):
        written.put("grpc.port", grpc.take("port"), grpc.place("port"))
        put_word(written, "grpc.service", grpc, "service")
    source.warn_of_zero("periodSeconds", "timeoutSeconds", "successThreshold", "failureThreshold")
    for key in ("initialDelay", "period", "timeout"):
        put_seconds(written, key, source, f"{key}Seconds")
    for key in ("successThreshold", "failureThreshold"):
        put_number(written, key, source, key)
    return written


def _destination(source: Reader) -> Writer:
    """Converts the port of a probe or hook. Warns of a loopback `host`, and refuses any other."""
    written = Writer(source.at)
    written.move(source, "port")
    host = source.word("host")
    if host in _LOOPBACK:
        source.warn("host", "ignored: the connection goes to the replica's own address")
    elif host:
        source.refuse("host", "not supported: probes and hooks always connect to the replica", "use an exec command")
    return written


def hook(source: Reader) -> Writer | None:
    """Converts a postStart or preStop handler. Returns None if it does nothing."""
    written = action(source)
    if pause := source.inner("sleep"):
        put_seconds(written, "sleep", pause, "seconds")
    source.close()
    return written if written.node.items else None


def action(source: Reader) -> Writer:
    """Converts the actions that probes and hooks share: `exec` and `httpGet`."""
    written = Writer(source.at)
    if program := source.inner("exec"):
        command = Writer(program.at)
        command.move(program, "command")
        written.put("exec", command.node, program.at)
    if http := source.inner("httpGet"):
        written.put("http", _destination(http).node, http.at)
        path = http.word("path").replace(" ", "%20")
        written.text("http.path", path if not path or path.startswith("/") else f"/{path}", http.place("path"))
        put_word(written, "http.scheme", http, "scheme")
        values: dict[str, list[str]] = {}
        for header in http.items("httpHeaders"):
            values.setdefault(header.word("name"), []).append(header.word("value"))
        at = http.place("httpHeaders")
        put_texts(written, "http.headers", {name: Scalar(*at, "str", ", ".join(values[name])) for name in values}, at)
    return written


def rights(source: Reader, target: Writer) -> None:
    """Converts the securityContext of a container or a Pod."""
    written = Writer(source.at)
    for key in ("runAsNonRoot", "readOnlyRootFilesystem", "privileged"):
        put_switch(written, key, source, key)
    for key in ("runAsUser", "runAsGroup"):
        written.number(key, integer(source, key), source.place(key))
    if capabilities := source.inner("capabilities"):
        written.put("capabilities", Writer(capabilities.at).node, capabilities.at)
        for key in ("add", "drop"):
            written.list(f"capabilities.{key}", map(_capability, words(capabilities, key)), capabilities.place(key))
    if label := source.inner("seLinuxOptions"):
        written.put("seLinuxOptions", text_fields(label, "user", "role", "type", "level").node, label.at)
    sysctls = [text_fields(sysctl, "name", "value").node for sysctl in source.items("sysctls")]
    written.list("sysctls", sysctls, source.place("sysctls"))
    for key in ("seccompProfile", "appArmorProfile"):
        if profile := source.inner(key):
            put_word(written, f"{key}.type", profile, "type")
            put_word(written, f"{key}.path", profile, "localhostProfile")
    if source.table is None or "fsGroup" in source.table.fields:
        written.number("fsGroup", integer(source, "fsGroup"), source.place("fsGroup"))
        written.list("supplementalGroups", words(source, "supplementalGroups"), source.place("supplementalGroups"))
    if written.node.items:
        target.put("securityContext", written.node, source.at)
    source.close()


def _capability(name: Node) -> Node:
    """Normalizes a capability to upper case without CAP_, since container runtimes accept any form."""
    assert isinstance(name, Scalar)
    return Scalar(name.line, name.column, "str", name.text.upper().removeprefix("CAP_"))
