"""Converts the Kubernetes kinds that hold data: ConfigMap, Secret, PersistentVolumeClaim and ServiceAccount."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Final

from cloudless.core.syntax.labels import PROTECTION, WRITERS
from cloudless.manifest.foreign.kubernetes import persistent_volumes
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex
from cloudless.manifest.foreign.kubernetes.persistent_volumes import persistent_volume as persistent_volume
from cloudless.manifest.foreign.kubernetes.pod_volumes import claim_size
from cloudless.manifest.foreign.kubernetes_values import (
    below,
    items_below,
    put_bytes,
    put_switch,
    put_texts,
    text_below,
    text_map,
)
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node, Scalar

_REGISTRY: Final = "kubernetes.io/dockerconfigjson"
_SECRET_TYPES: Final = ("", "Opaque", _REGISTRY, "kubernetes.io/tls", "kubernetes.io/ssh-auth")
_BASIC_AUTH: Final = "kubernetes.io/basic-auth"
_OLD_REGISTRY: Final = "kubernetes.io/dockercfg"
_TOKEN: Final = "kubernetes.io/service-account-token"  # noqa: S105 (a type)


def config_map(source: Reader, target: Writer, _configs: ObjectIndex, _namespace: str) -> bool:
    """Converts a Kubernetes ConfigMap into the native manifest, and returns True."""
    target.text("kind", "ConfigMap", source.at)
    target.put("spec", Writer(source.at).node, source.place("data"))
    put_texts(target, "spec.data", text_map(source, "data"), source.place("data"))
    wrapped = text_map(source, "binaryData")
    binary = {
        key: Scalar(value.line, value.column, "str", "".join(value.text.split())) for key, value in wrapped.items()
    }
    put_texts(target, "spec.binaryData", binary, source.place("binaryData"))
    put_switch(target, "spec.immutable", source, "immutable")
    return True


def secret(source: Reader, target: Writer, _configs: ObjectIndex, _namespace: str) -> bool:
    """Converts a Secret. Its values are left to the native decoder, whose messages never quote them."""
    target.text("kind", "Secret", source.at)
    at, kind = source.place("type"), source.word("type")
    values = {key: _with_empty_texts(source.take(key), source.place(key)) for key in ("data", "stringData")}
    if kind == _OLD_REGISTRY and (wrapped := _docker_config(values)):
        source.warn("type", f"it is stored as {_REGISTRY}, under the key .dockerconfigjson")
        kind, values = _REGISTRY, {}
        put_texts(target, "stringData", {".dockerconfigjson": Scalar(*at, "str", wrapped)}, at)
    elif kind == _TOKEN:
        source.warn("type", "there is no Kubernetes API, so no token is added and the secret is stored as Opaque")
        kind = ""
    elif kind not in _SECRET_TYPES and not (kind == _BASIC_AUTH and _has_key(values, "password")):
        source.warn("type", "the secret is stored as Opaque, so its keys are not checked")
        kind = ""
    target.text("type", kind, at)
    put_switch(target, "immutable", source, "immutable")
    for key, node in values.items():
        target.put(key, node, source.place(key))
    return True


def _with_empty_texts(node: Node | None, at: tuple[int, int]) -> Node:
    """Returns the mapping with empty strings in place of its null values, or an empty mapping for None."""
    if not isinstance(node, MappingNode):
        return node or MappingNode(*at)
    items = {
        key: Scalar(value.line, value.column, "str", "")
        if isinstance(value, Scalar) and value.kind == "null"
        else value
        for key, value in node.items.items()
    }
    return MappingNode(node.line, node.column, items, node.keys)


def _has_key(values: Mapping[str, Node], key: str) -> bool:
    """Returns whether any of the values is a mapping that has this key."""
    return any(isinstance(node, MappingNode) and key in node.items for node in values.values())


def _docker_config(values: Mapping[str, Node]) -> str:
    """Converts a .dockercfg to a config.json that has it as `auths`. Returns "" if it cannot be read."""
    try:
        text = text_below(values["stringData"], ".dockercfg")
        text = text or base64.b64decode(text_below(values["data"], ".dockercfg")).decode()
    except ValueError:
        return ""
    return f'{{"auths": {text}}}' if text else ""


def claim(source: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> bool:
    """Converts a PersistentVolumeClaim to a Volume."""
    target.text("kind", "Volume", source.at)
    spec = source.inner("spec")
    target.put("spec", Writer(spec.at).node, spec.at)
    if not persistent_volumes.bind(source, spec, target, configs, namespace):
        put_bytes(target, "spec.size", claim_size(spec), spec.place("resources"))
    if "ReadWriteMany" in map(text_below, items_below(source.node, "spec", "accessModes")):
        given = getattr(below(target.node, "metadata", "annotations"), "items", {})
        at = spec.place("accessModes")
        put_texts(target, "metadata.annotations", {WRITERS: Scalar(*at, "str", "many"), **given}, at)
    if protection := text_below(source.node, "metadata", "annotations", PROTECTION):
        target.text("spec.protection", protection, source.place("metadata"))
    return True


def service_account(source: Reader, _target: Writer, _configs: ObjectIndex, _namespace: str) -> bool:
    """Warns that a ServiceAccount has no token, and creates nothing. Pods that name it inherit its pull secrets."""
    for reference in source.items("imagePullSecrets"):
        reference.word("name")
    message = "there is no Kubernetes API, so a ServiceAccount has no token; only its imagePullSecrets apply"
    source.warn("kind", f"{message}, to the Pods in these files")
    return False
