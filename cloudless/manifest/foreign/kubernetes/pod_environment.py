"""Converts the environment of a Kubernetes container: env, envFrom and the downward API."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from cloudless.core.translated.config_digest import VARIABLE
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex
from cloudless.manifest.foreign.kubernetes_values import items_below, put_switch, put_word, text_below, text_fields
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.yamlfile.loader import Node

_VALUES_PER_VARIABLE: Final = 5  # as a manifest has it: a mapping, two keys and two values
_SERVICE_LINK: Final = re.compile(r"\$\(([A-Z0-9_]{1,63}_SERVICE_(?:HOST|PORT))\)")


def environment(source: Reader, target: Writer, configs: ObjectIndex, namespace: str, known: Mapping[str, str]) -> None:
    """Converts `env` and `envFrom`; the node substitutes $(NAME). `known` has the Pod's constant downward API
    fields."""
    from_config: dict[str, str] = {}
    sources = [_source(item, from_config, configs, namespace).node for item in source.items("envFrom")]
    target.list("envFrom", sources, source.place("envFrom"))
    rows = [_variable(item, from_config, configs, namespace, known).node for item in source.items("env")]
    target.list("env", rows, source.place("env"))
    container = text_below(source.node, "name")
    configs.consumed.update({(VARIABLE, container, name): value for name, value in from_config.items()})
    if not sources:
        _warn_of_service_links(source, rows)


def _source(source: Reader, from_config: dict[str, str], configs: ObjectIndex, namespace: str) -> Writer:
    """Converts an `envFrom` entry, and records in `from_config` the variables that its ConfigMap sets."""
    written, prefix = Writer(source.at), source.word("prefix")
    written.text("prefix", prefix, source.place("prefix"))
    for key in ("configMapRef", "secretRef"):
        if reference := source.inner(key):
            for name, value in configs.of(reference, namespace).items() if key == "configMapRef" else ():
                source.translation.count(source.at, prefix, name, value.text, values=_VALUES_PER_VARIABLE)
                from_config[prefix + name] = value.text
            written.put(key, _reference(reference, "name").node, reference.at)
    return written


def _variable(
    source: Reader, from_config: dict[str, str], configs: ObjectIndex, namespace: str, known: Mapping[str, str]
) -> Writer:
    """Converts an `env` entry, and records its value in `from_config` if it comes from a ConfigMap."""
    written, name = Writer(source.at), source.word("name")
    written.text("name", name, source.place("name"))
    written.move(source, "value")
    origin = source.inner("valueFrom")
    if reference := origin.inner("configMapKeyRef"):
        if (value := configs.value(reference, reference, namespace)) is not None:
            source.translation.count(source.at, value.text)
            from_config[name] = value.text
        written.put("valueFrom.configMapKeyRef", _reference(reference, "name", "key").node, reference.at)
    else:
        from_config.pop(name, None)
    if reference := origin.inner("secretKeyRef"):
        written.put("valueFrom.secretKeyRef", _reference(reference, "name", "key").node, reference.at)
    if (path := text_below(origin.node, "fieldRef", "fieldPath")) in known:
        downward(origin, Writer(origin.at), "")
        written.text("value", known[path], origin.at)
    else:
        downward(origin, written, "valueFrom.")
    return written


def _reference(source: Reader, *keys: str) -> Writer:
    """Converts a reference to a ConfigMap or Secret: the given keys and `optional`."""
    written = text_fields(source, *keys)
    put_switch(written, "optional", source, "optional")
    return written


def downward(source: Reader, target: Writer, prefix: str) -> None:
    """Converts the fieldRef or resourceFieldRef of a variable or a file."""
    if reference := source.inner("fieldRef"):
        target.put(f"{prefix}fieldRef", Writer(reference.at).node, reference.at)
        put_word(target, f"{prefix}fieldRef.fieldPath", reference, "fieldPath")
        reference.passes("apiVersion", "v1")
    if reference := source.inner("resourceFieldRef"):
        written = Writer(reference.at)
        resource = reference.word("resource").replace("ephemeral-storage", "storage")
        written.text("resource", resource, reference.place("resource"))
        put_word(written, "containerName", reference, "containerName")
        if (divisor := reference.word("divisor")) != "0":  # kubectl writes "0" for none
            written.text("divisor", divisor, reference.place("divisor"))
        target.put(f"{prefix}resourceFieldRef", written.node, reference.at)


def _warn_of_service_links(source: Reader, variables: Sequence[Node]) -> None:
    """Warns of `$(VAR)` references in env, command or args to service variables that are not defined."""
    defined = {text_below(variable, "name") for variable in variables}
    texts = {"env": [text_below(variable, "value") for variable in variables]}
    texts |= {key: [text_below(item) for item in items_below(source.node, key)] for key in ("command", "args")}
    for key, values in texts.items():
        missing = sorted({name for value in values for name in _SERVICE_LINK.findall(value)} - defined)
        if missing:
            message = f"$({missing[0]}) stays as it is, because services do not set variables"
            source.translation.warn(source.place(key), source.below(key), message, "use the service's DNS name")
