"""Finds the problems of the services behind ingresses, from the state and from probes."""

from collections.abc import Container, Iterator, Sequence

from cloudless.changes.backends import domain_remedy
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.network.core.endpoints import Selection, endpoints_of, obstacles_of
from cloudless.coordinator.network.core.policies import admits_process
from cloudless.coordinator.network.core.served import effective_of, is_ingress_node
from cloudless.coordinator.network.core.taken_down import app_that_is_down
from cloudless.coordinator.network.ingress.failures import Verdicts
from cloudless.coordinator.network.ingress.state import NODES, IngressNode
from cloudless.coordinator.network.ingress.wanted import is_present
from cloudless.coordinator.workloads.core.waking import phase_of
from cloudless.core.model import Node
from cloudless.core.replacing import replace
from cloudless.core.service import Service, ServiceEndpoint
from cloudless.core.sleep import SleepPhase
from cloudless.exposure.closed import NOT_ENABLED
from cloudless.resources.app.model import App
from cloudless.resources.app.taken_down import APP_DOWN
from cloudless.resources.ingress.backend_checks import backend_id, endpoint_id
from cloudless.resources.ingress.matching import Route, port_index, routes_of
from cloudless.resources.ingress.model import Ingress, IngressNodeReport, IngressProblem


class Backends:
    """Finds the problems of ingress backends in one state."""

    def __init__(self, state: State) -> None:
        self.state = state
        self._selection = Selection(state)
        self._endpoints: dict[Key, tuple[ServiceEndpoint, ...]] = {}
        nodes = (state.nodes.get(node_id) for _, node_id in sorted(state.table(IngressNode)))
        self._reports = {
            node.id: report
            for node in nodes
            if node and is_ingress_node(node) and (report := report_of_node(state, node)) and not report.reason
        }
        self._verdicts = Verdicts({node: report.backends for node, report in self._reports.items() if report.backends})

    def problems(self, ingress: Ingress, services: Container[str] | None = None) -> Iterator[IngressProblem]:
        """Yields the problems of an ingress's backends. `services` limits them to the routes to these services."""
        namespace, name = ingress.metadata.namespace, ingress.metadata.name
        routes = {
            (route.service, route.port, route.protocol): route for route in routes_of(ingress.spec) if route.service
        }
        for route in (candidate for candidate in routes.values() if services is None or candidate.service in services):
            if (problem := self._backend_problem(namespace, route)) is not None:
                is_missing = problem.reason == "ServiceMissing"
                if down := app_that_is_down(self.state, ingress.metadata, route.service):
                    problem = _taken_down(*down)
                elif is_missing or problem.reason == "PortMissing":
                    remedy = domain_remedy(ingress.metadata, has_port=is_missing)
                    problem = replace(problem, remedy=remedy or problem.remedy)
                yield problem
                continue
            key = backend_id(
                namespace=namespace, ingress=name, service=route.service, port=route.port, protocol=route.protocol
            )
            yield from self._verdicts.problems(key, route, self._ports(key, namespace, route))

    def outage(self, ingress: Ingress, services: Container[str] | None) -> str:
        """Returns why a route does not reach its service, or "" if all do or no node serves them. `services` is as for
        `problems`."""
        if not self._reports:
            return ""
        if (closed := effective_of(self.state, ingress).closed) is not None:
            is_meant = services is None or any(rule.service in services for rule in ingress.spec.rules)
            return closed.message if is_meant and closed.reason != NOT_ENABLED else ""
        if found := next((problem for problem in self.problems(ingress, services) if not problem.warning), None):
            return found.message
        for route in routes_of(ingress.spec) if all(report.rejected for report in self._reports.values()) else ():
            key = f"{ingress.metadata.namespace}/{ingress.metadata.name}/{route.number}"
            reasons = [report.rejected.get(key, "") for report in self._reports.values()]
            if all(reasons) and (services is None or route.service in services):
                return f"{route.host}{route.path}: {reasons[0]}"
        return ""

    def _ports(self, backend: str, namespace: str, route: Route) -> dict[str, int]:
        """Returns the target port of each of the route's endpoints, by endpoint id."""
        service = self.state.table(Service)[namespace, route.service]
        at = port_index(service.ports, route.port) or 0
        endpoints = (endpoint for endpoint in self._endpoints[namespace, route.service] if endpoint.ports[at])
        return {endpoint_id(backend, service.ports[at], endpoint): endpoint.ports[at] for endpoint in endpoints}

    def _backend_problem(self, namespace: str, route: Route) -> IngressProblem | None:
        """Returns the problem that the state alone shows for a route's service, or None."""
        name, key = route.service, (namespace, route.service)
        describe = f"cloudlessctl describe service {name} -n {namespace}"
        service = self.state.table(Service).get(key)
        if service is None:
            remedy = f"create it, or correct the name; `cloudlessctl get services -n {namespace}` lists them"
            return IngressProblem("ServiceMissing", f"service {name} does not exist", remedy)
        if service.spec.external_name:
            message = f"service {name} is only a DNS alias"
            return IngressProblem("ServiceExternal", message, "give the service a backend with addresses")
        index = port_index(service.ports, route.port)
        if index is None:
            what = f"has no TCP port {route.port}" if route.port else "does not have exactly one TCP port"
            listed = ", ".join(f"{port.port} {port.name}".strip() for port in service.ports[:16])
            remedy = f"name one of its ports in the rule: {listed}" if listed else "add a port to the service"
            return IngressProblem("PortMissing", f"service {name} {what}", remedy)
        if key not in self._endpoints:
            self._endpoints[key] = endpoints_of(self.state, service, self._selection)
        if not any(endpoint.ports[index] for endpoint in self._endpoints[key]):
            workloads = [
                self.state.workloads.get(workload_key) for workload_key in self._selection.workloads_of(service)
            ]
            if workloads and all(
                workload and (workload.stopped_by or phase_of(workload) is SleepPhase.WAKING) for workload in workloads
            ):
                return None
            if why := next(obstacles_of(self.state, service, self._selection), ""):
                cause, _, remedy = why.partition("; ")
                return IngressProblem("NoEndpoint", f"service {name} cannot reach {cause}", remedy)
            what = "has no ready replica" + (" with that port" if self._endpoints[key] else "")
            return IngressProblem("NoReadyReplica", f"service {name} {what}", describe)
        serving = [endpoint for endpoint in self._endpoints[key] if endpoint.ports[index]]
        if not any(self._may_enter(endpoint, endpoint.ports[index]) for endpoint in serving):
            message = f"a network policy closes the port of service {name} to the proxy"
            return IngressProblem("RouteRejected", message, "allow the port with a rule that has no peers")
        return None

    def _may_enter(self, endpoint: ServiceEndpoint, port: int) -> bool:
        """Returns whether network policies let the proxy reach a relayed endpoint. Endpoints with an address always
        pass, because the nodes report on those."""
        return not endpoint.relayed or admits_process(self.state, self.state.replicas[endpoint.replica_id], port)


