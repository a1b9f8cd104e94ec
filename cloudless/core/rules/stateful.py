"""Validates ordinals, and the settings that conflict with ordinals or persistent volumes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.core.ordinals import has_ordinals
from cloudless.core.rules.job import COMPLETIONS_MAX
from cloudless.core.rules.rollout import REPLICAS_MAX
from cloudless.core.spec import RolloutStrategy, WorkloadSpec, WorkloadType
from cloudless.core.syntax.labels import NAME_LENGTH_MAX
from cloudless.core.syntax.quantity import format_bytes
from cloudless.core.violations import Violation, bounded

VOLUME_BYTES_MIN: Final = 16 * 2**20  # a journalled file system needs part of this space
NO_PROTECTION: Final = "none"  # a value of a volume's `protection`
VOLUME_BYTES_MAX: Final = 64 * 2**40
START_MAX: Final = 1_000_000
ORDINALS_MAX: Final = 1_000  # each placement is checked against all replicas of its workload


def volume_size_violations(size_bytes: int, path: str) -> Iterator[Violation]:
    """Yields a violation if the size is too small or too large; 0, for a growing volume, is valid."""
    if size_bytes and size_bytes < VOLUME_BYTES_MIN:
        remedy = f"use at least {format_bytes(VOLUME_BYTES_MIN)}, or leave it out for a volume that grows"
        yield Violation(path, f"a size of {size_bytes} bytes is too small", remedy)
    elif size_bytes > VOLUME_BYTES_MAX:
        yield Violation(path, "the size is too large", f"use at most {format_bytes(VOLUME_BYTES_MAX)}")


def ordinal_count_violations(spec: WorkloadSpec, replicas: int, path: str) -> Iterator[Violation]:
    if spec.ordinals is not None and replicas > ORDINALS_MAX:
        yield Violation(path, f"{replicas} replicas with ordinals are too many", f"use at most {ORDINALS_MAX}")


def stateful_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    persistent = {
        index: volume.persistent for index, volume in enumerate(spec.volumes) if volume.persistent is not None
    }
    for index, source in persistent.items():
        path = f"spec.volumes[{index}].persistent"
        if spec.type is WorkloadType.SYSTEM:
            what = "a volume is on one node, but the type system runs on every node"
            yield Violation(path, what, "use a hostPath or an ephemeral volume, or the type service")
        if source.per_replica is not None:
            yield from volume_size_violations(source.per_replica.size_bytes, f"{path}.perReplica.size")
            yield from protection_violations(source.per_replica.protection, f"{path}.perReplica.protection")
    if spec.ordinals is not None:
        if spec.type not in (WorkloadType.SERVICE, None):
            remedy = "use the type service, or completion.indexed in a job"
            yield Violation("spec.ordinals", f"the type {spec.type} has no ordinals", remedy)
        yield from ordinal_count_violations(spec, spec.replicas, "spec.replicas")
        yield from bounded(spec.ordinals.start, "spec.ordinals.start", lowest=0, highest=START_MAX)
        yield from bounded(spec.ordinals.partition, "spec.ordinals.partition", lowest=0, highest=REPLICAS_MAX)
    elif persistent and spec.rollout.min_available and spec.rollout.strategy is not RolloutStrategy.RECREATE:
        what = "an update stops all replicas that share a persistent volume first, so none stays available"
        yield Violation("spec.rollout.minAvailable", what, "remove it, or add ordinals to update one at a time")
    beside = spec.rollout.strategy in (RolloutStrategy.CANARY, RolloutStrategy.BLUE_GREEN)
    if beside and (persistent or spec.ordinals is not None):
        have = "a persistent volume" if persistent else "an ordinal"
        what = f"{spec.rollout.strategy} starts new replicas beside the old ones, but one with {have} must stop first"
        yield Violation("spec.rollout.strategy", what, "use RollingUpdate, with ordinals.partition for a staged update")


def ordinal_name_violations(name: str, spec: WorkloadSpec) -> Iterator[Violation]:
    """Checks that WORKLOAD-ORDINAL stays a valid host name at any number of replicas."""
    if has_ordinals(spec):
        count = spec.ordinals.start + REPLICAS_MAX if spec.ordinals is not None else COMPLETIONS_MAX
        longest = NAME_LENGTH_MAX - len(f"-{count - 1}")
        if len(name) > longest:
            what = "the name leaves no room for the ordinal in the names of its replicas"
            yield Violation("metadata.name", what, f"use at most {longest} characters")


def protection_violations(protection: str, path: str) -> Iterator[Violation]:
    """Yields a violation unless the protection is empty, `default`, or the word for no protection."""
    if protection not in ("", "default", NO_PROTECTION):
        yield Violation(path, f"{protection[:40]!r} is not known", f"use default or {NO_PROTECTION}")
