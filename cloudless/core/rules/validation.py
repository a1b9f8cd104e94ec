"""Validates a workload and reports all violations, each with its manifest path and a remedy.

`validate` accepts a spec with or without its defaults: an unset field (zero, empty, None) is a violation only if it has
no default. The coordinator runs it on every write, and the manifest reader runs it to report line numbers. Fields that
this version of Cloudless does not support are rejected, never ignored.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from cloudless.core.containers.runtime_support import runtime_violations
from cloudless.core.rules.annotation import annotation_violations
from cloudless.core.rules.container import (
    container_violations,
    containers_violations,
    runtime_class_violations,
    security_violations,
)
from cloudless.core.rules.egress import egress_violations
from cloudless.core.rules.env import downward_violations
from cloudless.core.rules.host_access import host_access_violations
from cloudless.core.rules.host_name import host_name_violations
from cloudless.core.rules.image import pull_secret_violations
from cloudless.core.rules.job import job_violations
from cloudless.core.rules.lease import lease_violations
from cloudless.core.rules.lifecycle import lifecycle_violations
from cloudless.core.rules.placement import neighbour_violations
from cloudless.core.rules.rollout import rollout_violations, too_few
from cloudless.core.rules.security import replica_violations
from cloudless.core.rules.stateful import ordinal_count_violations, ordinal_name_violations, stateful_violations
from cloudless.core.rules.termination import termination_violations
from cloudless.core.rules.volume import volumes_violations
from cloudless.core.spec import (
    AUTO,
    NO_RETRIES,
    Affinity,
    AntiAffinity,
    Metadata,
    Placement,
    RestartPolicy,
    SpreadConstraint,
    Toleration,
    WorkloadSpec,
    all_containers,
    containers_by_path,
)
from cloudless.core.storage.bucket_access import bucket_use_violations
from cloudless.core.syntax.labels import NAME_LENGTH_MAX, is_dns_label, is_dns_name, is_label_key, is_label_value
from cloudless.core.violations import Violation, at_most, bounded, duration

REPLICAS_MAX: Final = 10_000
PRIORITY_MAX: Final = 100
LABELS_MAX: Final = 64
TERMS_MAX: Final = 64  # per list under placement
ANNOTATIONS_LENGTH_MAX: Final = 64 * 2**10
TOPOLOGY_WORDS: Final = ("node", "zone", "region")

_NAME_REMEDY: Final = f"use at most {NAME_LENGTH_MAX} of a-z, 0-9 and -, with a letter or digit at both ends"
_DOTTED_REMEDY: Final = "use at most 253 of a-z, 0-9, - and ., with a letter or digit at both ends"
_KEY_REMEDY: Final = "use letters, digits, -, _ and . (at most 63), with an optional prefix as in example.com/name"
_VALUE_REMEDY: Final = "use at most 63 letters, digits, -, _ and ., with a letter or digit at both ends"


def validate(metadata: Metadata, spec: WorkloadSpec) -> tuple[Violation, ...]:
    """Returns all violations of a workload, in manifest order; empty if it is valid."""
    return validate_metadata(metadata) + tuple(ordinal_name_violations(metadata.name, spec)) + validate_spec(spec)


def validate_metadata(metadata: Metadata, *, dotted: bool = False) -> tuple[Violation, ...]:
    """Returns the violations of the metadata. `dotted`: the name may be a DNS name, not only a label."""
    found = () if dotted and is_dns_name(metadata.name) else validate_name(metadata.name, "metadata.name")
    if found and dotted:
        found = (Violation(found[0].path, found[0].message, _DOTTED_REMEDY),)
    if metadata.namespace:
        found += validate_name(metadata.namespace, "metadata.namespace")
    found += validate_labels(metadata.labels, "metadata.labels")
    return found + tuple(_annotations(metadata)) if metadata.annotations else found


def validate_spec(spec: WorkloadSpec) -> tuple[Violation, ...]:
    return tuple(_spec(spec))


def validate_name(text: str, path: str) -> tuple[Violation, ...]:
    """Returns the violations of a name that must be a DNS label: of workloads, namespaces, nodes and users."""
    if is_dns_label(text):
        return ()
    what = f"{text[:80]!r} is not a valid name" if text else "a name is required"
    return (Violation(path, what, _NAME_REMEDY),)


def validate_labels(labels: Mapping[str, str], path: str) -> tuple[Violation, ...]:
    """Returns the violations of a map of labels: keys are `[prefix/]name`, values have at most 63 characters."""
    found = []
    if len(labels) > LABELS_MAX:
        found.append(Violation(path, f"{len(labels)} labels are too many", f"use at most {LABELS_MAX}"))
    for key, value in labels.items():
        if not is_label_key(key):
            found.append(Violation(f"{path}.{key}", f"{key[:80]!r} is not a label key", _KEY_REMEDY))
        if not is_label_value(value):
            found.append(Violation(f"{path}.{key}", f"{value[:80]!r} is not a label value", _VALUE_REMEDY))
    return tuple(found)


def validate_replicas(replicas: int, path: str = "spec.replicas") -> tuple[Violation, ...]:
    """Returns the violations of a number of replicas, as in a scale request."""
    return tuple(bounded(replicas, path, lowest=0, highest=REPLICAS_MAX))


def validate_scale(spec: WorkloadSpec, replicas: int) -> tuple[Violation, ...]:
    """Returns the violations of a scale request, after which the workload's spec must still be valid."""
    if (what := too_few(spec, replicas)) is None:
        return tuple(ordinal_count_violations(spec, replicas, "replicas"))
    least = spec.rollout.min_available
    return (
        Violation("replicas", what, f"use 0, or {least} or more, or lower the workload's rollout.minAvailable first"),
    )