def _taken_down(app: App, service: str) -> IngressProblem:
    """Returns the warning that a route's service was taken down with its app."""
    remedy = f"deploy app {app.metadata.name} again"
    if app.current.source_type == "compose":
        remedy += "; `cloudlessctl compose up -d SERVICE` also starts a service of a profile"
    message = f"service {service} was taken down, so its route gets no answer"
    return IngressProblem(APP_DOWN, message, remedy, warning=True)


def report_of_node(state: State, node: Node) -> IngressNodeReport | None:
    """Returns the report of a connected node, unless it is from an earlier node of that name."""
    record = state.table(IngressNode).get(("", node.id))
    return record.report if record and is_present(node) and record.enrolled_at_ms == node.enrolled_at_ms else None


def namespaces_affected(before: State, after: State, changes: Sequence[Change]) -> set[str]:
    """Returns the namespaces in which an `outage` may differ, apart from changes of workloads."""
    if not (before.table(Ingress) or after.table(Ingress)):
        return set()
    namespaces = {
        change.namespace for change in changes if change.kind in ("ingress", "service", "networkpolicy", "proxyconfig")
    }
    for node_id in (change.key for change in changes if change.kind == NODES.kind):
        namespaces.update(name.partition("/")[0] for name, _ in _faults(before, node_id) ^ _faults(after, node_id))
    return namespaces


def _faults(state: State, node_id: str) -> set[tuple[str, object]]:
    """Returns the rejected routes and the failing backends that a node has reported."""
    if (record := state.table(IngressNode).get(("", node_id))) is None:
        return set()
    failures = record.report.backends.failures if record.report.backends else ()
    return {*record.report.rejected.items(), *((failure.backend, failure) for failure in failures)}
