"""Problems of services: node ports that are not open."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.service.publication import REMEDY, closed_ports


def problems(facts: Facts) -> Iterator[Problem]:
    """One for each service, since a range may have hundreds of ports."""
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
            step = "correct nodeSelector or nodeAddress, or add a node that runs containers"
            yield Problem(Severity.WARNING, "service", name, "NoNodeForPort", cause, step, namespace)