def _annotations(metadata: Metadata) -> Iterator[Violation]:
    """Checks the keys and total length of the annotations, and the values of those that the fabric interprets."""
    for key in metadata.annotations:
        if not is_label_key(key):
            path = f"metadata.annotations.{key}"
            yield Violation(path, f"{key[:80]!r} is not a valid annotation key", _KEY_REMEDY)
    if sum(len(key) + len(value) for key, value in metadata.annotations.items()) > ANNOTATIONS_LENGTH_MAX:
        remedy = f"use at most {ANNOTATIONS_LENGTH_MAX} characters in all"
        yield Violation("metadata.annotations", "the annotations are too long", remedy)
    yield from annotation_violations(metadata)


def _spec(spec: WorkloadSpec) -> Iterator[Violation]:
    """Yields all violations of a workload's spec."""
    yield from job_violations(spec)
    yield from validate_replicas(spec.replicas)
    yield from bounded(spec.priority, "spec.priority", lowest=0, highest=PRIORITY_MAX)
    yield from containers_violations(spec.containers, "spec.containers", spec.init_containers)
    for path, container in containers_by_path(spec):
        yield from container_violations(container, path)
    yield from lifecycle_violations(spec)
    yield from host_access_violations(spec)
    yield from replica_violations(spec)
    yield from egress_violations(spec)
    yield from runtime_violations(spec, "spec", spec.containers)
    yield from host_name_violations(spec)
    if spec.service_account:
        yield from validate_name(spec.service_account, "spec.serviceAccount")
        if any(container.module for container in all_containers(spec)):
            yield Violation("spec.serviceAccount", "a Wasm module cannot open connections to the API", "remove it")
    yield from bucket_use_violations(spec)
    for name, value in (("step", spec.step), ("batch", spec.batch)):
        if value is not None:
            yield Violation(f"spec.{name}", "only the workflow engine sets this field", "remove it")
    yield from volumes_violations(spec, "spec")
    yield from downward_violations(spec)
    yield from pull_secret_violations(spec.image_pull_secrets, "spec.imagePullSecrets")
    yield from _placement(spec.placement)
    yield from _restart_policy_violations(spec.restart_policy)
    yield from rollout_violations(spec)
    yield from stateful_violations(spec)
    if spec.disruption.offline_grace_ms != AUTO:
        yield from duration(spec.disruption.offline_grace_ms, "spec.disruption.offlineGrace")
    yield from lease_violations(spec.disruption)
    yield from termination_violations(spec.termination, spec.containers, "spec.termination")
    if spec.security_context is not None:
        path = "spec.securityContext"
        yield from security_violations(spec.security_context, path)
        yield from runtime_class_violations(all_containers(spec), spec.security_context.runtime_class_name, path)
        yield from runtime_violations(spec.security_context, path, all_containers(spec))


