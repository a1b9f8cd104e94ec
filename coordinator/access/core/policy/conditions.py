"""Evaluates rule conditions: whether they select an item of a workload, and which requirements the item violates.

A rule is compiled once to a `Check`. `judge(item)` returns None if the item is not selected. Otherwise it returns the
violations as (path, message) pairs, which are empty if all requirements are met.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from cloudless.coordinator.access.core.policy import cel
from cloudless.coordinator.access.core.policy.destinations import Destinations
from cloudless.coordinator.access.core.policy.domains import Domains
from cloudless.coordinator.access.core.policy.facts import HOST_FILES, Item, volume_kind
from cloudless.coordinator.access.core.policy.patterns import Patterns, Ranges
from cloudless.coordinator.access.core.policy.resources import resources
from cloudless.coordinator.access.core.policy.security_context import security_context
from cloudless.core.access.signatures import public_key
from cloudless.core.policy import (
    CapabilityCondition,
    EgressCondition,
    HostAccessCondition,
    HostNamespaceCondition,
    HostPortCondition,
    ImageCondition,
    IngressHostCondition,
    NodeSelectorCondition,
    PolicyRule,
    PrivilegedCondition,
    RegistryCondition,
    SignatureCondition,
    SourceCondition,
    VolumeCondition,
    conditions_of,
)
from cloudless.core.spec import EgressRule
from cloudless.core.syntax.quantity import format_bytes

type Fault = tuple[str, str]  # path, message
type Judge = Callable[[Item], Sequence[Fault] | None]
_MET: Final[tuple[Fault, ...]] = ()
_SHARED_MAX: Final = 4096  # size of the cache of shared checks


class NotEvaluable(ValueError):
    """Signals that this version cannot evaluate the rule. The message gives the reason."""


@dataclass(frozen=True, slots=True, eq=False)
class Check:
    """Holds a compiled condition. Rules with equal conditions share one, so that it is evaluated once for all of them.

    `kind` is the rule type, and `items` the attribute of `Facts` that it checks. `demands` is True if it has
    requirements. `describe` describes an item selected by a condition without requirements.
    """

    kind: str
    items: str
    judge: Judge
    demands: bool
    describe: Callable[[Any], str]
    writes_only: bool = False  # the condition depends on the actor


def check_of(rule: PolicyRule, *, accepts: bool) -> Check:
    """Compiles the rule's condition. `accepts` is True for the effect `allow`. Raises NotEvaluable."""
    names = conditions_of(rule)
    if len(names) != 1:
        found = " and ".join(names) if names else "no known one"
        raise NotEvaluable(f"a rule needs exactly one condition, and this one has {found}")
    (name,) = names
    condition = getattr(rule, name)
    compile_check = _compile if name == "node_selector" else _compile_cached  # a node selector is unhashable
    try:
        return compile_check(name, condition, accepts)
    except ValueError as error:
        raise NotEvaluable(str(error)) from None


def _compile(name: str, condition: object, accepts: bool) -> Check:
    if name in _BY_EFFECT:
        return _BY_EFFECT[name](condition, accepts=accepts)
    return _BY_NAME[name](condition)


_compile_cached: Final = lru_cache(maxsize=_SHARED_MAX)(_compile)


def _images(condition: ImageCondition) -> Check:
    """Returns a check that selects images by patterns, and may require them to have a digest."""
    references, registries = Patterns(condition.references), Patterns(condition.registries)
    repositories, tags, digests = map(Patterns, (condition.repositories, condition.tags, condition.digests))
    pinned = condition.require_digest

    def judge(item: Item) -> Sequence[Fault] | None:
        """Returns None if the image is not selected, and otherwise a fault if it lacks a required digest."""
        image = item.value
        selected = (
            registries.match(image.registry)
            and repositories.match(image.repository)
            and tags.match(image.tag)
            and digests.match(image.digest)
            and (references.every or references.match(str(image)))
        )
        if not selected:
            return None
        return ((item.path, f"image {image} is not pinned by a digest"),) if pinned and not image.digest else _MET

    return Check("images", "images", judge, pinned, lambda image: f"image {image}")


def _registries(condition: RegistryCondition) -> Check:
    """Returns a check that selects the images whose registry matches one of the condition's hosts."""
    hosts = Patterns(word.lower() for word in condition.hosts)

    def judge(item: Item) -> Sequence[Fault] | None:
        return _MET if hosts.match(item.value.registry) else None

    return Check("registries", "images", judge, False, lambda i: f"registry {i.registry or 'of the device itself'}")


