"""Implements the two steps of every write: merging it with what is stored, and planning the result."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from cloudless.changes import backends, data, dependencies, owners, protection, writers
from cloudless.changes.change import Change, Intent, Resource, Stored
from cloudless.changes.finding import Finding
from cloudless.core.spec import Metadata, WorkloadSpec, all_containers
from cloudless.core.syntax.labels import DOMAIN, PERSISTENT_VOLUME

KINDS: Final = owners.KINDS  # the written kinds that a rule reads


def merged(before: Stored, wanted: Resource, intent: Intent) -> Resource:
    """Returns the resource to store: `wanted`, with the owner and protection that its writer did not ask to remove."""
    if wanted.kind not in KINDS:
        return wanted
    stored = before.get(wanted.key)
    if stored is not None:
        wanted = owners.merged(before, stored, wanted, intent)
    if stored is not None and wanted.kind == "Volume":
        is_claim = PERSISTENT_VOLUME in wanted.metadata.annotations
        wanted = wanted._replace(spec=data.with_location(stored.spec, wanted.spec, is_claim=is_claim))
    is_source = intent.app is not None or not (intent.is_edit or owners.has_app(before, wanted))
    new = wanted if stored is None else protection.merged(stored, wanted, intent, is_source=is_source)
    if new.kind == "Ingress" and not (intent.is_edit and DOMAIN in new.metadata.annotations):  # `domain add` decides
        from cloudless.changes import routes

        new = routes.inheriting(intent.before or before, new)
    if stored is None:
        new = protection.created(new, stated=wanted if is_source else None)
    if new.kind not in ("Ingress", "Service", "Bucket"):
        return new
    from cloudless.changes import narrowing  # the CLI applies a lone workload without it

    return narrowing.marked(before, stored, new, intent, is_source=is_source)


def plan(change: Change) -> list[Finding]:
    """Returns the findings on a change whose resources are `merged`. A refusal among them forbids the change."""
    rules: list[Callable[[Change], Iterable[Finding]]]
    rules = [owners.findings, data.findings, writers.findings, protection.findings]
    if any(key[0] != "Workload" or (new and _may_open(new.spec)) for key, new in change.written.items()):
        from cloudless.changes import reach

        rules.append(reach.findings)
    if any(key[0] in ("Ingress", "ProxyConfig") for key in change.written):
        from cloudless.changes import proxy_configs

        rules.append(proxy_configs.findings)
    rules += [dependencies.findings, backends.findings]
    if any(change.puts("Service", "Ingress")):
        from cloudless.changes import entrances  # the CLI applies a lone workload without it

        rules.append(entrances.findings)
    return list(dict.fromkeys(finding for rule in rules for finding in rule(change)))


def is_trivial(metadata: Metadata, spec: WorkloadSpec, new_metadata: Metadata, new_spec: WorkloadSpec) -> bool:
    """Returns True if this update of one workload certainly has no finding. It is a fast, conservative test."""
    if owners.is_owned(metadata) or owners.is_owned(new_metadata):
        return False
    if spec.volumes and metadata.labels != new_metadata.labels:  # another service may then select it
        return False
    return spec == new_spec or (
        not (spec.volumes or new_spec.volumes)
        and (new_spec.replicas > 0 or not spec.replicas)
        and _has_images(new_spec)
        and spec.replica_annotations == new_spec.replica_annotations
        and not any(
            container.env_from or any(variable.value_from for variable in container.env)
            for container in all_containers(new_spec)
        )
        and not _uses_host_ports(new_spec)
    )


def _may_open(spec: WorkloadSpec) -> bool:
    """Returns whether the workload uses host ports or persistent volumes, and so could widen access."""
    return _uses_host_ports(spec) or any(volume.persistent for volume in spec.volumes)


def _uses_host_ports(spec: WorkloadSpec) -> bool:
    """Returns whether the workload uses the host's network or any container has a host port."""
    is_on_host = spec.security_context is not None and spec.security_context.host_network
    return bool(is_on_host) or any(port.host_port for container in all_containers(spec) for port in container.ports)


def _has_images(spec: WorkloadSpec) -> bool:
    """Returns whether every container names an image."""
    return all(container.image for container in spec.containers)
