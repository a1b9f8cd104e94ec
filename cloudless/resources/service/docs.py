"""Field docs for `cloudlessctl explain service`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from cloudless.core import service

SERVICE_DOCS: Final[Mapping[Any, Mapping[str, str]]] = {
    service.ServiceSpec: {
        "selector": "Labels of the workloads whose replicas serve; in the service's namespace.",
        "workload": "Name of the workload whose replicas serve, in place of a selector.",
        "ports": "What the service listens on; a headless one needs none.",
        "session_affinity": "ClientIP leads a client to the same replica, for as long as the same ones are ready.",
        "prefer_close": "Whether replicas on the client's node come first, then those in its zone, then in its region.",
        "node_selector": "Labels of the nodes that have the node ports; all nodes when left out.",
        "headless": "Whether the name gives the addresses of all ready replicas, in place of a virtual IP.",
        "ip_families": "Versions of IP that its names have addresses of: IPv4, IPv6 or both. IPv4 when left out.",
        "backends": "Workloads or addresses that share what comes by weight, in place of a selector or a workload.",
        "allow_from": 'Other namespaces whose replicas may connect to the ports; "*" for all. None when left out.',
    },
    service.ServiceBackend: {
        "workload": "Name of the workload whose replicas these are.",
        "selector": "Labels of the workloads whose replicas these are, in place of a name.",
        "addresses": "IPv4 addresses outside of the fabric, in place of replicas.",
        "weight": "Their share of what comes, in proportion to the others; 1 when left out, 0 for nothing.",
    },
    service.ServicePort: {
        "name": "Name of the port, for SRV records; required where there are several.",
        "port": "Port of the virtual IP.",
        "target_port": "Port of the replicas: a number, or the name of a container's port; the same when left out.",
        "protocol": "TCP or UDP; TCP when left out.",
        "node_port": "Port of the nodes' own addresses that leads here as well, for clients outside of the fabric.",
    },
}
