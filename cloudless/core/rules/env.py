"""Validates a container's environment: its variables and their sources."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.core.containers.downward import field_violations, resource_field_violations
from cloudless.core.rules.file import key_violations, source_name_violations
from cloudless.core.spec import (
    Container,
    EnvSource,
    EnvVar,
    Substitution,
    WorkloadSpec,
    all_containers,
    containers_by_path,
)
from cloudless.core.syntax.labels import is_label_key
from cloudless.core.syntax.quantity import format_bytes
from cloudless.core.violations import Violation, at_most, printable

ENV_MAX: Final = 1000
ENV_SOURCES_MAX: Final = 64
NAME_LENGTH_MAX: Final = 1024
TEXT_BYTES_MAX: Final = 128 * 2**10  # the Linux limit for one argument or variable
ANNOTATIONS_LENGTH_MAX: Final = 64 * 2**10
_NAME_REMEDY: Final = f"use at most {NAME_LENGTH_MAX} printable characters other than ="
_SOURCES: Final = {
    "secretKeyRef": "secret_key_ref",
    "configMapKeyRef": "config_map_key_ref",
    "fieldRef": "field_ref",
    "resourceFieldRef": "resource_field_ref",
}


def is_variable_name(name: str) -> bool:
    """Returns whether the name is non-empty, not too long, printable and without `=`."""
    return 0 < len(name) <= NAME_LENGTH_MAX and "=" not in name and name.isprintable()


def text_violations(text: str, path: str) -> Iterator[Violation]:
    """Yields violations if the text has forbidden characters or is too long."""
    yield from printable(text, path)
    if len(text) > TEXT_BYTES_MAX:
        yield Violation(path, "the text is too long", f"use at most {format_bytes(TEXT_BYTES_MAX)}")


def env_violations(container: Container, path: str) -> Iterator[Violation]:
    yield from at_most(ENV_MAX, "variables", container.env, f"{path}.env")
    seen: dict[str, int] = {}
    for index, variable in enumerate(container.env):
        here = f"{path}.env[{index}]"
        if not variable.name:
            yield Violation(f"{here}.name", "a name is required", "name the variable")
        elif not is_variable_name(variable.name):
            yield Violation(f"{here}.name", f"{variable.name[:80]!r} is not a valid variable name", _NAME_REMEDY)
        # In Kubernetes, a second definition replaces the first and may refer to it.
        elif variable.name in seen and container.substitution is not Substitution.KUBERNETES:
            first = f"{path}.env[{seen[variable.name]}]"
            yield Violation(f"{here}.name", f"{variable.name!r} is already set by {first}", "remove one of the two")
        seen.setdefault(variable.name, index)
        yield from text_violations(variable.value, f"{here}.value")
        yield from _value_from_violations(variable, f"{here}.valueFrom")
    yield from at_most(ENV_SOURCES_MAX, "sources", container.env_from, f"{path}.envFrom")
    for index, source in enumerate(container.env_from):
        yield from _env_from_violations(source, f"{path}.envFrom[{index}]")


def downward_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    """Validates the workload's fields that the downward API reads."""
    here = "spec.replicaAnnotations"
    for key in spec.replica_annotations:
        if not is_label_key(key.lower()):
            what = f"{key[:80]!r} is not a valid annotation key"
            yield Violation(f"{here}.{key[:80]}", what, "write a key such as example.com/name")
    if sum(len(key) + len(value) for key, value in spec.replica_annotations.items()) > ANNOTATIONS_LENGTH_MAX:
        yield Violation(here, "the annotations are too long", f"use at most {ANNOTATIONS_LENGTH_MAX} characters in all")
    names = {container.name for container in all_containers(spec)}
    for place, container in containers_by_path(spec):
        for index, variable in enumerate(container.env):
            reference = variable.value_from and variable.value_from.resource_field_ref
            if reference and reference.container_name and reference.container_name not in names:
                yield Violation(
                    f"{place}.env[{index}].valueFrom.resourceFieldRef.containerName",
                    f"the workload has no container {reference.container_name[:80]!r}",
                    "name one of its containers, or leave it out",
                )


def _value_from_violations(variable: EnvVar, path: str) -> Iterator[Violation]:
    if (source := variable.value_from) is None:
        return
    given = [key for key, attribute in _SOURCES.items() if getattr(source, attribute) is not None]
    if len(given) != 1:
        what = f"a value has one source, not {' and '.join(given)}" if given else "the source of the value is missing"
        yield Violation(path, what, f"write one of {', '.join(_SOURCES)}")
        return
    if variable.value:
        yield Violation(path, "a variable has a value or a source, not both", "remove one of the two")
    here = f"{path}.{given[0]}"
    if source.secret_key_ref is not None:
        yield from source_name_violations(source.secret_key_ref.name, f"{here}.name", is_secret=True)
        yield from key_violations(source.secret_key_ref.key, f"{here}.key", is_secret=True)
    elif source.config_map_key_ref is not None:
        yield from source_name_violations(source.config_map_key_ref.name, f"{here}.name", is_secret=False)
        yield from key_violations(source.config_map_key_ref.key, f"{here}.key", is_secret=False)
    elif source.field_ref is not None:
        yield from field_violations(source.field_ref, here, in_file=False)
    elif source.resource_field_ref is not None:
        yield from resource_field_violations(source.resource_field_ref, here)


def _env_from_violations(source: EnvSource, path: str) -> Iterator[Violation]:
    if source.prefix and not is_variable_name(source.prefix):
        yield Violation(f"{path}.prefix", f"{source.prefix[:80]!r} cannot begin a variable name", _NAME_REMEDY)
    if (source.config_map_ref is None) == (source.secret_ref is None):
        yield Violation(path, "exactly one source is required", "write configMapRef or secretRef, with a name")
    elif source.config_map_ref is not None:
        yield from source_name_violations(source.config_map_ref.name, f"{path}.configMapRef.name", is_secret=False)
    elif source.secret_ref is not None:
        yield from source_name_violations(source.secret_ref.name, f"{path}.secretRef.name", is_secret=True)
