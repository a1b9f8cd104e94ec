"""Compares Kubernetes workloads with the stored ones. A Pod and a Deployment of one name would be one workload here."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from cloudless.core.translated.config_digest import KUBERNETES_KIND
from cloudless.deployed import Deployed
from cloudless.errors import Conflict

if TYPE_CHECKING:
    from cloudless.manifest import Manifest


def check_kinds(deployed: Deployed, workloads: Sequence[Manifest], *, consequence: str, applying: bool = False) -> None:
    """Raises Conflict, which ends with `consequence`, if a workload is stored as another Kubernetes kind. When
    `applying`, notes each workload that keeps the defaults of an earlier release."""
    ours = {each.key: each for each in workloads if KUBERNETES_KIND in each.spec.replica_annotations}
    for there in deployed.listed("Workload", ours, ""):
        namespace, name = there.metadata.namespace, there.metadata.name
        if (mine := ours.get((namespace, name))) is None:
            continue
        kind, theirs = (
            mine.spec.replica_annotations[KUBERNETES_KIND],
            there.spec.replica_annotations.get(KUBERNETES_KIND),
        )
        if theirs and theirs != kind:
            raise Conflict(
                f"{mine.file}:{mine.line}: workload/{name} is a {theirs}, not a {kind}{consequence}",
                reason="OtherKind",
                remedy=f"rename the {kind}, or first run: cloudlessctl -n {namespace} delete workload {name}",
            )
        if applying and not theirs and _stays_as_released(mine, there):
            deployed.note(
                f"note: workload/{name} keeps the default limits of an earlier release until its template changes"
            )


def _stays_as_released(mine: Manifest, there: Any) -> bool:
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.rules import defaults
    from cloudless.core.spec import Metadata, WorkloadSpec
    from cloudless.core.translated import kubernetes_upgrade

    stored, metadata = from_proto(there.spec, WorkloadSpec), from_proto(there.metadata, Metadata)
    filled = defaults.spec_of(mine.spec)
    return kubernetes_upgrade.as_first_translated(mine.metadata, filled, stored, metadata) is not None
