"""The stable names of replicas with ordinals, and of their volumes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:  # the CLI imports this module, and starts faster without the model
    from cloudless.core.model import Replica

ORDINAL_LABELS: Final = ("statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index")


def ordinal_name(workload: str, ordinal: int) -> str:
    return f"{workload}-{ordinal}"


def replica_name(replica: Replica) -> str:
    """WORKLOAD-ORDINAL, which a replacement inherits; the replica's id if it has no ordinal."""
    return replica.id if replica.ordinal is None else ordinal_name(replica.workload, replica.ordinal)


def replica_volume_name(*, volume: str, workload: str, ordinal: int) -> str:
    """The name of the Volume that a `perReplica` template creates, as Kubernetes names the claims of a StatefulSet."""
    return f"{volume}-{ordinal_name(workload, ordinal)}"


def ordinal_labels(replica: Replica) -> dict[str, str]:
    """The labels that Kubernetes gives to the Pods of a StatefulSet; none for a replica without an ordinal."""
    if replica.ordinal is None:
        return {}
    return dict(zip(ORDINAL_LABELS, (replica_name(replica), str(replica.ordinal)), strict=True))
