"""Preserves defaults that changed between releases. A stored workload keeps the earlier default, so that applying its
unchanged manifest after an upgrade changes nothing."""

from __future__ import annotations

from cloudless.core.nodes.leases import EARLIER_LEASE_MS
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.core.translated import image_volumes, kubernetes_upgrade
from cloudless.core.translated.compose_upgrade import as_first_translated
from cloudless.core.translated.config_digest import KUBERNETES_KIND


def kept(
    metadata: Metadata,
    filled: WorkloadSpec,
    *,
    asked: WorkloadSpec,
    stored: WorkloadSpec,
    stored_metadata: Metadata | None = None,
) -> WorkloadSpec:
    """Returns the spec that replaces `stored`: `filled` (`asked` with the current defaults), but keeping the earlier
    defaults, translation and image volumes that `stored` has."""
    had_fixed_grace = stored.disruption.offline_grace_ms == defaults.DISRUPTION.offline_grace_ms
    if had_fixed_grace and not asked.disruption.offline_grace_ms:
        filled = with_fixed_grace(filled)
    if stored.disruption.lease_duration_ms == EARLIER_LEASE_MS and not asked.disruption.lease_duration_ms:
        filled = replace(filled, disruption=replace(filled.disruption, lease_duration_ms=EARLIER_LEASE_MS))
    if KUBERNETES_KIND in filled.replica_annotations:
        earlier = kubernetes_upgrade.as_first_translated(metadata, filled, stored, stored_metadata or metadata)
        filled = earlier or kubernetes_upgrade.with_stored_digest(filled, stored)
    if COMPOSE_SERVICE not in metadata.labels:
        return image_volumes.inherited(filled, stored)
    if image_volumes.keeps(stored):
        filled = image_volumes.with_keeping(filled, keep=True)
    return as_first_translated(filled, stored) or image_volumes.inherited(filled, stored)


def with_fixed_grace(spec: WorkloadSpec) -> WorkloadSpec:
    """Returns the spec with the `offlineGrace` that services had by default before `auto`."""
    return replace(spec, disruption=replace(spec.disruption, offline_grace_ms=defaults.DISRUPTION.offline_grace_ms))
