"""Computes service endpoints: the ready replicas that a service selects.

The result depends only on the state. Workloads are looked up by one of the selector's labels, so that a thousand
services and a thousand workloads do not take a million comparisons.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State, Touched, WorkloadKey, touched_since
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.core.topology import value_of
from cloudless.coordinator.network.core.address_owners import has_address
from cloudless.coordinator.workloads.core.waking import sleep_of_service
from cloudless.core import unsandboxed
from cloudless.core.containers import loopback, relayed
from cloudless.core.containers.image_port import IMAGE_PORT, image_port
from cloudless.core.model import NodeState, Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.nodes.node_ports import opens_node_ports
from cloudless.core.ordinals import ORDINAL_LABELS, has_ordinals, ordinal_labels, replica_name
from cloudless.core.replacing import replace
from cloudless.core.service import (
    UNREADY_PHASES,
    CatalogueService,
    Service,
    ServiceBackend,
    ServiceEndpoint,
    ServicePort,
    is_reachable,
)
from cloudless.core.spec import Protocol, WorkloadSpec, running_containers
from cloudless.core.syntax.label_matching import replica_labels
from cloudless.core.syntax.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.core.translated.compose_names import dns_label
from cloudless.resources.service.networks import app_of

type _Labels = frozenset[tuple[str, str]]
_ANY_ORDINAL: Final = (ORDINAL_LABELS[0], "*")  # in the index, stands for the labels that differ by replica


class Selection:
    """Finds the workloads that services select, in the state it last followed. The index is built on first use and then
    updated incrementally."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._labels: dict[WorkloadKey, _Labels] = {}
        self._by_label: dict[tuple[str, str, str], set[WorkloadKey]] = {}
        self._followed: Touched | None = None

    def follow(self, state: State) -> None:
        self._state = state

    def workloads_of(self, service: Service) -> tuple[WorkloadKey, ...]:
        """Returns the keys of the workloads whose replicas the service may select."""
        namespace = service.metadata.namespace
        return tuple({key: None for part in service.spec.parts for key in self._workloads_of(namespace, part)})

    def _workloads_of(self, namespace: str, backend: ServiceBackend) -> tuple[WorkloadKey, ...]:
        """Returns the keys of the existing workloads that the backend names or selects by labels."""
        if backend.workload:
            key = (namespace, backend.workload)
            return (key,) if key in self._state.workloads else ()
        if not backend.selector:
            return ()
        self._catch_up()
        wanted = _required_labels(backend.selector)
        found = self._by_label.get((namespace, *min(wanted)), ())
        return tuple(sorted(key for key in found if wanted <= self._labels[key]))

    def _catch_up(self) -> None:
        """Updates the label index for the workloads that have changed, or rebuilds it."""
        newest = self._state.touched_workloads
        if newest is self._followed and newest is not None:
            return
        changed = touched_since(newest, self._followed)
        if changed is None:
            self._labels, self._by_label = {}, {}
            changed = list(self._state.workloads)
        for key in set(changed):
            for pair in self._labels.pop(key, ()):
                self._by_label[key[0], *pair].discard(key)
            record = self._state.workloads.get(key)
            if record is not None:
                self._labels[key] = _possible_labels(record)
                for pair in self._labels[key]:
                    self._by_label.setdefault((key[0], *pair), set()).add(key)
        self._followed = newest


def _possible_labels(record: WorkloadRecord) -> _Labels:
    """Returns every label that a replica of one of the workload's generations can have."""
    specs = (record.spec, *(revision.spec for revision in record.history))
    found = {pair for spec in specs for pair in replica_labels(record.metadata, spec).items()}
    found.update([_ANY_ORDINAL for label, _ in found if label in ORDINAL_LABELS])
    return frozenset(found | {_ANY_ORDINAL} if any(map(has_ordinals, specs)) else found)


def _required_labels(selector: Mapping[str, str]) -> _Labels:
    """Returns the labels that a workload's `_possible_labels` must include for the selector to match a replica."""
    return frozenset(_ANY_ORDINAL if pair[0] in ORDINAL_LABELS else pair for pair in selector.items())


def labels_of(state: State, replica: Replica) -> Mapping[str, str]:
    """Returns the labels by which services and policies select a replica: those of the generation that it runs."""
    record = state.workloads.get((replica.namespace, replica.workload))
    if record is None:
        return {}
    labels = replica_labels(record.metadata, state.spec_of(replica) or record.spec)
    return labels if replica.ordinal is None else {**labels, **ordinal_labels(replica)}


def selects(selector: Mapping[str, str], labels: Mapping[str, str]) -> bool:
    """Returns whether the labels contain all of the selector's pairs, which is true for an empty one."""
    return all(labels.get(label) == value for label, value in selector.items())


