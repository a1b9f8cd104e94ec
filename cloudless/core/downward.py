"""The downward API: facts about a replica, and its containers' resources, as text for variables and files."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from cloudless.core.labels import is_label_key
from cloudless.core.quantity import QuantityError, parse_bytes, parse_cpu
from cloudless.core.spec import FieldReference, ResourceFieldReference
from cloudless.core.violations import Violation

FIELDS: Final = (
    "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "status.podIP", "status.podIPs",
    "status.hostIP", "status.hostIPs",
)  # fmt: skip
MAPS: Final = ("metadata.labels", "metadata.annotations")
RESOURCES: Final = tuple(f"{side}.{name}" for side in ("requests", "limits") for name in ("cpu", "memory", "storage"))
_SUBSCRIPT: Final = re.compile(r"(metadata\.(?:labels|annotations))\['(.*)'\]")


def field_violations(reference: FieldReference, path: str, *, in_file: bool) -> Iterator[Violation]:
    """Only a file can hold all labels or annotations."""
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
    """In milli-CPUs or bytes. As in Kubernetes, 0 means 1."""
    parse = parse_cpu if reference.resource.endswith(".cpu") else parse_bytes
    return parse(reference.divisor or "0") or parse("1")