def _signatures(condition: SignatureCondition) -> Check:
    """Compiles a signature condition. It checks only the image name; the node verifies the signature
    (`policy.signing`)."""
    references = Patterns(condition.references)
    for key in condition.keys:
        public_key(key)

    def judge(item: Item) -> Sequence[Fault] | None:
        """Returns None if the image is not selected, and otherwise a fault if no key is given."""
        if not references.match(str(item.value)):
            return None
        return _MET if condition.keys else ((item.path, f"{item.value} must be signed, and no key is given"),)

    return Check("signatures", "images", judge, True, str)


def _capabilities(condition: CapabilityCondition, *, accepts: bool) -> Check:
    """Returns a check that selects listed added capabilities, or requires containers to drop some."""
    add = Patterns(word.upper().removeprefix("CAP_") for word in condition.add)
    needed = tuple(word.upper().removeprefix("CAP_") for word in condition.require_drop)

    def missing(dropped: frozenset[str]) -> list[str]:
        return [] if "ALL" in dropped else [name for name in needed if name not in dropped]

    def of_added(item: Item) -> Sequence[Fault] | None:
        """Returns a fault for each required drop that is missing, or None if the capability is unlisted."""
        name, dropped = item.value
        if not add.match(name):
            return None
        return tuple((item.path, f"{name} is added and {kept} is not dropped") for kept in missing(dropped))

    def of_container(item: Item) -> Sequence[Fault] | None:
        """Returns a fault for each capability that the container must drop and does not."""
        asked = item.value.context.capabilities
        dropped = frozenset(name.upper().removeprefix("CAP_") for name in asked.drop) if asked else frozenset[str]()
        path = item.value.at("capabilities", "capabilities") + ".drop"
        return tuple((path, f"capability {kept} is not dropped") for kept in missing(dropped))

    if condition.add or accepts or not needed:
        return Check("capabilities", "capabilities", of_added, bool(needed), lambda v: f"capability {v[0]} is added")
    return Check("capabilities", "security_context", of_container, True, str)


def _privileged(condition: PrivilegedCondition) -> Check:
    """Returns a check that selects the privileged containers whose names match."""
    containers = Patterns(condition.containers)

    def judge(item: Item) -> Sequence[Fault] | None:
        return _MET if containers.match(item.value) else None

    return Check("privileged", "privileged", judge, False, lambda name: f"container {name} is privileged")


def _host_namespaces(condition: HostNamespaceCondition) -> Check:
    """Returns a check that selects the named host namespaces, or every use if none is named."""
    stated = {name for name in ("network", "pid", "ipc") if getattr(condition, name)}

    def judge(item: Item) -> Sequence[Fault] | None:
        return _MET if not stated or item.value in stated else None

    def describe(name: str) -> str:
        if name == HOST_FILES:
            return "a host path or device, which this rule covers unless it names network, pid or ipc"
        return f"the host's {name} namespace"

    return Check("hostNamespaces", "host_namespaces", judge, False, describe)


def _host_access(condition: HostAccessCondition) -> Check:
    """Returns a check that selects matching host paths and devices, and may require them read-only."""
    stated = {"host path": condition.paths, "device": condition.devices}
    patterns = {kind: Patterns(words) for kind, words in stated.items() if words or not any(stated.values())}

    def judge(item: Item) -> Sequence[Fault] | None:
        """Returns None for an unselected path or device, and a fault if it is writable but must not be."""
        kind, name, is_writable = item.value
        if kind not in patterns or not patterns[kind].match(name):
            return None
        return ((item.path, f"{kind} {name} is writable"),) if condition.require_read_only and is_writable else _MET

    return Check("hostAccess", "host_access", judge, condition.require_read_only, lambda v: f"{v[0]} {v[1]}")


def _host_ports(condition: HostPortCondition) -> Check:
    """Returns a check that selects the host ports whose number and protocol match."""
    ports, protocols = Ranges(condition.ports), Patterns(condition.protocols)

    def judge(item: Item) -> Sequence[Fault] | None:
        """Returns no faults if the host port and protocol match, and None otherwise."""
        selected = ports.match(item.value.host_port) and protocols.match(str(item.value.protocol or "TCP"))
        return _MET if selected else None

    return Check("hostPorts", "host_ports", judge, False, lambda p: f"host port {p.host_port}/{p.protocol or 'TCP'}")


def _volumes(condition: VolumeCondition) -> Check:
    """Returns a check that selects volumes by kind, and limits the size of ephemeral ones."""
    kinds, most = Patterns(condition.kinds), condition.max_size_bytes

    def judge(item: Item) -> Sequence[Fault] | None:
        """Returns None for an unselected volume kind, and a fault for a missing or excessive size limit."""
        volume = item.value
        if not kinds.match(volume_kind(volume)):
            return None
        size = volume.ephemeral.size_limit_bytes if volume.ephemeral else 0
        if not most or volume.ephemeral is None or 0 < size <= most:
            return _MET  # the size limit applies only to ephemeral volumes
        what = f"{format_bytes(size)} is more than {format_bytes(most)}" if size else "the volume has no size limit"
        return ((f"{item.path}.{volume_kind(volume)}.sizeLimit", what),)

    return Check("volumes", "volumes", judge, most > 0, lambda v: f"a volume of kind {volume_kind(v) or 'unknown'}")


