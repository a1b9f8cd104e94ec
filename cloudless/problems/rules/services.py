"""Finds problems of services: node ports that are not open, and workloads or target ports that do not exist."""

from collections.abc import Iterator

from cloudless.core.containers.image_port import IMAGE_PORT
from cloudless.core.nodes.node_ports import NODE_PORTS_LABEL
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.service.publication import REMEDY, closed_ports


def problems(facts: Facts) -> Iterator[Problem]:
    yield from _closed_node_ports(facts)
    yield from _missing_workloads(facts)
    yield from _missing_target_ports(facts)
    yield from _unreachable_workloads(facts)


def _unreachable_workloads(facts: Facts) -> Iterator[Problem]:
    """Yields NoEndpoint for each service's first obstacle, as an error if it has no endpoints."""
    for service in facts.services:
        for obstacle in service.obstacles[:1]:
            cause, _, step = obstacle.partition("; ")
            severity, metadata = Severity.WARNING if service.endpoints else Severity.ERROR, service.metadata
            yield Problem(
                severity, "service", metadata.name, "NoEndpoint", f"it cannot reach {cause}", step, metadata.namespace
            )


def _missing_workloads(facts: Facts) -> Iterator[Problem]:
    """Yields a warning for each service or autoscaler whose workload does not exist."""
    if facts.workloads is None:
        return
    known = {(record.metadata.namespace, record.metadata.name) for record in facts.workloads}
    for kind, items in (("service", facts.services), ("autoscaler", facts.autoscalers)):
        for item in items:
            namespace, workload = item.metadata.namespace, item.spec.workload
            if workload and (namespace, workload) not in known:
                cause, step = f"its workload {workload} does not exist", f"correct its workload, or delete the {kind}"
                yield Problem(Severity.WARNING, kind, item.metadata.name, "WorkloadMissing", cause, step, namespace)


def _missing_target_ports(facts: Facts) -> Iterator[Problem]:
    """Yields an error for each service with a target port that none of its endpoints has."""
    for service in facts.services:
        # One tuple for each port of the service, with that port's number at each endpoint.
        targets = zip(*(endpoint.ports for endpoint in service.endpoints), strict=False)
        missing = [
            port.target_port for port, numbers in zip(service.spec.ports, targets, strict=False) if not any(numbers)
        ]
        if missing and not service.obstacles:
            namespace, name = service.metadata.namespace, service.metadata.name
            cause = f"none of its replicas has a port named {missing[0]}"
            step = "set targetPort to a number, or to the name of a container's port with the same protocol"
            if missing[0] == IMAGE_PORT:
                if all(endpoint.not_ready for endpoint in service.endpoints):
                    continue  # the image may not be there yet
                cause = "its replicas report no TCP port that their image exposes"
                step = "name the port: with expose in a Compose file, otherwise as targetPort"
            yield Problem(Severity.ERROR, "service", name, "TargetPortMissing", cause, step, namespace)


def _closed_node_ports(facts: Facts) -> Iterator[Problem]:
    """Yields one problem for each service with closed node ports, since a range may have hundreds of them."""
    for service in facts.services:
        if not (closed := list(closed_ports(service))):
            continue
        namespace, name = service.metadata.namespace, service.metadata.name
        port, node, why = closed[0]
        cause = f"port {port} is not open{node and f' on node {node}'}: {why}"
        if len(closed) > 1:
            cause += f"; `cloudlessctl describe service {name} -n {namespace}` lists {len(closed) - 1} more"
        if node:
            yield Problem(Severity.ERROR, "service", name, "NodePortClosed", cause, REMEDY, namespace)
        else:
            step = (
                "correct nodeSelector or nodeAddress, or add a node that runs containers and lacks the label "
                f"{NODE_PORTS_LABEL}=false"
            )
            yield Problem(Severity.WARNING, "service", name, "NoNodeForPort", cause, step, namespace)
