"""Defines the scheduler's filters: each returns the reason why a node cannot take a replica, or nothing.

A filter is a pure function of node attributes (`attributes`). Filters that do not apply to a spec are skipped. Every
filter checks every node, so that explanations are complete: the first failure is the node's main obstacle, and the
others would block it next. Capacity and `affinity` depend on earlier placements and are checked after these.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.batch.core import batch_names
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core import policies
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.scheduler import node_affinity
from cloudless.coordinator.workloads.core.scheduler.attributes import PRESSURE, VALUE
from cloudless.core import unsandboxed
from cloudless.core.containers.references import secret_names
from cloudless.core.containers.sources import Source, sources_for
from cloudless.core.model import CdiDevice, Feature, NodeState, RuntimeInfo, Taint, WorkloadRecord
from cloudless.core.nodes import gpus
from cloudless.core.nodes.host_access import host_access_refusal, uses_host
from cloudless.core.rules.security import (
    CONTAINER_CLASSES,
    PRIVILEGED_FEATURE,
    USER_NAMESPACES_FEATURE,
    merged,
    reaches_out,
    runtime_class_feature,
)
from cloudless.core.spec import ResourceAmounts, TaintEffect, Toleration, WorkloadSpec, all_containers, secrets_of
from cloudless.core.spec_schema import spec_schema_of
from cloudless.core.storage.storage_node import STORAGE_FEATURE
from cloudless.core.syntax import quantity
from cloudless.git_follower import names as git_follower
from cloudless.resources.networkpolicy.model import FEATURE as NETWORK_POLICY_FEATURE
from cloudless.resources.service.networks import FEATURE as APP_NETWORKS_FEATURE
from cloudless.workflow.engine.model import builtin

_RUNTIMES_FOR: Final = {
    Source.IMAGE: ("containerd", "fake"),
    Source.MODULE: ("wasm", "fake"),
    Source.PROCESS: ("process", "fake"),
}
_SOURCE_WORDS: Final = {Source.IMAGE: "images", Source.MODULE: "modules", Source.PROCESS: "processes"}
_RUNTIME_OF_CLASS: Final = {"runc": ("containerd", "fake"), "process": ("process", "fake"), "wasm": ("wasm", "fake")}
_ALWAYS_UNDER_PROOT: Final = frozenset(
    f"containerd.{name}"
    for name in ("volumes", "volume-files", "secret-variables", "volume-from-image", "init", "shm-size")
)
_UNDER_PROOT: Final = {f"containerd.{name}-limit": f"process.{name}-limit" for name in ("cpu", "memory", "pids")}

OUTDATED: Final = "outdated"
LENT_GPUS: Final = "lent_gpus"  # a filter's name

Check = Callable[[Any], str | None]


@dataclass(frozen=True, slots=True)
class FacetCheck:
    """Tests one attribute of a node. `check` returns the reason to reject a value of the facet, or None. If `equals` is
    set, all other values are rejected with one reason."""

    facet: str
    check: Check
    equals: str | None = None


@dataclass(frozen=True, slots=True)
class Filter:
    """A node fails the filter with the reason of the first part that rejects it."""

    name: str
    parts: tuple[FacetCheck, ...]


def static_filters(
    spec: WorkloadSpec,
    namespace: str,
    *,
    features: Sequence[str] = (),
    granted: Sequence[Filter] = (),
    by_policy: bool = False,
) -> tuple[Filter, ...]:
    """Returns the filters whose result does not change during placement. `features` are required beside the spec's."""
    pressure = Filter("pressure", (FacetCheck(PRESSURE, _pressure),))
    return (*condition_filters(namespace), pressure, *_kind_filters(spec, granted, features, by_policy=by_policy))


def imposed_features(state: State, record: WorkloadRecord) -> tuple[str, ...]:
    """Returns the features that other resources require of the workload's nodes."""
    restricted = (NETWORK_POLICY_FEATURE,) if policies.is_restricted(state, record.metadata, record.spec) else ()
    of_compose = policies.needs_app_networks(record.metadata, record.spec)
    return (*restricted, APP_NETWORKS_FEATURE) if of_compose else restricted


def condition_filters(namespace: str | None) -> tuple[Filter, ...]:
    """Returns the filters for whether a node accepts new work, according to the log. Without a namespace, owners'
    namespace restrictions are ignored."""
    return (
        Filter("ready", (FacetCheck("state", _ready),)),
        Filter("cordoned", (FacetCheck("cordon", _cordoned),)),
        Filter("owner", (FacetCheck("owner", _owner(namespace)),)),
        Filter(OUTDATED, (FacetCheck("outdated", _outdated),)),
    )


