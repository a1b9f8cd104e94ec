"""Holds the field docs for `cloudlessctl explain service`."""

from __future__ import annotations

from typing import Final

from cloudless.core import service
from cloudless.core.fields import Declarations, Declared

SERVICE_DOCS: Final[Declarations] = {
    service.ServiceSpec: {
        "selector": "Labels of the replicas in the service's namespace that receive its traffic.",
        "workload": "Name of the workload whose replicas receive the traffic, instead of a selector.",
        "ports": "Ports of the service; optional with allPorts, headless or externalName.",
        "session_affinity": (
            "ClientIP routes a client to the same replica while the set of ready replicas is unchanged."
        ),
        "prefer_close": "Whether to prefer replicas on the client's node, then in its zone, then in its region.",
        "node_selector": Declared(
            "Labels of the nodes that open the node ports; all nodes when left out.",
            if_empty="all nodes open the node ports",
        ),
        "headless": "Whether the name resolves to the addresses of all ready replicas instead of a virtual IP.",
        "ip_families": Declared(
            "IP families of the service's DNS records: IPv4, IPv6 or both. IPv4 when left out.",
            if_empty="the family is IPv4",
        ),
        "backends": "Workloads or addresses that share the traffic by weight, instead of a selector or a workload.",
        "allow_from": 'Other namespaces whose replicas may connect to the ports; "*" for all. None when left out.',
        "aliases": "Further DNS names of the service in its namespace; they may contain _ and dots.",
        "all_ports": "Whether the virtual IP also forwards every unlisted port to the same port of a replica.",
        "publish_not_ready": (
            "Whether running replicas receive traffic and DNS records before they are ready. A virtual IP uses them "
            "only while none is ready."
        ),
        "external_name": "A DNS name that the service's name is an alias (CNAME) of, instead of backends.",
        "in_app": "Names and networks of a service of a Compose app. `compose up` writes it; no effect outside an app.",
    },
    service.ServiceInApp: {
        "aliases": "DNS names of the service that only the replicas of its app resolve.",
        "reserved": "Names that the app's replicas never resolve to a service outside the app.",
        "networks": "Networks that the service is on. Replicas of other apps reach it only over one of them.",
    },
    service.AppNetwork: {
        "name": "Name of the network in the namespace, such as shop_default.",
        "aliases": "DNS names of the service for the other apps on the network.",
        "namespaces": 'Other namespaces whose apps may join the network if they list this one; "*" for all.',
        "external": "Whether another project defines the network.",
        "named": "Whether the app gives the network a name of its own, for other projects to use.",
    },
    service.ServiceBackend: {
        "workload": "Name of the backend's workload.",
        "selector": "Labels of the backend's replicas, instead of a workload.",
        "addresses": "IPv4 addresses outside the fabric, instead of replicas.",
        "weight": "Relative share of the traffic; 1 when left out. A backend of weight 0 gets none and may be empty.",
    },
    service.ServicePort: {
        "name": "Name of the port, for SRV records; required when there are several.",
        "port": "Port of the virtual IP.",
        "target_port": (
            "Port of the replicas: a number, the name of a container's port, or image-port for the one that the image "
            "exposes; equal to port when left out."
        ),
        "protocol": "TCP or UDP; TCP when left out.",
        "node_port": (
            "Port on the nodes' own addresses that also forwards to this port, for clients outside the fabric."
        ),
        "auto_node_port": (
            "Whether to allocate a free node port, which the service then keeps. A nodePort is used if it is free."
        ),
        "node_address": Declared(
            "The only address of the nodes on which the node port is open, such as 127.0.0.1; all when left out.",
            if_empty="the port is open on all addresses",
        ),
        "node_only": "Whether only the node port forwards to targetPort, and the virtual IP does not.",
    },
}
