"""Lists the ways into the fabric that a resource opens, each with its audience."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

from cloudless.core.replacing import replace
from cloudless.core.spec import all_containers
from cloudless.exposure.audience import ACCESS_KEY, CLOSED, Audience, of_bucket, of_ingress, of_port

if TYPE_CHECKING:
    from cloudless.changes.change import Key, Resource

Find: TypeAlias = "Callable[[Key], Resource | None]"

KINDS: Final = ("Ingress", "Service", "Workload", "Bucket")
ROUTE: Final = "route"
PORT: Final = "port"
BUCKET: Final = "bucket"


class Way(NamedTuple):
    type: str
    resource: Resource
    address: str  # for people, as in "photos.example.org/api" or "port 8080"
    target: str  # what answers there: a service, with its port unless this is a route
    audience: Audience
    place: Hashable = ()  # two ways with the same place get the same clients
    host: str = ""
    path: str = ""
    port: int = 0
    strips: bool = False  # its service may get another path than the client sent

    @property
    def backend(self) -> str:
        """Returns the service, workload or bucket of `target`, as in service/web; empty if the fabric itself
        answers."""
        name = self.target.partition(":")[0].partition(" ")[0]
        return name if "/" in name else ""


def ways_of(resource: Resource | None, find: Find, configs: Callable[[], Iterable[object]] = tuple) -> Iterator[Way]:
    """Yields the routes, ports and bucket accesses that a resource opens. `find` gives the other resources that an
    audience depends on, and `configs` its namespace's proxy configs."""
    if resource is None:
        return
    match resource.kind:
        case "Ingress":
            yield from _routes(resource, find, configs)
        case "Service":
            yield from _node_ports(resource)
        case "Workload":
            yield from _host_ports(resource)
        case "Bucket":
            yield from _ways_of_bucket(resource)


def _routes(ingress: Resource, find: Find, configs: Callable[[], Iterable[Any]]) -> Iterator[Way]:
    """Yields a way in for each route of the ingress, with its audience under the proxy's settings."""
    from cloudless.resources.ingress.matching import routes_of

    served = ingress.spec
    if served.proxy is not None:
        from cloudless.exposure.proxies import effective

        served = effective(ingress.metadata, served, configs()).spec
    without_conditions = of_ingress(served)
    for route in routes_of(ingress.spec):
        audience = of_ingress(served, route.when) if route.when else without_conditions
        target = route.service and f"service/{route.service}"
        if route.bucket is not None:
            target = f"bucket/{route.bucket.name}"
            bucket = find(("Bucket", ingress.metadata.namespace, route.bucket.name))
            audience = _through_route(audience, bucket, is_site=route.bucket.mode == "site")
        address = (route.host or "any host") + ("" if route.path == "/" else route.path)
        target = target or ("the console" if ingress.spec.console else "")
        target = f"the git webhook of app/{route.path.rpartition('/')[2]}" if ingress.spec.git_webhook else target
        strips = bool(route.strip_prefix) or any(step.rewrite for step in served.middlewares)
        yield Way(ROUTE, ingress, address, target, audience, route.key, route.host, route.path, strips=strips)


def _through_route(audience: Audience, bucket: Resource | None, *, is_site: bool) -> Audience:
    """Returns the audience that reaches a bucket through a route, given the bucket's public access. Each public bucket
    behind a route for all buckets has a way of its own."""
    access = bucket.spec.public_access if bucket else ""
    if of_bucket(access) == Audience() or (is_site and access == "site"):
        return audience
    return CLOSED if is_site else replace(audience, credential=ACCESS_KEY)


def _way_of_port(resource: Resource, number: int, protocol: object, node_address: str, target: str) -> Way:
    suffix = "/udp" if str(protocol).upper().endswith("UDP") else ""
    bound = f" of {node_address}" if node_address not in ("", "0.0.0.0", "::") else ""  # noqa: S104 - only compared
    address = f"port {number}{suffix}{bound}" if number else f"a port that the fabric chooses{bound}"
    place = (number or target, suffix)
    return Way(PORT, resource, address, target + suffix, of_port(node_address), place, port=number)


def _node_ports(service: Resource) -> Iterator[Way]:
    for port in (port for port in service.spec.ports if port.is_published):
        target = f"{service}:{port.target_port or port.port}"
        yield _way_of_port(service, port.node_port, port.protocol, port.node_address, target)


def _host_ports(workload: Resource) -> Iterator[Way]:
    """Yields a way in for each host port of a workload, or a single one if it uses the host's network."""
    if (context := workload.spec.security_context) is not None and context.host_network:
        yield Way(PORT, workload, "each port that it listens on", str(workload), Audience(), str(workload))
        return
    for port in (port for container in all_containers(workload.spec) for port in container.ports if port.host_port):
        yield _way_of_port(workload, port.host_port, port.protocol, "", f"{workload}:{port.container_port}")


def _ways_of_bucket(bucket: Resource) -> Iterator[Way]:
    """Yields the way to all objects of the bucket, and one by policy if its public access allows it."""
    access = bucket.spec.public_access
    yield Way(BUCKET, bucket, "every object", str(bucket), of_bucket("" if access == "policy" else access), str(bucket))
    if access in ("policy", "read"):
        address = "what its policy or ACLs allow"
        yield Way(BUCKET, bucket, address, f"{bucket} by policy", of_bucket(access), (str(bucket), address))