def kind_filters(spec: WorkloadSpec, granted: Sequence[Filter] = (), *, by_policy: bool = False) -> tuple[Filter, ...]:
    """Returns the filters for whether a node's attributes match the spec. `granted` are those of the workload's host
    grant (`host_grants`), which replace the checks of the owner's consent. `by_policy` means that a policy allows
    proot."""
    return tuple(_kind_filters(spec, granted, by_policy=by_policy))


def _kind_filters(
    spec: WorkloadSpec, granted: Sequence[Filter], features: Sequence[str] = (), *, by_policy: bool
) -> Iterator[Filter]:
    """Yields the spec's filters for taints, labels, locality, agent, host access, runtime and features."""
    placement = spec.placement
    yield Filter("taints", (FacetCheck("taints", _taints(placement.tolerations)),))
    if placement.node_selector:
        wanted = sorted(placement.node_selector.items())
        yield Filter("selector", tuple(FacetCheck(VALUE + key, _equals(key, value), value) for key, value in wanted))
    if terms := [term for term in placement.node_affinity if term.required]:
        yield Filter("node_affinity", (FacetCheck(node_affinity.facet_of(terms), node_affinity.any_of(terms)),))
    if placement.required and (placement.regions or placement.zones):
        yield Filter("locality", (FacetCheck("place", _locality(placement.regions, placement.zones)),))
    if schema := spec_schema_of(spec):
        yield Filter("agent", (FacetCheck("spec_schema", _agent(schema)),))
    yield from granted
    if uses_host(spec) and not granted:
        yield Filter("host_access", (FacetCheck("host_access", _host_access(spec)),))
    if gpus.requests_of(spec):
        yield Filter(LENT_GPUS, (FacetCheck("cdi_devices", _lent_gpus(spec)),))
    runtime = [FacetCheck("runtimes", _runtime(spec, by_policy=by_policy))]
    if classes := _container_classes(spec):
        reasons = {runtime_class_feature(name): f"no runtime class {name}" for name in classes}
        runtime.append(FacetCheck("features", _features(reasons)))
    yield Filter("runtime", tuple(runtime))
    if reaches_out(spec) and not granted:
        features = (*features, PRIVILEGED_FEATURE)
    needed = {runtime: names.union(features) for runtime, names in _features_by_runtime(spec).items()}
    if any(needed.values()):
        yield Filter("features", (FacetCheck("abilities", _features_of_runtime(spec, needed)),))


def _ready(state: NodeState | None) -> str | None:
    """Returns why a node in this state is not ready, or None if it is."""
    if state is NodeState.READY:
        return None
    return "never connected" if state in (None, NodeState.ENROLLING) else f"node is {state}"


def _cordoned(cordon: tuple[bool, bool]) -> str | None:
    """Returns `draining` or `cordoned` as the reason to reject the node, or `None`."""
    draining, cordoned = cordon
    if draining:
        return "draining"
    return "cordoned" if cordoned else None


def _owner(namespace: str | None) -> Check:
    """Returns the check that a node's owner accepts work now, and from this namespace."""

    def check(terms: tuple[bool, str, tuple[str, ...]] | None) -> str | None:
        """Returns why the node's owner does not admit the namespace's work now, or None."""
        if terms is None:
            return None
        accepting, reason, namespaces = terms
        if not accepting:
            return f"its owner admits no work now: {reason or 'NotAccepting'}"
        if namespaces and namespace is not None and namespace not in namespaces:
            return f"its owner admits only the namespaces {', '.join(namespaces)}"
        return None

    return check


def _pressure(pressure: tuple[str, ...]) -> str | None:
    return f"under pressure: {', '.join(pressure)}" if pressure else None


def tolerates(tolerations: Sequence[Toleration], taint: Taint) -> bool:
    """Returns whether any of the tolerations covers the taint, as in Kubernetes."""
    for rule in tolerations:
        if rule.effect not in (None, taint.effect) or (rule.key and rule.key != taint.key):
            continue
        if rule.operator == "Exists" or (rule.key and rule.value == taint.value):
            return True
    return False


