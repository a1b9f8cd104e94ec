"""Decides which ports of a service reach replicas that use their node's network.

Processes and images under proot have no address in the fabric. Their endpoints are relayed: each connection is a tunnel
through a coordinator, to a TCP port on the loopback interface of the replica's node.
"""

from __future__ import annotations

from typing import Final

from cloudless.core.containers.sources import Source, sources_for
from cloudless.core.service import ServicePort, ServiceSpec
from cloudless.core.spec import Protocol, WorkloadSpec, running_containers

RUNTIMES: Final = ("process", "proot")


def port_obstacle(port: ServicePort, spec: WorkloadSpec, *, any_port: bool) -> str:
    """Returns why a relayed replica cannot serve this port; empty if it can. `any_port`: it has a loopback address of
    its own. Otherwise an undeclared port may belong to the node's owner."""
    if port.protocol not in (None, Protocol.TCP):
        return f"port {port.port} is not TCP, which alone reaches a process or an image under proot; use a container"
    target = port.target_port or str(port.port)
    declared = (
        listed
        for container in running_containers(spec)
        for listed in container.ports
        if listed.protocol in (None, Protocol.TCP)
    )
    if any_port or any(target in (listed.name, str(listed.container_port)) for listed in declared):
        return ""
    return f"it does not declare the target port {target}; add that to its container's ports"


def obstacle(service: ServiceSpec, spec: WorkloadSpec, runtime: str = "", *, any_port: bool = False) -> str:
    """Returns why a replica cannot be an endpoint of the service, or of one of its ports; empty if no reason is known.
    `runtime`: the replica's; empty if it is not placed yet."""
    sources = sources_for(spec)
    if runtime == "wasm" or sources == (Source.MODULE,):
        return "a module has no network; use an image or a process"
    # Compose gives every container a service with all ports, whether or not anything uses it.
    if spec.security_context is not None and spec.security_context.host_network and not service.all_ports:
        return "a container with hostNetwork has no address of its own; remove hostNetwork, or use its node's address"
    if runtime not in RUNTIMES and (runtime or Source.IMAGE in sources):
        return ""
    if service.headless:
        return "a process or an image under proot has no address for a headless service; remove headless"
    if not service.ports:
        return "only a service's listed ports reach a process or an image under proot; list them"
    return next(filter(None, (port_obstacle(port, spec, any_port=any_port) for port in service.ports)), "")
