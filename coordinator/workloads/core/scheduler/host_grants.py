"""Builds the filters of a workload that uses a host grant: the grant's nodes, and their owners' consent."""

import shlex
from typing import Final

from cloudless.coordinator.access.core.policy.grants import grants_used
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.scheduler.attributes import DOMAIN
from cloudless.coordinator.workloads.core.scheduler.filters import FacetCheck, Filter
from cloudless.core.model import Node, OwnerTerms
from cloudless.core.nodes.host_access import host_access_refusal
from cloudless.core.rules.security import DEDICATED_FEATURE, PRIVILEGED_FEATURE, reaches_out
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.resources.hostgrant.rights import Right, grant_of, needs_of

CONSENT: Final = "host_consent"  # a filter's name


def grant_filters(state: State, metadata: Metadata, spec: WorkloadSpec) -> tuple[Filter, ...]:
    """Returns the filters for the grant's nodes and their owners' consent, or () if the workload uses no grant."""
    nodes = [grant.node for grant in grants_used(state, metadata, spec)]
    if not nodes:
        return ()
    elsewhere = f"its host access is granted only on {', '.join(nodes)}"
    granted = FacetCheck(DOMAIN + "node", lambda node_id: None if node_id in nodes else elsewhere)
    agreed = FacetCheck(
        DOMAIN + "node", lambda node_id: _consent(state.nodes[node_id], spec) if node_id in nodes else None
    )
    return Filter("host_grant", (granted,)), Filter(CONSENT, (agreed,))


def _consent(node: Node, spec: WorkloadSpec) -> str | None:
    """Returns a rejection reason with the command by which the owner agrees, or None if no consent is missing."""
    if node.device.has_feature(DEDICATED_FEATURE):
        return None
    terms, flags = node.device.owner or OwnerTerms(), []
    # Each flag replaces a list, so it repeats the owner's other entries.
    listed = (*(Right("host-path", p) for p in terms.host_paths), *(Right("device", d) for d in terms.devices))
    wanted = grant_of(node.id, (*listed, *needs_of(spec)))
    if host_access_refusal(spec, host_paths=terms.host_paths, devices=wanted.devices):
        flags += ["--host-paths", ",".join(wanted.host_paths)]
    if host_access_refusal(spec, host_paths=("/",), devices=terms.devices):
        flags += ["--devices", ",".join(wanted.devices)]
    if reaches_out(spec) and not node.device.has_feature(PRIVILEGED_FEATURE):
        flags += ["--allow-privileged", "true"]
    command = shlex.join(["sudo", "cloudless-agent", "owner", "set", *flags])
    return f"{node.id} is a lent device, and its owner can agree there: `{command}`" if flags else None
