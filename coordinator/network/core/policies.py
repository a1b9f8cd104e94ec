"""Prepares network policies and the members of apps for the nodes, which evaluate them.

Nodes get the policies as written, and each replica's labels with the entry of its node. The catalog therefore grows
with policies plus replicas, not with their product, and a node knows its own replicas before they have an address.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.address_owners import has_address
from cloudless.coordinator.network.core.endpoints import labels_of
from cloudless.coordinator.workloads.core.assignments import same_for_nodes
from cloudless.core.containers import relayed
from cloudless.core.containers.image_port import IMAGE_PORT, image_port
from cloudless.core.model import Replica
from cloudless.core.ordinals import ORDINAL_LABELS, has_ordinals
from cloudless.core.service import CatalogueReplica
from cloudless.core.spec import ContainerPort, LabelSelector, Metadata, WorkloadSpec, running_containers
from cloudless.core.syntax.label_matching import replica_labels, selects
from cloudless.core.syntax.labels import APP, COMPOSE_SERVICE
from cloudless.resources.networkpolicy.matching import admits, admits_anyone
from cloudless.resources.networkpolicy.model import FEATURE, NetworkPolicy, NetworkPolicyRule
from cloudless.resources.service.networks import app_of, has_compose_network, static_addresses_of

KIND: Final = "networkpolicy"  # of a `Change`


@dataclass(frozen=True, slots=True)
class ReferencedNames:
    """Holds the label keys and port names that policies refer to. Nodes learn no others."""

    labels: frozenset[str]
    ports: frozenset[str]


_NOTHING: Final = ReferencedNames(frozenset(), frozenset())


def policies_of(state: State) -> Iterable[NetworkPolicy]:
    return state.table(NetworkPolicy).values()


def has_policies(state: State) -> bool:
    return bool(state.table(NetworkPolicy))


def referenced_names(state: State) -> ReferencedNames | None:
    """Returns the label keys and port names that the policies use, or None if there are no policies."""
    if not has_policies(state):
        return None
    rules = [rule for policy in policies_of(state) for rule in _rules(policy)]
    selectors = [policy.spec.selector for policy in policies_of(state)]
    selectors += [peer.replicas for rule in rules for peer in rule.peers if peer.replicas is not None]
    return ReferencedNames(
        labels=frozenset(key for selector in selectors for key in _keys(selector)),
        ports=frozenset(port.port for rule in rules for port in rule.ports if port.port),
    )


def members_of(state: State, node_id: str, referenced: ReferencedNames | None) -> tuple[CatalogueReplica, ...]:
    """Returns the catalog entries of a node's replicas, oldest first. Without policies, it lists only those on a
    Compose network."""
    replicas = sorted(state.replicas_on(node_id), key=lambda replica: (replica.created_at_ms, replica.id))
    newest = {replica.status.address: replica.id for replica in replicas}
    return tuple(
        _member(state, replica, referenced or _NOTHING, is_newest=newest[replica.status.address] == replica.id)
        for replica in replicas
        if referenced is not None or _listed(state, replica)
    )


def runs_apps(state: State, node_id: str) -> bool:
    """Returns whether the node has a replica that is listed as a member of an app."""
    return any(_listed(state, replica) for replica in state.replicas_on(node_id))


def _listed(state: State, replica: Replica) -> bool:
    """Returns whether the replica's workload is on a Compose network."""
    return has_compose_network(_metadata(state, replica))


def _metadata(state: State, replica: Replica) -> Metadata:
    """Returns the metadata of the replica's workload; empty if the workload is gone."""
    record = state.workloads.get((replica.namespace, replica.workload))
    return Metadata() if record is None else record.metadata


def _member(state: State, replica: Replica, referenced: ReferencedNames, *, is_newest: bool) -> CatalogueReplica:
    """Builds a replica's catalog entry. `is_newest` means that no later replica reports the same address."""
    metadata = _metadata(state, replica)
    app, labels = app_of(metadata), labels_of(state, replica)
    if app:  # adoption must not change a template's `replicaLabels`
        labels = {**labels, APP: app}
    return CatalogueReplica(
        id=replica.id,
        namespace=replica.namespace,
        address=replica.status.address if is_newest and has_address(state.nodes[replica.node_id], replica) else "",
        labels={key: value for key, value in labels.items() if key in referenced.labels},
        ports=tuple(port for port in _named_ports(state.spec_of(replica), replica) if port.name in referenced.ports),
        app=app,
        compose_service=metadata.labels[COMPOSE_SERVICE] if app else "",
        static_addresses=static_addresses_of(metadata),
    )


def _named_ports(spec: WorkloadSpec | None, replica: Replica) -> Iterator[ContainerPort]:
    """Yields the port that the image exposes, if any, and the named ports of the running containers."""
    if exposed := image_port(spec, replica.status):
        yield ContainerPort(IMAGE_PORT, exposed)
    for container in running_containers(spec) if spec is not None else ():
        yield from (
            ContainerPort(port.name, port.container_port, port.protocol) for port in container.ports if port.name
        )


