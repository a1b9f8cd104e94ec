"""Extracts the items that conditions check from a workload, by kind, each with its manifest path.

A rule costs nothing if the workload has no items of its kind.
"""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from functools import cached_property
from typing import Any, Final

from cloudless.coordinator.access.core.policy.images import image_name
from cloudless.coordinator.access.core.policy.view import key_of, view_of
from cloudless.core.nodes.host_access import is_written, policy_names
from cloudless.core.rules.security import displaced_by
from cloudless.core.spec import (
    Container,
    Metadata,
    SecretVolume,
    SecurityContext,
    Volume,
    WorkloadSpec,
    containers_by_path,
)

HOST_FILES: Final = "files"  # pseudo host namespace for host paths and devices

_NOTHING: Final = SecurityContext()
_CONTEXT_FIELDS: Final = tuple(field.name for field in fields(SecurityContext))
_KEYS: Final = {field.name: key_of(field) for field in fields(SecurityContext)}


@dataclass(frozen=True, slots=True)
class Item:
    """Holds one part of a workload that a rule can check: its manifest path and the value for the condition."""

    path: str
    value: Any


@dataclass(frozen=True, slots=True)
class ContainerContext:
    """Holds a container's effective security context. `paths` has the manifest path at which each field was set."""

    name: str
    context: SecurityContext
    paths: Mapping[str, str]
    path: str
    kind: str  # image, module, process

    def at(self, field: str, key: str) -> str:
        """Returns the manifest path at which the field is set, or would be."""
        return self.paths.get(field) or f"{self.path}.securityContext.{key}"