def untolerated(tolerations: Sequence[Toleration], taints: Sequence[Taint]) -> list[Taint]:
    """Returns the taints that keep a replica with these tolerations away."""
    return [
        taint
        for taint in taints
        if taint.effect is not TaintEffect.PREFER_NO_SCHEDULE and not tolerates(tolerations, taint)
    ]


def _taints(tolerations: tuple[Toleration, ...]) -> Check:
    """Returns a check that names the first taint that is not tolerated, or returns None."""

    def check(taints: tuple[Taint, ...]) -> str | None:
        for taint in untolerated(tolerations, taints):
            value = f"={taint.value}" if taint.value else ""
            return f"taint {taint.key}{value}:{taint.effect} is not tolerated"
        return None

    return check


def _equals(key: str, wanted: str) -> Check:
    """Returns a check that rejects the nodes whose label lacks the wanted value."""

    def check(value: str | None) -> str | None:
        return None if value == wanted else f"node selector asks for {key}={wanted}"

    return check


def _locality(regions: tuple[str, ...], zones: tuple[str, ...]) -> Check:
    """Returns a check that rejects a node outside the required regions or zones."""

    def check(place: tuple[str, str]) -> str | None:
        region, zone = place
        if regions and region not in regions:
            return f"not in the required regions {', '.join(regions)}"
        if zones and zone not in zones:
            return f"not in the required zones {', '.join(zones)}"
        return None

    return check


def _outdated(is_outdated: bool) -> str | None:
    return "its agent is outdated; run `cloudlessctl upgrade`" if is_outdated else None


def _agent(needed: int) -> Callable[[int], str | None]:
    """Returns the check that an agent knows this spec schema. An older one would drop fields, and run another spec."""
    too_old = "its agent is too old for fields of this workload; upgrade the agent"
    return lambda spec_schema: None if spec_schema >= needed else too_old


def _host_access(spec: WorkloadSpec) -> Check:
    """Returns a check that rejects a node whose owner does not list the spec's host paths or devices."""

    def check(listed: tuple[tuple[str, ...], tuple[str, ...]]) -> str | None:
        return host_access_refusal(spec, host_paths=listed[0], devices=listed[1]) or None

    return check


def _lent_gpus(spec: WorkloadSpec) -> Check:
    """Returns the check that a node lends the GPUs that the spec asks for, whether or not they are in use."""
    requests = gpus.requests_of(spec)

    def check(devices: tuple[CdiDevice, ...]) -> str | None:
        """Returns why the node's lent GPUs cannot satisfy the spec, or `None` if they can."""
        if not isinstance(gpus.allocate(spec, devices, ()), str):
            return None
        kinds = {gpus.kind_of(device.name) for device in devices}
        if kind := next((request.cdi for request in requests if request.cdi not in kinds), ""):
            return f"lends no {kind}: that needs a CDI file, and `cloudless-agent owner set --devices '{kind}=*'`"
        sizes = [device.memory_bytes for device in devices if any(gpus.kind_of(device.name) == r.cdi for r in requests)]
        lent = ", ".join(quantity.format_bytes(size) if size else "unknown memory" for size in sorted(set(sizes)))
        return f"asks {' and '.join(map(gpus.describe_request, requests))}, lends {len(sizes)} ({lent})"

    return check


def _runtime(spec: WorkloadSpec, *, by_policy: bool) -> Check:
    """Returns the check that a node has a runtime for the spec's sources and runtime classes, or can use proot."""
    needs: dict[str, tuple[str, ...]] = {}
    sources = sources_for(spec)
    if sources:
        kinds = " or ".join(_SOURCE_WORDS[source] for source in sources)
        needs[f"no runtime for {kinds}"] = tuple(name for source in sources for name in _RUNTIMES_FOR[source])
    for name in _runtime_classes(spec):
        if name not in CONTAINER_CLASSES or name in _RUNTIME_OF_CLASS:
            needs[f"no runtime class {name}"] = _RUNTIME_OF_CLASS.get(name, (name,))

    def check(runtimes: Sequence[RuntimeInfo]) -> str | None:
        """Returns why the node lacks a runtime that the spec needs, or `None` if it has all."""
        for reason, names in needs.items():
            found = [r for r in runtimes if r.name in names]
            if any(r.available for r in found):
                continue
            detail = next((r.detail for r in found if r.detail), "")
            proot = next((r for r in runtimes if r.name == unsandboxed.RUNTIME), None)
            if proot is not None and Source.IMAGE in sources and not reason.startswith("no runtime class"):
                detail = _why_not_under_proot(spec, proot, by_policy=by_policy)
                if not detail:
                    continue
                if Source.PROCESS in sources:  # the user needs no image, so the cause for processes is the useful one
                    detail = next((r.detail for r in found if r.name == "process" and r.detail), detail)
            return f"{reason}: {detail}" if detail else reason
        return None

    return check


