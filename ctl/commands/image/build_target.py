"""Chooses the platform that an image is built for: that of the nodes that will run it."""

import platform as host
from collections import Counter
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, hostgrant_pb2, volume_pb2
from cloudless.api.v1.convert import from_proto
from cloudless.core.model import Node
from cloudless.core.nodes.node_labels import label_of, value_of
from cloudless.core.nodes.platforms import platform_of
from cloudless.core.spec import WorkloadSpec, WorkloadType
from cloudless.core.syntax.label_matching import meets_all
from cloudless.ctl.commands.image.transfer import ready_nodes
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources.hostgrant.model import grantee
from cloudless.resources.hostgrant.rights import needs_of

if TYPE_CHECKING:
    from cloudless.ctl.app import App
    from cloudless.manifest import Manifest
    from cloudless.manifest.local_work import ImageBuild

OPTION: Final = "--platform="
_ARCHITECTURES: Final = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "armv6l": "arm", "i686": "386"}


@dataclass(frozen=True, slots=True)
class Target:
    platform: str  # as the builder takes it
    left_out: tuple[str, ...] = ()  # nodes that a global service would otherwise run on

    @property
    def architecture(self) -> str:
        """Returns the platform's normalized architecture name, without the OS or variant."""
        name = self.platform.lower().removeprefix("linux/").partition("/")[0]
        return _ARCHITECTURES.get(name, name)


def own_architecture() -> str:
    machine = host.machine().lower()
    return _ARCHITECTURES.get(machine, machine)


def target_of(app: App, build: ImageBuild, manifests: Sequence[Manifest]) -> Target:
    """Chooses the platform to build an image for. Raises FailedPrecondition (NoNode) if no ready node could run it."""
    users = [item for item in manifests if any(container.image == build.image for container in item.spec.containers)]
    ready = set(ready_nodes(app))
    nodes = [from_proto(view.node, Node) for view in rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0]]
    able = [node for node in nodes if all(_selects(user.spec, node) for user in users)]
    is_mixed = len({_architecture(node) for node in nodes}) > 1
    for manifest in users if is_mixed else ():
        for allowed in _bindings(app, manifest):
            able = [node for node in able if node.id in allowed]
    stated = next((option.removeprefix(OPTION) for option in build.options if option.startswith(OPTION)), "")
    if stated:
        target = Target(stated)
    else:
        hosts = {node_id for manifest in users if is_mixed for node_id in _hosts(app, manifest)}
        # Without a suitable node, the deployment itself says what is missing.
        target = _best([n for n in able if n.id in ready] or able or [n for n in nodes if n.id in ready], hosts)
    if not any(node.id in ready and _architecture(node) == target.architecture for node in nodes):
        others = " and ".join(sorted({platform_of(node.device) for node in nodes if node.id in ready}))
        raise FailedPrecondition(
            f"{build.at}: {build.service} needs an image for {target.platform}, and the ready nodes are {others}",
            reason="NoNode",
            remedy=("remove its `platform`, or " if stated else "")
            + "start a node of that platform; nothing was applied",
        )
    if any(user.spec.type is WorkloadType.SYSTEM for user in users):
        return Target(target.platform, tuple(n.id for n in able if _architecture(n) != target.architecture))
    return target


def _best(nodes: Sequence[Node], hosts: Collection[str]) -> Target:
    """Chooses the platform among those of the nodes, or of the `hosts` on which the service runs.

    It prefers this machine's, which needs no emulator, and otherwise the most common one.
    """
    counts = Counter(map(_architecture, [node for node in nodes if node.id in hosts] or nodes))
    best = own_architecture() if own_architecture() in counts else max(sorted(counts), key=counts.__getitem__)
    if best != "arm":
        return Target(f"linux/{best}")
    return Target(min(platform_of(node.device) for node in nodes if _architecture(node) == best))  # newer ones run it


def _architecture(node: Node) -> str:
    return Target(platform_of(node.device)).architecture


def _selects(spec: WorkloadSpec, node: Node) -> bool:
    """Returns whether the spec's node selector and required node affinity admit the node."""
    terms = [term.match_expressions for term in spec.placement.node_affinity if term.required]
    labels = {rule.key: found for term in terms for rule in term if (found := label_of(node, rule.key)) is not None}
    if terms and not any(meets_all(term, labels) for term in terms):
        return False
    return all(value_of(node, key) == value for key, value in spec.placement.node_selector.items())


def _hosts(app: App, manifest: Manifest) -> set[str]:
    """Returns the ids of the nodes that have a replica of the workload."""
    namespace, name = manifest.metadata.namespace or app.namespace, manifest.metadata.name
    with suppress(NotFound):
        return {replica.node_id for replica in list_replicas(app, namespace=namespace, workload=name)}
    return set()


def _bindings(app: App, manifest: Manifest) -> list[set[str]]:
    """Returns the set of allowed nodes for each of the workload's placed volumes, and for its host grant."""
    namespace, found = manifest.metadata.namespace or app.namespace, []
    for name in (vol.persistent.name for vol in manifest.spec.volumes if vol.persistent and vol.persistent.name):
        with suppress(NotFound):
            volume = rpc.GetVolume(app.client, volume_pb2.GetVolumeRequest(namespace=namespace, name=name)).volume
            if (node_id := volume.status.node_id or volume.spec.node) and not volume.spec.HasField("share"):
                found.append({node_id})
    if needs_of(manifest.spec):
        with suppress(NotFound):
            request = hostgrant_pb2.GetHostGrantRequest(namespace=namespace, name=grantee(manifest.metadata))
            found.append({grant.node for grant in rpc.GetHostGrant(app.client, request).hostgrant.spec.nodes})
    return found