def _node_selector(condition: NodeSelectorCondition) -> Check:
    """Returns a check that the node selector has the required labels and no forbidden ones."""
    required = {key: Patterns((value,) if value else ("*",)) for key, value in condition.required.items()}
    forbidden = Patterns(condition.forbidden) if condition.forbidden else None

    def judge(item: Item) -> Sequence[Fault] | None:
        """Returns a fault for each missing, mismatched or forbidden label of the node selector."""
        selector: Mapping[str, str] = item.value
        faults: list[Fault] = []
        for key in sorted(required):
            if key not in selector:
                faults.append((f"{item.path}.{key}", f"the label {key} is not selected; it must be {required[key]}"))
            elif not required[key].match(selector[key]):
                faults.append((f"{item.path}.{key}", f"{selector[key]!r} is not one of {required[key]}"))
        if forbidden is not None:
            faults += [(f"{item.path}.{key}", f"the label {key}") for key in sorted(selector) if forbidden.match(key)]
        return faults

    return Check("nodeSelector", "node_selector", judge, True, str)


def _egress(condition: EgressCondition, *, accepts: bool) -> Check:
    """Compiles an egress condition. An allow rule must cover all destinations of an egress rule; a deny rule needs to
    match only one of them."""
    destinations = Destinations(condition)
    selects = destinations.cover if accepts else destinations.meet

    def judge(item: Item) -> Sequence[Fault] | None:
        return _MET if selects(item.value) else None

    def describe(rule: EgressRule | None) -> str:
        return "it may connect anywhere" if rule is None else f"it may connect to {rule.cidr or rule.host}"

    return Check("egress", "egress", judge, False, describe)


def _sources(condition: SourceCondition) -> Check:
    """Returns a check that selects containers by their kind of source and their program."""
    kinds, programs = Patterns(condition.kinds), Patterns(condition.programs)

    def judge(item: Item) -> Sequence[Fault] | None:
        """Returns no faults if the container's source kind and program match, and None otherwise."""
        kind, program = item.value
        return _MET if kinds.match(kind) and programs.match(program) else None

    return Check("sources", "sources", judge, False, lambda v: f"a container made of {v[0]} {v[1]}".rstrip())


def _cel(text: str) -> Check:
    """Compiles the CEL expression, and returns a check that selects a workload for which it is true."""
    expression = cel.compiled(text)

    def judge(item: Item) -> Sequence[Fault] | None:
        return _MET if expression.holds(item.value) else None

    return Check("cel", "cel", judge, False, lambda _: f"`{_short(text)}` is true", writes_only=expression.uses_actor)


def _short(text: str) -> str:
    """Collapses the text's white space, and cuts it to 120 characters."""
    line = " ".join(text.split())
    return line if len(line) <= 120 else line[:117] + "..."


def _ingress_hosts(condition: IngressHostCondition, *, accepts: bool) -> Check:
    """Compiles an ingress host condition. A wildcard host is allowed only if every name that it matches is allowed, and
    denied if any is denied."""
    domains = Domains(condition.domains)
    selects = domains.contain if accepts else domains.overlap

    def judge(item: Item) -> Sequence[Fault] | None:
        return _MET if selects(item.value) else None

    return Check("ingressHosts", "ingress_hosts", judge, False, lambda h: f"host {h}" if h else "a route for all hosts")


def _security_context(condition: Any) -> Check:
    return Check("securityContext", "security_context", security_context(condition), True, str)


def _resources(condition: Any) -> Check:
    return Check("resources", "resources", resources(condition), True, str)


_BY_EFFECT: Final[Mapping[str, Callable[..., Check]]] = {
    "capabilities": _capabilities,
    "egress": _egress,
    "ingress_hosts": _ingress_hosts,
}
_BY_NAME: Final[Mapping[str, Callable[[Any], Check]]] = {
    "images": _images,
    "registries": _registries,
    "signatures": _signatures,
    "privileged": _privileged,
    "host_namespaces": _host_namespaces,
    "host_ports": _host_ports,
    "host_access": _host_access,
    "volumes": _volumes,
    "resources": _resources,
    "node_selector": _node_selector,
    "security_context": _security_context,
    "sources": _sources,
    "cel": _cel,
}
