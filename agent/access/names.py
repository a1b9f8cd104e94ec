"""Answers the DNS queries of devices: private hosts, and the services of their own namespaces and apps."""

from functools import partial

from cloudless.agent.access.devices import Devices
from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.service_dns import TTL_S, Referral, ServiceResolver
from cloudless.agent.core.routing.service_names import zone_of
from cloudless.agent.network.dns.resolver import Resolver


def serve(resolver: Resolver, devices: Devices) -> None:
    """Makes the node's resolver answer these devices. Idempotent. Raises as `Resolver.listen`."""
    resolver.views[devices.network] = partial(answer, devices, resolver.names)
    resolver.listen([devices.network])


def answer(
    devices: Devices, services: ServiceResolver, query: dns.Query, source: str, bytes_max: int
) -> bytes | Referral | None:
    """Answers a device's query. None means that the upstream servers are asked, because a device sends all of its
    queries into the tunnel. Pure."""
    device, labels = devices.by_address.get(source), query.labels
    if device is None:
        return dns.answer(query, code=dns.REFUSED, bytes_max=bytes_max)
    if zone := zone_of(labels):
        service, namespace = ("", "", *labels[: -len(zone)])[-2:]
        if labels != zone and not device.reaches(namespace, service):
            return dns.answer(query, code=dns.NO_SUCH_NAME, bytes_max=bytes_max)
        if query.type == dns.AAAA:  # the tunnel carries only IPv4
            return dns.answer(query, bytes_max=bytes_max)
        return services.answer(query, bytes_max=bytes_max)
    host = exact if (exact := ".".join(labels)) in devices.hosts else ".".join(("*", *labels[1:]))
    if not (namespace := devices.hosts.get(host, "")) or not (device.may_use(namespace) or host in device.hosts):
        return None
    # Other types stay empty: a public AAAA or HTTPS record would lead a browser around the tunnel.
    records = [dns.a(devices.gateway, ttl_s=TTL_S)] if query.type in (dns.A, dns.ANY) else []
    return dns.answer(query, records, bytes_max=bytes_max)
