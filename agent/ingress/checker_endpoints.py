"""Finds the servers of the checkers of forward authentication. Pure."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace

from cloudless.agent.core.routing.locality import Distance
from cloudless.agent.ingress.auth.checks import NAME_A_SERVICE, Checker
from cloudless.agent.ingress.endpoints import Endpoints, of_port
from cloudless.agent.ingress.routes import Route
from cloudless.core.service import EVERYBODY, CatalogueService, ServiceEndpoint


def checker_endpoints(
    checkers: Iterable[Checker],
    services: Mapping[tuple[str, str], CatalogueService],
    distance: Distance,
    obstacle: Callable[[ServiceEndpoint, int], str],
    public: Mapping[str, Sequence[str]],
) -> dict[str, Endpoints]:
    """Returns each checker's endpoints, by backend. `public` has the permitted addresses of outside names."""

    def only_replicas(endpoint: ServiceEndpoint, port: int) -> str:
        return obstacle(endpoint, port) if endpoint.replica_id else "it must be a replica, not an external address"

    found = {}
    for checker in checkers:
        if checker.service:
            service = _service_of(checker, services)
            servers = Endpoints() if service is None else of_port(service, checker.port, distance, only_replicas)
            lacks = "does not exist" if service is None else "has no ready replica, or lacks the port"
            if service is None and checker.guest:  # a guest does not learn which of the two
                lacks += f", or does not list {checker.guest} in allowFrom"
            cause = servers.problem or f"service {checker.namespace}/{checker.service} {lacks}"
        else:
            servers = Endpoints({f"{address}:{checker.port}": 1 for address in public.get(checker.server_name, ())})
            cause = f"{checker.server_name} has no public IPv4 address outside this node's networks; {NAME_A_SERVICE}"
        problem = "" if servers.weights else f"every request gets 503, because its checker is unavailable: {cause}"
        found[checker.backend] = replace(servers, sticky=False, wakes=False, problem=problem)
    return found


def _service_of(checker: Checker, services: Mapping[tuple[str, str], CatalogueService]) -> CatalogueService | None:
    """Finds a checker's service by name, or else by an alias that only one service has, such as a container's name.
    Returns None if it is missing or does not allow the guest."""
    service = services.get((checker.namespace, checker.service))
    if service is None:
        near = (other for other in services.values() if other.namespace == checker.namespace)
        if len(aliased := [other for other in near if checker.service in other.aliases]) != 1:
            return None
        service = aliased[0]
    return service if not checker.guest or {checker.guest, EVERYBODY} & {*service.allow_from} else None


def obstacles_of(routes: Iterable[Route], endpoints: Mapping[str, Endpoints]) -> dict[str, str]:
    """Returns why a route cannot use its checker or its replicas, by route id."""
    found = {}
    for route in routes:
        keys = (route.id, route.check.checker.backend) if route.check and route.check.checker else (route.id,)
        for key in keys:
            if key in endpoints and endpoints[key].problem:
                found[route.id] = endpoints[key].problem
    return found
