"""Applies host grants to a decision, and writes the command that grants what an app lacks."""

import shlex
from collections.abc import Iterable, Sequence
from typing import Final

from cloudless.coordinator.access.core.policy.evaluation import Decision
from cloudless.coordinator.core import topology
from cloudless.coordinator.core.state import State
from cloudless.core.model import DeviceClass, Node, NodeGrant, NodeState
from cloudless.core.nodes.gpus import allocate
from cloudless.core.policy import PolicyFinding
from cloudless.core.rules.security import DEDICATED_FEATURE
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.resources.hostgrant.model import HostGrant, grantee
from cloudless.resources.hostgrant.rights import covers, flags_of, grant_of, needs_of, rights_of
from cloudless.resources.volume.model import PersistentVolume

KIND: Final = "hostgrant"
_NODES_NAMED: Final = 5

type Workload = tuple[Metadata, WorkloadSpec]


def grants_used(state: State, metadata: Metadata, spec: WorkloadSpec) -> tuple[NodeGrant, ...]:
    """Returns the grant entries that have all the host access that the workload needs. If there are any, it runs only
    on their nodes."""
    grants = state.table(HostGrant)
    if not grants or not (needs := needs_of(spec)):
        return ()
    grant = grants.get((metadata.namespace, grantee(metadata)))
    return tuple(entry for entry in grant.spec.nodes if covers(entry, needs)) if grant else ()


def with_grants(state: State, metadata: Metadata, spec: WorkloadSpec, decision: Decision) -> Decision:
    """Returns the decision without the denials that a grant lifts. Some sysctls need a grant whatever the policies
    say."""
    if not (needs := needs_of(spec)):
        return decision
    if grants_used(state, metadata, spec):
        return Decision(decision.firm, decision.audits, decision.firm)
    sysctls = (PolicyFinding("", "built-in", "sysctls", "", f"{r} needs a grant") for r in needs if r.flag == "sysctl")
    return Decision((*decision.denials, *sysctls), decision.audits, decision.firm)


def advice(state: State, denied: Workload, beside: Iterable[Workload] = ()) -> str:
    """Lists the host access that the workload's app lacks, with the command that grants it. `beside` are the workloads
    that are written with it, of any app."""
    namespace, app = denied[0].namespace, grantee(denied[0])
    lacking = [
        (metadata, spec)
        for metadata, spec in (denied, *beside)
        if (metadata.namespace, grantee(metadata)) == (namespace, app)
        if needs_of(spec) and not grants_used(state, metadata, spec)
    ]
    best, *others = _likely_nodes(state, lacking) or ["NODE"]
    grant = grant_of(best, (right for _, spec in lacking for right in needs_of(spec)))
    command = shlex.join(["cloudlessctl", "app", "grant", app, "-n", namespace, "--node", best, *flags_of(grant)])
    names = ", ".join(others[:_NODES_NAMED]) + (", ..." if others[_NODES_NAMED:] else "")
    choice = f" on {best}, or on another node ({names})" if others else ""
    return f"{app} needs {', '.join(map(str, rights_of(grant)))}; an admin can grant that{choice}: `{command}`"


def _likely_nodes(state: State, workloads: Sequence[Workload]) -> list[str]:
    """Returns all nodes, starting with the one that the admin most likely means. Nothing tells which node has a
    path."""
    first = workloads[0][0]
    grant = state.table(HostGrant).get((first.namespace, grantee(first)))
    granted = {entry.node for entry in grant.spec.nodes} if grant else set()
    running = {held.node_id for metadata, _ in workloads for held in state.replicas_of(first.namespace, metadata.name)}
    names = (volume.persistent.name for _, spec in workloads for volume in spec.volumes if volume.persistent)
    volumes = (state.table(PersistentVolume).get((first.namespace, name)) for name in names)
    with_data = {volume.status.node_id for volume in volumes if volume is not None}
    selector = [pair for _, spec in workloads for pair in spec.placement.node_selector.items()]

    def rank(node: Node) -> tuple[bool | str, ...]:
        """Returns a sort key that puts the node that most likely runs the workloads first."""
        return (
            any(topology.value_of(node, key) != value for key, value in selector),
            any(isinstance(allocate(spec, node.device.cdi_devices, ()), str) for _, spec in workloads),
            node.id not in with_data,
            node.id not in granted,
            node.id not in running,
            node.state is not NodeState.READY or node.cordoned,
            not node.device.has_feature(DEDICATED_FEATURE),
            node.device.device_class in (DeviceClass.LAPTOP, DeviceClass.PHONE),
            node.id,
        )

    return [node.id for node in sorted(state.nodes.values(), key=rank)]
