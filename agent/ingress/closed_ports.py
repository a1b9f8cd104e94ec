"""Finds the ports of an ingress node that clients cannot use: another program has them, or a firewall blocks them."""

import errno
import os
import socket
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address

import structlog

from cloudless.agent.device.network import routes
from cloudless.agent.device.system import System
from cloudless.agent.ingress.listeners import Listener
from cloudless.agent.network.addresses import access_link, mesh_link
from cloudless.agent.network.firewall import diagnosis, rulesets
from cloudless.agent.network.firewall.rule_evaluation import Ruleset
from cloudless.agent.network.kernel.netlink import Netlink
from cloudless.config.agent import IngressConfig
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.closed_ports import BLOCKED, TAKEN, IngressClosedPort

log = structlog.get_logger(__name__)


def taken(scheme: str, listener: Listener) -> IngressClosedPort | None:
    """Returns the closed port if some program listens there, which may be the proxy itself, and None otherwise."""
    for host in listener.hosts:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                if ":" in host:
                    probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                probe.bind((host, listener.port))
            except OSError as error:
                if error.errno == errno.EADDRINUSE:
                    setting = "ingress.listen" if scheme == "http" else "ingress.https_listen"
                    remedy = f"stop the program that `ss -ltnp sport = :{listener.port}` names there, or set {setting}"
                    return IngressClosedPort(scheme, listener.port, TAKEN, "another program has it", remedy)
    return None


def blocked(listeners: Mapping[str, Listener], settings: IngressConfig) -> tuple[IngressClosedPort, ...]:
    """Returns the ports that the host's firewall blocks, judged by its rules and without a packet. Blocks for about 100
    ms."""
    ports = {
        scheme: listener.port for scheme, listener in listeners.items() if ip_address(listener.hosts[0]).is_unspecified
    }
    # The clients of a node behind a proxy or a tunnel may all come from this machine.
    if not ports or settings.trusted_proxies or settings.proxy_protocol_from or os.geteuid() != 0:
        return ()
    try:
        return tuple(blocked_on(_outer_links(), ports, rulesets.read()))
    except (CloudlessError, OSError) as error:
        log.debug("ingress.firewall_not_read", cause=str(error))
        return ()


def blocked_on(
    links: Sequence[str], ports: Mapping[str, int], tables: Sequence[Ruleset]
) -> Iterator[IngressClosedPort]:
    """Yields the ports that are certainly blocked on all `links`, which start with the uplink. A port that is open on
    one of them, or to some clients, is as its owner wants."""
    for scheme, port in ports.items():
        verdicts = (diagnosis.blockages(tables, [diagnosis.public_flow(link, "tcp", port)]) for link in links)
        certain = [[blockage for blockage in verdict if blockage.certain] for verdict in verdicts]
        if certain and all(certain):
            names = " and ".join(blockage.firewall for blockage in certain[0])
            remedy = f"run there as root: {' && '.join(blockage.command for blockage in certain[0])}"
            yield IngressClosedPort(scheme, port, BLOCKED, f"its firewall ({names}) blocks it", remedy)


def _outer_links() -> list[str]:
    """Returns the link of the default route, and the others that do not lead to containers."""
    routed = [link for link, _, _ in sorted(routes(System.here()), key=lambda route: route[1].prefixlen)]
    with Netlink() as kernel:
        links = kernel.links()
    bridges = [link.name for link in links if link.kind == "bridge"]
    inner = {"lo", *bridges, *map(mesh_link, bridges), *map(access_link, bridges)}
    others = (link.name for link in links if link.up and not link.master and link.kind != "veth")
    return list(dict.fromkeys((*routed[:1], *(name for name in others if name not in inner))))