def members_touched(before: State, after: State, changes: Iterable[Change]) -> frozenset[str]:
    """Returns the nodes whose members may differ between two states with the same policies, besides `nodes_touched`."""
    touched: set[str] = set()
    for change in changes:
        if change.kind not in ("replica", "workload") or not (has_policies(after) or _is_of_app(before, after, change)):
            continue
        if change.kind == "replica":
            places = {_place(before, change.key), _place(after, change.key)}
            touched.update(node_id for node_id, *_ in (places if len(places) == 2 else ()))
        elif not same_for_nodes(before, after, (change.namespace, change.key)):
            touched.update(replica.node_id for replica in after.replicas_of(change.namespace, change.key))
    return frozenset(touched - {""})


def _is_of_app(before: State, after: State, change: Change) -> bool:
    """Returns whether the changed workload has a Compose network, before or after the change."""
    key = (change.namespace, change.key if change.kind == "workload" else change.workload)
    return any(
        has_compose_network(state.workloads[key].metadata) for state in (before, after) if key in state.workloads
    )


def _place(state: State, replica_id: str) -> tuple[str, int, int]:
    """Returns the replica's node, generation and image port, for comparing two states."""
    replica = state.replicas.get(replica_id)
    if replica is None:
        return "", 0, 0
    return replica.node_id, replica.generation, image_port(state.spec_of(replica), replica.status)


def needs_app_networks(metadata: Metadata, spec: WorkloadSpec) -> bool:
    """Returns whether a replica that runs `spec` needs a node that knows Compose's names, networks and addresses."""
    return has_compose_network(metadata) and _has_own_network(spec)


def is_restricted(state: State, metadata: Metadata, spec: WorkloadSpec) -> bool:
    """Returns whether a policy can select a replica that runs `spec`, which then needs a node with `FEATURE`. Replicas
    without a network of their own never do: no node can restrict them."""
    if not has_policies(state) or not _has_own_network(spec):
        return False
    labels = replica_labels(metadata, spec)
    by_ordinal = frozenset(ORDINAL_LABELS if has_ordinals(spec) else ())
    return any(
        selects(policy.spec.selector, labels) or not by_ordinal.isdisjoint(_keys(policy.spec.selector))
        for policy in policies_of(state)
        if policy.metadata.namespace == metadata.namespace
    )


def selected_by(state: State, policy: NetworkPolicy) -> Iterator[tuple[Replica, str]]:
    """Yields each placed replica that a policy selects, with the reason why it is not enforced there, or ""."""
    for key in sorted(key for key in state.replicas_by_workload if key[0] == policy.metadata.namespace):
        for replica in state.replicas_of(*key):
            if replica.node_id in state.nodes and selects(policy.spec.selector, labels_of(state, replica)):
                yield replica, _why_not_enforced(state, replica)


def _why_not_enforced(state: State, replica: Replica) -> str:
    """Returns why network policies are not fully enforced for the replica, or "" if they are."""
    spec = state.spec_of(replica)
    if replica.status.runtime in relayed.RUNTIMES:
        return "it uses the network of its node, so only connections through a service are filtered"
    if spec is not None and not _has_own_network(spec):
        return "it uses the network of its node"
    feature = next(
        (reported for reported in state.nodes[replica.node_id].device.features if reported.name == FEATURE), None
    )
    if feature is None:
        return "the node's agent is too old; upgrade it"
    return "" if feature.available else f"the node cannot enforce policies: {feature.detail}"


def admits_process(state: State, replica: Replica, port: int) -> bool:
    """Returns whether a replica's policies let a client without an address of its own connect to a TCP port."""
    if not has_policies(state):
        return True
    return admits_anyone(policies_of(state), _as_selected(state, replica), port)


def admits_replica(state: State, *, client: Replica, server: Replica, port: int) -> bool:
    """Returns whether the policies of both replicas let the client connect to a TCP port."""
    return not has_policies(state) or admits(
        policies_of(state), _as_selected(state, client), _as_selected(state, server), port
    )


def _as_selected(state: State, replica: Replica) -> CatalogueReplica:
    """Returns the replica's catalog entry with all its labels and named ports, for evaluating policies."""
    ports = tuple(_named_ports(state.spec_of(replica), replica))
    return CatalogueReplica(replica.id, replica.namespace, labels=labels_of(state, replica), ports=ports)


def _has_own_network(spec: WorkloadSpec) -> bool:
    """Returns whether the workload does not use the host's network and all its containers have images."""
    on_host = spec.security_context is not None and spec.security_context.host_network
    return not on_host and all(container.image for container in spec.containers)


def _rules(policy: NetworkPolicy) -> Iterator[NetworkPolicyRule]:
    """Yields the policy's ingress and egress allow rules."""
    for rules in (policy.spec.ingress, policy.spec.egress):
        yield from rules.allow if rules is not None else ()


def _keys(selector: LabelSelector) -> tuple[str, ...]:
    """Returns the label keys that the selector uses."""
    return (*selector.match_labels, *(requirement.key for requirement in selector.match_expressions))
