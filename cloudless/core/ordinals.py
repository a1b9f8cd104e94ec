"""Derives the stable names of replicas with ordinals, and of their volumes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:  # the CLI imports this module, and starts faster without the model
    from cloudless.core.model import Replica
    from cloudless.core.spec import WorkloadSpec

_SET_LABELS: Final = ("statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index")
INDEX_KEY: Final = "batch.kubernetes.io/job-completion-index"  # a label and an annotation in an indexed run
INDEX_VARIABLE: Final = "JOB_COMPLETION_INDEX"
ORDINAL_LABELS: Final = (*_SET_LABELS, INDEX_KEY)


def ordinal_name(workload: str, ordinal: int) -> str:
    return f"{workload}-{ordinal}"


def is_indexed(spec: WorkloadSpec) -> bool:
    return spec.completion is not None and spec.completion.indexed


def has_ordinals(spec: WorkloadSpec) -> bool:
    """Returns whether the replicas are numbered, as in a service with ordinals or an indexed job."""
    return spec.ordinals is not None or is_indexed(spec)


def replica_name(replica: Replica) -> str:
    """Returns WORKLOAD-ORDINAL, which a replacement inherits, or the replica's id if it has no ordinal."""
    return replica.id if replica.ordinal is None else ordinal_name(replica.workload, replica.ordinal)


def replica_volume_name(*, volume: str, workload: str, ordinal: int) -> str:
    """Returns the name of the Volume that a `perReplica` template creates, as Kubernetes names a StatefulSet's
    claims."""
    return f"{volume}-{ordinal_name(workload, ordinal)}"


def ordinal_labels(replica: Replica) -> dict[str, str]:
    """Returns the labels that Kubernetes gives the Pods of a StatefulSet or an indexed Job; none without an ordinal."""
    if replica.ordinal is None:
        return {}
    if replica.run:
        return {INDEX_KEY: str(replica.ordinal)}
    return dict(zip(_SET_LABELS, (replica_name(replica), str(replica.ordinal)), strict=True))
