"""Defines and validates quotas and the resources that they limit. The classes mirror quota.proto."""

from __future__ import annotations

import dataclasses
import difflib
import re
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.core import fields
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.syntax import quantity
from cloudless.core.violations import Violation
from cloudless.resources import KINDS

CPU: Final = "cpu"
MEMORY: Final = "memory"
CPU_LIMITS: Final = "limits.cpu"
MEMORY_LIMITS: Final = "limits.memory"
EPHEMERAL_STORAGE: Final = "ephemeral-storage"
STORAGE: Final = "storage"
REPLICAS: Final = "replicas"
WORKLOADS: Final = "workloads"
NODE_PORTS: Final = "nodeports"
RUNS: Final = "runs"
BUCKET_STORAGE: Final = "bucket-storage"
SNAPSHOT_STORAGE: Final = "snapshot-storage"

# The resource that counts the records of each kind, by `Kind.singular`.
COUNTED: Final[Mapping[str, str]] = {k.singular: k.plural for k in KINDS if k.namespaced and k.name != "Quota"}
OF_REPLICAS: Final = (CPU, MEMORY, CPU_LIMITS, MEMORY_LIMITS, EPHEMERAL_STORAGE, REPLICAS)
OF_SCHEMA_17: Final = (RUNS, BUCKET_STORAGE, SNAPSHOT_STORAGE)  # they raise a snapshot's schema
RESOURCES: Final = (*OF_REPLICAS, STORAGE, WORKLOADS, NODE_PORTS, *OF_SCHEMA_17, *COUNTED.values())

IN_MILLIS: Final = (CPU, CPU_LIMITS)
_IN_BYTES: Final = (MEMORY, MEMORY_LIMITS, EPHEMERAL_STORAGE, STORAGE, BUCKET_STORAGE, SNAPSHOT_STORAGE)
_COUNT: Final = re.compile(r"[0-9]{1,18}")
_TEXT_MAX: Final = 40


@quick_frozen
class QuotaSpec:
    hard: Mapping[str, str] = dataclasses.field(
        default_factory=dict, metadata={fields.KEY: "hard", fields.KIND: "scalar_string"}
    )


@quick_frozen
class QuotaStatus:
    used: Mapping[str, str] = dataclasses.field(default_factory=dict)


@quick_frozen
class Quota:
    metadata: Metadata = Metadata()
    spec: QuotaSpec = QuotaSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    status: QuotaStatus | None = None  # computed when read


def parse_amount(resource: str, text: str) -> int:
    """Parses an amount of a resource as milli-CPUs, bytes or a count. Raises QuantityError."""
    if len(text) > _TEXT_MAX:
        raise quantity.QuantityError(f"the amount is longer than {_TEXT_MAX} characters")
    if resource in IN_MILLIS:
        return quantity.parse_cpu(text)
    if resource in _IN_BYTES:
        return quantity.parse_bytes(text)
    if not _COUNT.fullmatch(text):
        raise quantity.QuantityError(f"{text!r} is not a whole number")
    return int(text)


def format_amount(resource: str, amount: int) -> str:
    if resource in IN_MILLIS:
        return quantity.format_cpu(amount)
    return quantity.format_bytes(amount) if resource in _IN_BYTES else str(amount)


def validate_quota(metadata: Metadata, spec: QuotaSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    if not 0 < len(spec.hard) <= 2 * len(RESOURCES):
        yield Violation("spec.hard", f"it limits {len(spec.hard)} resources", f"use some of {', '.join(RESOURCES)}")
        return
    for name, text in sorted(spec.hard.items()):
        path = f"spec.hard.{name[:_TEXT_MAX]}"
        if name not in RESOURCES:
            close = difflib.get_close_matches(name[:_TEXT_MAX], RESOURCES, n=1)
            remedy = f"did you mean {close[0]!r}?" if close else f"use one of {', '.join(RESOURCES)}"
            yield Violation(path, "unknown resource", remedy)
            continue
        try:
            parse_amount(name, text)
        except quantity.QuantityError as error:
            yield Violation(path, str(error), "write an amount of 0 or more")
