"""Defines and validates host grants. Each class has the fields of its message in hostgrant.proto."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.core.model import NodeGrant
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.container import CAPABILITIES
from cloudless.core.rules.host_access import device_entries, host_path_entries
from cloudless.core.rules.security import sysctl_namespace
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, is_dns_label
from cloudless.core.translated.compose_names import dns_label
from cloudless.core.violations import Violation, at_most
from cloudless.resources.hostgrant.rights import HOST_NAMESPACES, rights_of

NODES_MAX: Final = 100
RIGHTS_MAX: Final = 128  # on one node


@quick_frozen
class HostGrantSpec:
    nodes: tuple[NodeGrant, ...] = ()


@quick_frozen
class HostGrant:
    """Grants host access to an app, and has that app's name (`grantee`)."""

    metadata: Metadata = Metadata()
    spec: HostGrantSpec = HostGrantSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


def grantee(workload: Metadata) -> str:
    """Returns the name of a workload's grant: that of its app, else of its Compose project, else its own."""
    project = workload.labels.get(COMPOSE_PROJECT)
    return workload.labels.get(APP) or (dns_label(project) if project else workload.name)


def validate_host_grant(metadata: Metadata, spec: HostGrantSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    if not spec.nodes:
        yield Violation("spec.nodes", "a grant needs a node", "add one, or delete the grant")
    yield from at_most(NODES_MAX, "nodes", spec.nodes, "spec.nodes")
    for number, grant in enumerate(spec.nodes[:NODES_MAX]):
        path = f"spec.nodes[{number}]"
        if not is_dns_label(grant.node):
            remedy = "`cloudlessctl get nodes` lists them"
            yield Violation(f"{path}.node", f"{grant.node[:80]!r} is not the name of a node", remedy)
        elif any(earlier.node == grant.node for earlier in spec.nodes[:number]):
            yield Violation(f"{path}.node", f"{grant.node} is listed twice", "merge the two entries")
        if not 0 < (count := len(rights_of(grant))) <= RIGHTS_MAX:
            yield Violation(path, f"the entry grants {count} kinds of access", f"grant 1 to {RIGHTS_MAX}")
        else:
            yield from _validate_rights(grant, path)


def _validate_rights(grant: NodeGrant, path: str) -> Iterator[Violation]:
    for key, entries, canonical in (
        ("hostPaths", grant.host_paths, host_path_entries),
        ("devices", grant.devices, device_entries),
    ):
        for entry in entries:
            try:
                if (written := canonical((entry,))[0]) != entry:
                    yield Violation(f"{path}.{key}", f"{entry[:80]!r} is not in normal form", f"write {written}")
            except ValueError as error:
                what, _, remedy = str(error).partition(": ")[2].rpartition("; ")
                yield Violation(f"{path}.{key}", what, remedy)
    for name in grant.host_namespaces:
        if name not in HOST_NAMESPACES:
            yield Violation(f"{path}.hostNamespaces", f"{name[:80]!r} is not a namespace", "use network, pid or ipc")
    for name in grant.capabilities:
        if name not in CAPABILITIES:
            yield Violation(f"{path}.capabilities", f"{name[:80]!r} is not a capability", "write it like NET_ADMIN")
    for name in grant.sysctls:
        if sysctl_namespace(name) is None:
            what = f"{name[:80]!r} is not a sysctl of a container's own namespaces"
            yield Violation(f"{path}.sysctls", what, "set it on the node itself")