def _why_not_under_proot(spec: WorkloadSpec, proot: RuntimeInfo, *, by_policy: bool) -> str:
    """Returns why the spec cannot run under the node's proot, or "" if it can."""
    if what := unsandboxed.unsupported(spec):
        return f"it has no containers, and proot cannot provide {what}"
    allowed = unsandboxed.is_allowed(spec, by_policy=by_policy)
    causes = ("" if proot.available else proot.detail or "no proot", "" if allowed else unsandboxed.WORKLOAD_REFUSES)
    return "; ".join(filter(None, causes))


def _features_by_runtime(spec: WorkloadSpec) -> dict[str, set[str]]:
    """Returns the required features by runtime; the key "" stands for the runtimes that are not listed."""
    needed, sources = _needed_features(spec), sources_for(spec)
    found = {"": needed}
    if Source.PROCESS in sources and "containerd.volumes" in needed:
        found["process"] = needed - {"containerd.volumes", "containerd.volume-files"} | {"process.volumes"}
    if sources == (Source.IMAGE,):
        kept = {_UNDER_PROOT.get(name, name) for name in needed - _ALWAYS_UNDER_PROOT}
        found[unsandboxed.RUNTIME] = kept | unsandboxed.needed_features(spec)
    return found


def _features_of_runtime(spec: WorkloadSpec, needed: dict[str, set[str]]) -> Check:
    """Returns the check that a node has the features needed under the runtime that it would choose."""
    checks = {
        runtime: _features({name: f"{name} is not available" for name in sorted(names)})
        for runtime, names in needed.items()
    }
    preferred = (*(name for source in sources_for(spec) for name in _RUNTIMES_FOR[source]), unsandboxed.RUNTIME)

    def check(abilities: Any) -> str | None:
        """Returns why the runtime that the node would use lacks a needed feature, or `None`."""
        runtimes, features = abilities
        available = {runtime.name for runtime in runtimes if runtime.available}
        chosen = next((name for name in preferred if name in available), "")
        return checks.get(chosen, checks[""])(features)

    return check


def _container_classes(spec: WorkloadSpec) -> list[str]:
    """Returns the requested runtime classes that containerd only optionally provides."""
    return sorted(set(_runtime_classes(spec)).intersection(CONTAINER_CLASSES).difference(_RUNTIME_OF_CLASS))


def _runtime_classes(spec: WorkloadSpec) -> Iterator[str]:
    """Yields the runtime class of each container that has one: its own, or else the workload's."""
    for container in all_containers(spec):
        for context in (container.security_context, spec.security_context):
            if context is not None and context.runtime_class_name:
                yield context.runtime_class_name
                break