def endpoints_of(state: State, service: Service, selection: Selection | None = None) -> tuple[ServiceEndpoint, ...]:
    """Returns the replicas that get new connections, by id, and the addresses that the service names.

    A node that is unreachable from the coordinators may still be reachable from its peers, so its replicas are used if
    there are no others. A replica without an address of its own (`has_address`) is relayed if it can be.
    """
    near: list[ServiceEndpoint] = []
    far: list[ServiceEndpoint] = []
    for key in (selection or Selection(state)).workloads_of(service):
        for replica in state.replicas_of(*key):
            node = state.nodes.get(replica.node_id)
            if node is None or not _serves(replica, service.spec.publish_not_ready):
                continue
            backend = _backend_of(state, service, replica)
            if backend is None:
                continue
            spec = state.spec_of(replica)
            ports = tuple(_target(port, spec, replica) for port in service.spec.ports)
            if is_relayed := not has_address(node, replica):
                ports = _relayed_ports(service, replica, spec, ports)
                if not any(ports):
                    continue
            endpoint = ServiceEndpoint(
                replica_id=replica.id,
                node_id=node.id,
                zone=node.zone,
                address="" if is_relayed else replica.status.address,
                ports=ports,
                backend=backend,
                hostname=_hostname(service, replica, spec),
                not_ready=replica.status.phase is not ReplicaPhase.READY,
                relayed=is_relayed,
            )
            (near if node.state is NodeState.READY else far).append(endpoint)
    outside = (
        ServiceEndpoint(address=address, ports=tuple(_target(port, None) for port in service.spec.ports), backend=at)
        for at, backend in enumerate(service.spec.parts)
        for address in backend.addresses
    )
    return (*outside, *sorted(near or far, key=lambda endpoint: endpoint.replica_id))


def _relayed_ports(
    service: Service, replica: Replica, spec: WorkloadSpec | None, targets: tuple[int, ...]
) -> tuple[int, ...]:
    """Returns the target ports of a relayed replica, with 0 for each that cannot be relayed; empty if the replica
    cannot."""
    if spec is None or replica.status.runtime not in relayed.RUNTIMES or service.spec.headless:
        return ()
    obstacles = (relayed.port_obstacle(port, spec, any_port=has_loopback(replica)) for port in service.spec.ports)
    return tuple(0 if why else target for why, target in zip(obstacles, targets, strict=True))


def has_loopback(replica: Replica) -> bool:
    """Returns whether the replica's listeners are on a loopback address of its own."""
    return replica.status.runtime == unsandboxed.RUNTIME and replica.status.address.startswith(loopback.NETWORK)


def obstacles_of(state: State, service: Service, selection: Selection) -> Iterator[str]:
    """Yields the cause and remedy for each selected workload that the service cannot reach, wholly or at a port."""
    for key in selection.workloads_of(service):
        spec = state.workloads[key].spec
        placed = {
            (replica.status.runtime, has_loopback(replica))
            for replica in state.replicas_of(*key)
            if replica.status.address
        }
        kinds = sorted(placed) or [("", False)]
        found = (relayed.obstacle(service.spec, spec, runtime, any_port=own) for runtime, own in kinds)
        if why := next(filter(None, found), ""):
            yield f"workload {key[1]}: {why}"


def _serves(replica: Replica, not_ready: bool) -> bool:
    """Returns whether a replica may get traffic: it is not stopping, and is ready unless `not_ready` allows less."""
    phase = replica.status.phase
    return (phase is ReplicaPhase.READY or (not_ready and phase in UNREADY_PHASES)) and not replica.stopping


def _backend_of(state: State, service: Service, replica: Replica) -> int | None:
    """Returns the index of the first backend that selects the replica, or None."""
    for at, backend in enumerate(service.spec.parts):
        if backend.workload == replica.workload:
            return at
        if backend.selector and selects(backend.selector, labels_of(state, replica)):
            return at
    return None


def _hostname(service: Service, replica: Replica, spec: WorkloadSpec | None) -> str:
    """Returns the replica's DNS host name in the service, or an empty string if it has none."""
    if spec is not None and spec.hostname and spec.subdomain == service.metadata.name:
        return spec.hostname.lower()
    return "" if replica.ordinal is None else replica_name(replica)


def _target(port: ServicePort, spec: WorkloadSpec | None, replica: Replica | None = None) -> int:
    """Returns the target port on a replica, or 0 if its generation has no port of that name."""
    text = port.target_port
    if text.isascii() and text.isdigit():
        return int(text)
    for container in running_containers(spec) if spec is not None else ():
        for candidate in container.ports:
            same = (candidate.protocol or Protocol.TCP) is (port.protocol or Protocol.TCP)
            if candidate.name == text and same:
                return candidate.container_port
    return image_port(spec, replica.status) if replica is not None and text == IMAGE_PORT else 0


def entrances_of(state: State, service: Service) -> tuple[str, ...] | None:
    """Returns the nodes that open the service's node ports, or None if every node does."""
    wanted = service.spec.node_selector.items()
    if not wanted and not _has_node_ports(service):
        return None
    willing = [node for node in state.nodes.values() if opens_node_ports(node.labels)]
    if not wanted and len(willing) == len(state.nodes):
        return None
    return tuple(sorted(node.id for node in willing if all(value_of(node, key) == value for key, value in wanted)))


def _has_node_ports(service: Service) -> bool:
    return any(port.node_port for port in service.ports)