def _placement(placement: Placement) -> Iterator[Violation]:
    """Yields all violations of `spec.placement`."""
    path = "spec.placement"
    for field in ("regions", "zones"):
        yield from _names(getattr(placement, field), f"{path}.{field}")
    yield from validate_labels(placement.node_selector, f"{path}.nodeSelector")
    terms: tuple[tuple[str, Sequence[object]], ...] = (
        ("tolerations", placement.tolerations),
        ("affinity", placement.affinity),
        ("antiAffinity", placement.anti_affinity),
        ("spread", placement.spread),
    )
    for key, items in terms:
        yield from at_most(TERMS_MAX, "terms", items, f"{path}.{key}")
    for index, toleration in enumerate(placement.tolerations):
        yield from _toleration_violations(toleration, f"{path}.tolerations[{index}]")
    for index, wish in enumerate(placement.affinity):
        yield from _neighbours(wish, f"{path}.affinity[{index}]")
    for index, term in enumerate(placement.anti_affinity):
        yield from _neighbours(term, f"{path}.antiAffinity[{index}]")
    yield from neighbour_violations(placement, path)
    yield from _spread(placement.spread, f"{path}.spread")


def _names(names: Sequence[str], path: str) -> Iterator[Violation]:
    """Checks a list of region or zone names."""
    yield from at_most(TERMS_MAX, "names", names, path)
    seen: dict[str, int] = {}
    for index, name in enumerate(names):
        if not name or not is_label_value(name):
            yield Violation(f"{path}[{index}]", f"{name[:80]!r} is not a label value", _VALUE_REMEDY)
        elif name in seen:
            yield Violation(f"{path}[{index}]", f"{name!r} is listed twice", "remove one of the two")
        seen.setdefault(name, index)


def _toleration_violations(toleration: Toleration, path: str) -> Iterator[Violation]:
    if toleration.operator not in ("", "Equal", "Exists"):
        what = f"{toleration.operator[:80]!r} is not an operator"
        yield Violation(f"{path}.operator", what, "use Equal or Exists")
    elif toleration.operator == "Exists" and toleration.value:
        yield Violation(f"{path}.value", "Exists takes no value", "remove the value or use Equal")
    elif toleration.operator != "Exists" and not toleration.key:
        remedy = "name the taint's key, or use the operator Exists to tolerate every taint"
        yield Violation(f"{path}.key", "Equal needs a key", remedy)
    if toleration.key and not is_label_key(toleration.key):
        yield Violation(f"{path}.key", f"{toleration.key[:80]!r} is not a valid taint key", _KEY_REMEDY)
    if not is_label_value(toleration.value):
        yield Violation(f"{path}.value", f"{toleration.value[:80]!r} is not a valid taint value", _VALUE_REMEDY)


def _topology_key_violations(key: str, path: str) -> Iterator[Violation]:
    if key not in TOPOLOGY_WORDS and not is_label_key(key):
        what = f"{key[:80]!r} is not a topology key" if key else "a topology key is required"
        yield Violation(path, what, "use node, zone, region or a node label's key")


def _neighbours(term: Affinity | AntiAffinity, path: str) -> Iterator[Violation]:
    """Checks the workload name and topology key of an affinity or anti-affinity term."""
    if term.workload:
        yield from validate_name(term.workload, f"{path}.workload")
    if term.topology_key:
        yield from _topology_key_violations(term.topology_key, f"{path}.topologyKey")


def _spread(spread: Sequence[SpreadConstraint], path: str) -> Iterator[Violation]:
    """Checks the topology keys and skews of spread constraints."""
    seen: dict[str, int] = {}
    for index, term in enumerate(spread):
        here = f"{path}[{index}]"
        yield from _topology_key_violations(term.topology_key, f"{here}.topologyKey")
        if term.topology_key in seen:
            what = f"{term.topology_key!r} is already used by {path}[{seen[term.topology_key]}]"
            yield Violation(f"{here}.topologyKey", what, "remove one of the two")
        elif term.topology_key:
            seen[term.topology_key] = index
        yield from bounded(term.max_skew, f"{here}.maxSkew", lowest=0, highest=REPLICAS_MAX)


def _restart_policy_violations(policy: RestartPolicy) -> Iterator[Violation]:
    path = "spec.restartPolicy"
    yield from bounded(policy.max_retries, f"{path}.maxRetries", lowest=NO_RETRIES, highest=1_000_000)
    yield from duration(policy.backoff.initial_ms, f"{path}.backoff.initial")
    yield from duration(policy.backoff.max_ms, f"{path}.backoff.max")
    yield from duration(policy.backoff.reset_ms, f"{path}.backoff.reset")
    if 0 < policy.backoff.max_ms < policy.backoff.initial_ms:
        remedy = "lower backoff.initial or raise backoff.max"
        yield Violation(f"{path}.backoff.max", "the maximum backoff is shorter than the initial backoff", remedy)