class Facts:
    """Holds the items of one workload, written by `actor`. `actor` is None for a placement."""

    def __init__(self, metadata: Metadata, spec: WorkloadSpec, *, actor: str | None, role: str) -> None:
        self.metadata = metadata
        self.spec = spec
        self.actor = actor
        self.role = role
        self.ingress_hosts: tuple[Item, ...] = ()  # a workload has none
        self._containers = containers_by_path(spec)

    @cached_property
    def workload(self) -> tuple[Item, ...]:
        return (Item("spec", self.spec),)

    @cached_property
    def images(self) -> tuple[Item, ...]:
        """Returns an item for each image or module that a container names."""
        found = []
        for path, container in self._containers:
            for field in ("image", "module"):
                if reference := getattr(container, field):
                    found.append(Item(f"{path}.{field}", image_name(reference)))
        return tuple(found)

    @cached_property
    def contexts(self) -> tuple[ContainerContext, ...]:
        return tuple(_in_context(path, container, self.spec) for path, container in self._containers)

    @cached_property
    def security_context(self) -> tuple[Item, ...]:
        return tuple(Item(container.path, container) for container in self.contexts)

    @cached_property
    def capabilities(self) -> tuple[Item, ...]:
        """Returns the added capabilities, each as (name, the capabilities that its container drops)."""
        found = []
        for container in self.contexts:
            if (asked := container.context.capabilities) is not None:
                path = f"{container.paths['capabilities']}.add"
                dropped = frozenset(asked.drop)
                found += [Item(f"{path}[{n}]", (_bare(name), dropped)) for n, name in enumerate(asked.add)]
        return tuple(found)

    @cached_property
    def privileged(self) -> tuple[Item, ...]:
        return tuple(Item(owner.paths["privileged"], owner.name) for owner in self.contexts if owner.context.privileged)

    @cached_property
    def host_namespaces(self) -> tuple[Item, ...]:
        """Returns the requested host namespaces. They apply to the whole replica, so one container's request counts
        regardless of the workload's setting."""
        found: dict[str, Item] = {}
        places = [("spec.securityContext", self.spec.security_context)]
        places += [(f"{path}.securityContext", container.security_context) for path, container in self._containers]
        for path, context in places:
            for name, key in (("network", "hostNetwork"), ("pid", "hostPID"), ("ipc", "hostIPC")):
                if context is not None and getattr(context, f"host_{name}"):
                    found[f"{path}.{key}"] = Item(f"{path}.{key}", name)
        # Some stored default policies predate host paths and devices. This item makes those policies deny both.
        return (*found.values(), *(Item(item.path, HOST_FILES) for item in self.host_access))

    @cached_property
    def host_access(self) -> tuple[Item, ...]:
        """Returns (kind, path or name, whether it is a writable host path) of each host path and device."""
        found = [
            Item(f"spec.volumes[{n}].hostPath", ("host path", volume.host_path.path, is_written(self.spec, volume)))
            for n, volume in enumerate(self.spec.volumes)
            if volume.host_path is not None
        ]
        found += [
            Item(f"{path}.devices[{n}]", ("device", name, False))
            for path, container in self._containers
            for n, device in enumerate(container.devices)
            for name in policy_names(device)
        ]
        return tuple(found)

    @cached_property
    def host_ports(self) -> tuple[Item, ...]:
        return tuple(
            Item(f"{path}.ports[{n}].hostPort", port)
            for path, container in self._containers
            for n, port in enumerate(container.ports)
            if port.host_port
        )

    @cached_property
    def volumes(self) -> tuple[Item, ...]:
        """Returns the volumes, and the secrets in environment variables, so that a rule against secret volumes covers
        them."""
        found = [Item(f"spec.volumes[{n}]", volume) for n, volume in enumerate(self.spec.volumes)]
        for n, volume in enumerate(self.spec.volumes):
            if volume.projected is not None and volume.projected.secrets:
                found.append(Item(f"spec.volumes[{n}].projected.secrets", Volume(volume.name, secret=SecretVolume())))
        for path, container in self._containers:
            for at, source in enumerate(container.env_from):
                if source.secret_ref is not None:
                    found.append(Item(f"{path}.envFrom[{at}].secretRef", Volume(secret=SecretVolume())))
            for at, variable in enumerate(container.env):
                if variable.value_from is not None and variable.value_from.secret_key_ref is not None:
                    where = f"{path}.env[{at}].valueFrom"
                    found.append(Item(where, Volume(variable.name, secret=SecretVolume())))
        return tuple(found)

    @cached_property
    def resources(self) -> tuple[Item, ...]:
        """Returns (name, resources) of each container; the workload itself, whose value is its spec, comes last."""
        found = [Item(f"{path}.resources", (owner.name, owner.resources)) for path, owner in self._containers]
        return (*found, Item("spec.replicas", self.spec))

    @cached_property
    def limited_resources(self) -> tuple[Item, ...]:
        """Returns (name, resources) of each container that does not ask to be unlimited."""
        return tuple(item for item in self.resources[:-1] if not item.value[1].unlimited)

    @cached_property
    def node_selector(self) -> tuple[Item, ...]:
        return (Item("spec.placement.nodeSelector", self.spec.placement.node_selector),)

    @cached_property
    def egress(self) -> tuple[Item, ...]:
        """Returns the workload's egress rules. A workload without `egress` may connect anywhere, and has one item:
        None."""
        if self.spec.egress is None:
            return (Item("spec.egress", None),)
        return tuple(Item(f"spec.egress.allow[{n}]", rule) for n, rule in enumerate(self.spec.egress.allow))

    @cached_property
    def sources(self) -> tuple[Item, ...]:
        """Returns (kind, program) of each container."""
        found = []
        for path, container in self._containers:
            kind = _kind(container)
            program = container.process[0] if container.process else container.module
            found.append(Item(f"{path}.{kind}", (kind, program)))
        return tuple(found)

    @cached_property
    def variables(self) -> Mapping[str, Any]:
        """Returns the variables of CEL expressions. `spec.containers` ends with the init containers, so that rules
        cover them."""
        spec = view_of(self.spec)
        spec["containers"] += spec["initContainers"]
        return {
            "spec": spec,
            "metadata": view_of(self.metadata),
            "actor": {"name": self.actor or "", "role": self.role},
        }


def volume_kind(volume: Any) -> str:
    """Returns the manifest key of the volume's source; empty for a kind that this version does not know."""
    for field in fields(volume):
        if field.name != "name" and getattr(volume, field.name) is not None:
            return key_of(field)
    return ""


def _kind(container: Container) -> str:
    if container.process:
        return "process"
    return "module" if container.module else "image"


def _bare(capability: str) -> str:
    """Returns the capability's name in upper case, without `CAP_`."""
    return capability.upper().removeprefix("CAP_")


def _in_context(path: str, container: Container, spec: WorkloadSpec) -> ContainerContext:
    """Returns the container's security context merged over the workload's, with each field's path."""
    base, over = spec.security_context, container.security_context
    kind = _kind(container)
    if base is None and over is None:
        return ContainerContext(container.name, _NOTHING, {}, path, kind)
    stated: dict[str, Any] = {}
    paths: dict[str, str] = {}
    for context, where in ((base, "spec.securityContext"), (over, f"{path}.securityContext")):
        if context is None:
            continue
        for name in _CONTEXT_FIELDS:
            value = getattr(context, name)
            if value in (None, "", ()):
                continue
            stated[name] = (*stated.get(name, ()), *value) if name == "sysctls" else value
            paths[name] = f"{where}.{_KEYS[name]}"
    if over is not None:
        stated |= displaced_by(over)
    return ContainerContext(container.name, SecurityContext(**stated), paths, path, kind)