def entry_of(state: State, service: Service, selection: Selection | None = None) -> CatalogueService:
    """Returns the service's catalog entry, as sent to nodes."""
    ports, entrances = service.ports, entrances_of(state, service)
    if entrances == ():
        ports = tuple(replace(port, node_port=0) for port in ports)
    bound = tuple(port.node_port if port.node_address else 0 for port in ports)
    project = service.metadata.labels.get(COMPOSE_PROJECT, "")
    selection = selection or Selection(state)
    return CatalogueService(
        namespace=service.metadata.namespace,
        name=service.metadata.name,
        virtual_ip=service.virtual_ip,
        ports=tuple(replace(port, node_port=0) if port.node_address else port for port in ports),
        session_affinity=service.spec.session_affinity,
        endpoints=endpoints_of(state, service, selection),
        allow_from=service.spec.allow_from,
        prefer_close=service.spec.prefer_close,
        ip_families=service.spec.ip_families,
        entrances=entrances or (),
        weights=tuple(backend.weight or 0 for backend in service.spec.backends),
        aliases=tuple(dict.fromkeys(alias.lower() for alias in service.spec.aliases)),
        all_ports=service.spec.all_ports,
        publish_not_ready=service.spec.publish_not_ready,
        external_name=service.spec.external_name.lower().removesuffix("."),
        bound_node_ports=bound if any(bound) else (),
        app=app_of(service.metadata),
        compose_project=project and dns_label(project),
        compose_service=service.metadata.labels.get(COMPOSE_SERVICE, ""),
        in_app=service.spec.in_app,
        sleep=sleep_of_service(state, selection.workloads_of(service)),
    )


def services_touched(before: State, after: State, changes: Iterable[Change]) -> frozenset[Key]:
    """Returns the services whose entries may differ between two states, including deleted ones."""
    if not before.table(Service) and not after.table(Service):
        return frozenset()
    touched: set[Key] = set()
    workloads: set[WorkloadKey] = set()
    for change in changes:
        if change.kind == "service":
            touched.add((change.namespace, change.key))
        elif change.kind == "workload":
            workloads.add((change.namespace, change.key))
        elif change.kind == "replica" and _endpoint_fields(before, change.key) != _endpoint_fields(after, change.key):
            workloads.add((change.namespace, change.workload))
        elif change.kind == "node" and _reachability(before, change.key) != _reachability(after, change.key):
            for state in (before, after):
                ids = state.replicas_by_node.get(change.key, ())
                workloads.update((state.replicas[i].namespace, state.replicas[i].workload) for i in ids)
        if change.kind == "node" and _selector_fields(before, change.key) != _selector_fields(after, change.key):
            touched.update(key for key, service in after.table(Service).items() if service.spec.node_selector)
        if change.kind == "node" and _opens_ports(before, change.key) != _opens_ports(after, change.key):
            touched.update(key for key, service in after.table(Service).items() if _has_node_ports(service))
    if workloads and after.table(Service):
        touched.update(_selecting(before, after, workloads))
    return frozenset(touched)


def _endpoint_fields(state: State, replica_id: str) -> tuple[object, ...] | None:
    """Returns the replica's fields that affect endpoints, or None if it cannot be an endpoint."""
    replica = state.replicas.get(replica_id)
    if replica is None or not _serves(replica, not_ready=True):
        return None
    if not is_reachable(replica.status.address) and replica.status.runtime not in relayed.RUNTIMES:
        return None
    status, exposed = (
        replica.status,
        [container.image_port for container in replica.status.containers if container.image_port],
    )
    return replica.node_id, status.address, replica.generation, status.phase is ReplicaPhase.READY, exposed


def _reachability(state: State, node_id: str) -> tuple[object, ...] | None:
    """Returns the node's fields that affect endpoints: its state, zone and subnets."""
    node = state.nodes.get(node_id)
    return None if node is None else (node.state, node.zone, node.network.subnets if node.network else ())


def _opens_ports(state: State, node_id: str) -> bool | None:
    """Returns whether the node's labels let it open node ports, or None if the node is unknown."""
    node = state.nodes.get(node_id)
    return None if node is None else opens_node_ports(node.labels)


def _selector_fields(state: State, node_id: str) -> tuple[object, ...] | None:
    """Returns the node's fields that selectors match."""
    node = state.nodes.get(node_id)
    return None if node is None else (node.labels, node.region, node.zone, node.device)


def _selecting(before: State, after: State, workloads: set[WorkloadKey]) -> Iterable[Key]:
    """Yields the services that select one of these workloads by its name, or by its old or new labels."""
    labels: dict[str, list[_Labels]] = {}
    for key in workloads:
        records = [record for state in (before, after) if (record := state.workloads.get(key)) is not None]
        labels.setdefault(key[0], []).extend(map(_possible_labels, records))
    for service_key, service in after.table(Service).items():
        found = labels.get(service_key[0])
        if found is None:
            continue
        for backend in service.spec.parts:
            named = (service_key[0], backend.workload) in workloads
            if named or (backend.selector and any(map(_required_labels(backend.selector).issubset, found))):
                yield service_key
                break
