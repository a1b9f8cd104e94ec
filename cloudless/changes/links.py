"""Lists the names by which resources refer to each other, so that an index finds neighbours without a scan."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, TypeAlias

from cloudless.core.containers import references
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.core.syntax.label_matching import replica_labels
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, REVISION_OF

# What is named, and its name: a kind as in a manifest, an owner's label, or one of the words below.
Link: TypeAlias = tuple[str, str]

HOST: Final = "host"  # of an ingress; the empty name stands for every other host
LABEL: Final = "label"  # "key=value", which an owned workload has or a service selects
UNOWNED: Final = (LABEL, "")  # a workload whose labels are left out, because programs may change them at a high rate
AUDIENCE: Final = "HostAudience"  # the kind of `exposure.hosts.HostAudience`
GUARDED: Final = "guarded"  # what a route that may be restricted serves or served, as in service/web; empty: anything
PER_REPLICA: Final = "perReplica"  # the start of the names of a workload's own volumes, before the replica's number
_BACKENDS: Final = ("Service", "Bucket")


def links_of(kind: str, metadata: Metadata, spec: Any) -> frozenset[Link]:
    """Returns the owners of a resource, and the other resources that its spec names."""
    labels = metadata.labels
    found = [(owner, labels[owner]) for owner in (APP, COMPOSE_PROJECT) if owner in labels]
    if kind == "Workload":
        found += [(LABEL, "=".join(pair)) for pair in replica_labels(metadata, spec).items()] if found else [UNOWNED]
        found += used_by(metadata.name, spec)
    elif kind == "Service":
        found += (("Workload", part.workload) if part.workload else selected_by(part.selector) for part in spec.parts)
    elif kind == "Ingress":
        found += [(HOST, rule.host) for rule in spec.rules] or [(HOST, "")]
        found += (("Bucket", rule.bucket.name) for rule in spec.rules if rule.bucket)
        found += (("Service", to.service) for to in (*spec.rules, spec.default_backend) if to and to.service)
        found += (("Secret", use.secret) for use in (*spec.tls, spec.basic_auth) if use and use.secret)
        checks = spec.basic_auth or spec.forward_auth or spec.login or spec.allow_from or spec.deny_from or spec.private
        for rule in spec.rules:
            checks = checks or rule.when
        if checks or spec.proxy is not None:
            found += [(GUARDED, ""), *((GUARDED, f"{to.lower()}/{name}") for to, name in found if to in _BACKENDS)]
    elif kind == AUDIENCE:
        found += ((GUARDED, name) for guard in spec.guards for name in ("", *guard.serves))
    elif (snapshots := getattr(spec, "snapshots", None)) and snapshots.destination:
        found.append(("Secret", snapshots.destination.secret))
    elif kind == "ProxyConfig":
        found += (("Secret", step.basic_auth.secret) for step in spec.middlewares if step.basic_auth)
    elif kind == "Secret" and REVISION_OF in labels:
        found.append((REVISION_OF, labels[REVISION_OF]))
    elif kind == "Autoscaler":
        found.append(("Workload", spec.workload))
    return frozenset(found)


def used_by(workload: str, spec: WorkloadSpec) -> Iterator[Link]:
    """Yields the volumes, secrets and config maps of one version of a workload."""
    for volume in spec.volumes:
        if (claim := volume.persistent) is not None:
            yield ("Volume", claim.name) if claim.name else (PER_REPLICA, f"{volume.name}-{workload}")
    if spec.volumes or any(container.env or container.env_from for container in spec.containers + spec.init_containers):
        yield from (("Secret", use.name) for use in references.secret_uses(spec))
        yield from (("ConfigMap", name) for name in references.config_map_names(spec))
    yield from (("Secret", login.name) for login in spec.image_pull_secrets)


def selected_by(selector: Mapping[str, str]) -> Link:
    """Returns one label that every selected workload has. A project's is preferred, because few workloads share it."""
    key = COMPOSE_PROJECT if COMPOSE_PROJECT in selector else min(selector, default="")
    return LABEL, f"{key}={selector.get(key, '')}"
