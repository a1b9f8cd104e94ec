"""Implements the downward API: a replica's metadata and its containers' resources, as text for variables and files."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.core.quick import quick_frozen
from cloudless.core.spec import FieldReference, ResourceAmounts, ResourceFieldReference, WorkloadSpec, all_containers
from cloudless.core.syntax.labels import is_label_key
from cloudless.core.syntax.quantity import QuantityError, parse_bytes, parse_cpu
from cloudless.core.violations import Violation

FIELDS: Final = (
    "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "status.podIP", "status.podIPs",
    "status.hostIP", "status.hostIPs",
)  # fmt: skip
MAPS: Final = ("metadata.labels", "metadata.annotations")
RESOURCES: Final = tuple(f"{side}.{name}" for side in ("requests", "limits") for name in ("cpu", "memory", "storage"))
_SUBSCRIPT: Final = re.compile(r"(metadata\.(?:labels|annotations))\['(.*)'\]")
_ESCAPES: Final = dict(zip('"\\\a\b\f\n\r\t\v', '"\\abfnrtv', strict=True))


@quick_frozen
class NodeFacts:
    name: str = ""
    address: str = ""
    lent: ResourceAmounts = ResourceAmounts()  # the resources that the node's owner lends


@quick_frozen
class ReplicaFacts:
    name: str
    namespace: str
    uid: str
    labels: Mapping[str, str]
    spec: WorkloadSpec
    address: str
    node: NodeFacts


def field_value(reference: FieldReference, facts: ReplicaFacts) -> str:
    """Returns the value of the referenced field. An unset label or annotation is empty. The full set is written as
    `key="value"` lines, as in Kubernetes."""
    maps = dict(zip(MAPS, (facts.labels, facts.spec.replica_annotations), strict=True))
    field = reference.field_path
    if found := _SUBSCRIPT.fullmatch(field):
        return maps[found[1]].get(found[2], "")
    if field in maps:
        return "\n".join(f'{key}="{"".join(map(_escaped, value))}"' for key, value in sorted(maps[field].items()))
    return {
        "metadata.name": facts.name,
        "metadata.namespace": facts.namespace,
        "metadata.uid": facts.uid,
        "spec.nodeName": facts.node.name,
        "status.podIP": facts.address,
        "status.podIPs": facts.address,
        "status.hostIP": facts.node.address,
        "status.hostIPs": facts.node.address,
    }[field]


def resource_value(reference: ResourceFieldReference, facts: ReplicaFacts, *, container: str) -> str:
    """Returns a container's request or limit in units of the divisor, rounded up. An unset limit is what the node
    lends. `container` is the default if the reference names no container."""
    name = reference.container_name or container
    resources = next(candidate.resources for candidate in all_containers(facts.spec) if candidate.name == name)
    side, _, resource = reference.resource.partition(".")
    attribute = "cpu_millis" if resource == "cpu" else f"{resource}_bytes"
    amount = getattr(getattr(resources, side), attribute)
    if not amount and side == "limits":
        amount = getattr(facts.node.lent, attribute)
    return str(-(-amount // _divisor(reference)))


def _escaped(character: str) -> str:
    """Escapes text as Go's %q does."""
    if character in _ESCAPES:
        return "\\" + _ESCAPES[character]
    if character.isprintable():
        return character
    point = ord(character)
    return f"\\x{point:02x}" if point < 0x80 else f"\\u{point:04x}" if point < 0x10000 else f"\\U{point:08x}"


def field_violations(reference: FieldReference, path: str, *, in_file: bool) -> Iterator[Violation]:
    """Yields a violation if the field is unknown. Only a file can hold all labels or annotations."""
    field = reference.field_path
    found = _SUBSCRIPT.fullmatch(field)
    if field in FIELDS or (in_file and field in MAPS) or (found and is_label_key(found[2].lower())):
        return
    what = f"{field[:80]!r} is not a field of a replica" if field else "a field is required"
    known = (*FIELDS, *(f"{name}['KEY']" for name in MAPS), *(MAPS if in_file else ()))
    yield Violation(f"{path}.fieldPath", what, f"use one of {', '.join(known)}")


def resource_field_violations(reference: ResourceFieldReference, path: str) -> Iterator[Violation]:
    if reference.resource not in RESOURCES:
        what = f"{reference.resource[:80]!r} is not a resource" if reference.resource else "a resource is required"
        yield Violation(f"{path}.resource", what, f"use one of {', '.join(RESOURCES)}")
        return
    try:
        _divisor(reference)
    except QuantityError as error:
        yield Violation(f"{path}.divisor", str(error), "write 1 or 1m for CPUs, and a size such as 1Mi for the others")


def _divisor(reference: ResourceFieldReference) -> int:
    """Returns the reference's divisor in milli-CPUs or bytes. As in Kubernetes, 0 means 1."""
    parse = parse_cpu if reference.resource.endswith(".cpu") else parse_bytes
    return parse(reference.divisor or "0") or parse("1")