def _needed_features(spec: WorkloadSpec) -> set[str]:
    """Returns the features that the spec requires. Protections that it names are required; others are optional."""
    needed = set()
    for context in (spec.security_context, *(c.security_context for c in all_containers(spec))):
        if context is None:
            continue
        for name, profile in (("seccomp", context.seccomp_profile), ("apparmor", context.app_armor_profile)):
            if profile is not None and profile.type == "Localhost":
                needed.add(f"{name}.{profile.path}")
            elif profile is not None and profile.type not in ("", "Unconfined"):
                needed.add(name)
        if context.se_linux_options is not None:
            needed.add("selinux")
    for container in all_containers(spec):
        context = merged(spec.security_context, container.security_context)
        if context.privileged:
            needed.add("containerd.privileged")
        if context.host_users is False:
            needed.add(USER_NAMESPACES_FEATURE)
    if spec.share_process_namespace:
        needed.add("containerd.shared-processes")
    sources = sources_for(spec)
    only_images = sources == (Source.IMAGE,)
    volumes = [volume for volume in spec.volumes if only_images or volume.secret is None]
    if volumes:
        needed.add("containerd.volumes")
    if any(volume.config or volume.secret for volume in volumes):
        needed.add("containerd.volume-files")
    if spec.bucket is not None or (spec.step is not None and spec.step.bucket):
        needed.add(STORAGE_FEATURE)
    if only_images and (spec.bucket or any(map(secrets_of, all_containers(spec)))):
        needed.add("containerd.secret-variables")
    if sources in ((Source.MODULE,), (Source.PROCESS,)) and secret_names(spec):
        needed.add("wasm.secrets" if Source.MODULE in sources else "process.secrets")
    if any(volume.ephemeral is not None and volume.ephemeral.from_image for volume in spec.volumes):
        needed.add("containerd.volume-from-image")
    if only_images:  # neither feature matters to a process or a module
        if any(container.init for container in all_containers(spec)):
            needed.add("containerd.init")
        if any(container.image == builtin.IMAGE for container in all_containers(spec)):
            needed.add(builtin.FEATURE)
        if any(container.image == batch_names.IMAGE for container in all_containers(spec)):
            needed.add(batch_names.IMAGE_FEATURE)
        if any(container.image == git_follower.IMAGE for container in all_containers(spec)):
            needed.add(git_follower.FEATURE)
        if spec.shm_size_bytes:
            needed.add("containerd.shm-size")
    limits = [container.resources.limits for container in all_containers(spec)]
    if spec.placement.require_limits:
        runtime = "containerd" if Source.IMAGE in sources_for(spec) else "process"
        needed |= {f"{runtime}.memory-limit", f"{runtime}.pids-limit"}
        if any(limit.cpu_millis for limit in limits):
            needed.add(f"{runtime}.cpu-limit")
    sizes = [volume.ephemeral.size_limit_bytes for volume in spec.volumes if volume.ephemeral is not None]
    if any(sizes):
        needed.add("containerd.volume-limit")
    if any(limit.storage_bytes for limit in limits):
        needed.add("containerd.storage-limit")
    if any(limit.egress_bps for limit in limits):
        needed.add("containerd.egress-limit")
    if spec.egress is not None:
        needed.add("containerd.egress")
        if any(rule.host for rule in spec.egress.allow):
            needed.add("containerd.egress-names")
        if any(":" in rule.cidr for rule in spec.egress.allow):
            needed.add("containerd.ipv6")
    return needed


def _features(reasons: dict[str, str]) -> Check:
    """Returns the check that a node has each feature in `reasons`, which holds the reason to reject one without it."""

    def check(value: Sequence[Feature]) -> str | None:
        """Returns the reason for the first required feature that the node lacks, or None."""
        features = {f.name: f for f in value}
        for name, reason in reasons.items():
            found = features.get(name)
            if found is None or not found.available:
                detail = f": {found.detail}" if found is not None and found.detail else ""
                return reason + detail
        return None

    return check


FORMAT: Final[dict[str, Callable[[int], str]]] = {
    "cpu_millis": quantity.format_cpu,
    "memory_bytes": quantity.format_bytes,
    "storage_bytes": quantity.format_bytes,
    "egress_bps": quantity.format_bitrate,
    "pids": str,
}


@dataclass(frozen=True, slots=True)
class CapacityFilter:
    """Filters nodes by their capacity for one resource that a replica requests."""

    resource: str
    row: int  # the resource's index in `resources.ACCOUNTED`
    ask: int

    @property
    def name(self) -> str:
        return self.resource.partition("_")[0]

    @property
    def always(self) -> bool:
        """Returns whether an unstated capacity means zero instead of unlimited."""
        return self.resource in resources.ALWAYS_LIMITED

    def lacks(self, *, used: int, capacity: int) -> bool:
        return self.ask > capacity - used and (capacity > 0 or self.always)

    def reason(self, *, free: int, nodes: int) -> str:
        """Returns the rejection reason for `nodes` nodes that have at most `free` available."""
        write = FORMAT[self.resource]
        least = "" if nodes == 1 else "at most "
        return f"insufficient {self.name}: asks {write(self.ask)}, free {least}{write(max(0, free))}"


def capacity_filters(fragment: ResourceAmounts) -> tuple[CapacityFilter, ...]:
    """Returns one capacity filter for each accounted resource that is requested in a non-zero amount."""
    asked = ((name, row, getattr(fragment, name)) for row, name in enumerate(resources.ACCOUNTED))
    return tuple(CapacityFilter(name, row, ask) for name, row, ask in asked if ask)


def host_port_reason(taken: Sequence[tuple[int, str]]) -> str:
    """Returns the rejection reason for a node on which the requested ports `taken` (at least one) are in use."""
    port, protocol = min(taken)
    return f"host port {port}/{protocol} is taken"
