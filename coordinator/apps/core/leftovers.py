"""Decides what happens to the resources of an app that are no longer in its source."""

from collections.abc import Iterable
from typing import Any, Final

from cloudless.coordinator.apps.core.history import kept_revisions
from cloudless.coordinator.apps.core.members import Members, Name, metadata_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.schedules import schedules_in
from cloudless.core.containers import references
from cloudless.core.model import WorkloadRecord
from cloudless.core.syntax.label_matching import replica_labels, selects
from cloudless.resources.app.model import App

DATA: Final = ("Volume", "Bucket")
CONFIGURATION: Final = ("ConfigMap", "Secret", "ServiceAccount")
_KEEP: Final = ("helm.sh/resource-policy", "keep")


def is_kept(name: Name, record: object) -> bool:
    """Returns whether only a user's explicit request removes the resource."""
    return name[0] in DATA or _KEEP in metadata_of(record).annotations.items()


def orphans(leftovers: Members, staying: Iterable[WorkloadRecord]) -> set[Name]:
    """Returns the leftover workloads, and the leftovers that serve only them. The others go even if orphans are kept: a
    route that was removed from a service must stop answering."""
    workloads = {name: record for (kind, name), record in leftovers.items() if kind == "Workload"}
    theirs = [replica_labels(workload.metadata, workload.spec) for workload in workloads.values()]
    others = [replica_labels(workload.metadata, workload.spec) for workload in staying]
    services = {
        name
        for (kind, name), record in leftovers.items()
        if kind == "Service"
        and (
            record.spec.workload in workloads
            or (record.spec.selector and any(record.spec.selector.items() <= labels.items() for labels in theirs))
        )
    }

    def serves_them(kind: str, name: str, spec: Any) -> bool:
        """Returns whether the resource is a leftover workload, or serves only such workloads."""
        match kind:
            case "Workload" | "Service":
                return kind == "Workload" or name in services
            case "ProxyConfig":  # its service has left the files, as an orphan's has
                return bool(spec.program)
            case "Autoscaler":
                return spec.workload in workloads
            case "Ingress":
                return {backend.service for backend in (*spec.rules, spec.default_backend) if backend} <= services
            case "NetworkPolicy" | "DisruptionBudget":
                selected = [
                    any(selects(spec.selector, labels) for labels in label_sets) for label_sets in (theirs, others)
                ]
                return selected == [True, False]
        return False

    return {name for name, record in leftovers.items() if serves_them(*name, getattr(record, "spec", None))}


def in_use(state: State, resources: Members, app: App) -> set[Name]:
    """Returns the config maps and secrets that a replica, a route, a backup or a rollback still needs. A replica of an
    earlier generation may restart before its rollout ends."""
    revisions = kept_revisions(state, app)
    used = {(member.kind, member.name) for revision in revisions for member in revision.members if member.stored}
    for (kind, name), record in resources.items():
        if kind == "Workload" and not record.deleting:
            running = {replica.generation for replica in state.replicas_of(app.metadata.namespace, name)}
            for spec in (record.spec, *(past.spec for past in record.history if past.generation in running)):
                used.update(("ConfigMap", config_map) for config_map in references.config_map_names(spec))
                used.update(("Secret", secret) for secret in references.secret_names(spec))
                used.update(("Secret", secret.name) for secret in spec.image_pull_secrets)
        elif kind == "Ingress":
            used.update(("Secret", setting.secret) for setting in (*record.spec.tls, record.spec.basic_auth) if setting)
        elif kind == "ProxyConfig":
            used.update(
                ("Secret", middleware.basic_auth.secret)
                for middleware in record.spec.middlewares
                if middleware.basic_auth
            )
        elif kind in ("Volume", "Bucket") and record.spec.snapshots and record.spec.snapshots.destination:
            used.add(("Secret", record.spec.snapshots.destination.secret))
    for schedule in schedules_in(state, app.metadata.namespace):
        if schedule.spec.snapshots and schedule.spec.snapshots.destination:
            used.add(("Secret", schedule.spec.snapshots.destination.secret))
    return used
