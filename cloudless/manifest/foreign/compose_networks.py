"""Converts Compose networks. A namespace behaves like one network, so several networks cannot be represented."""

from __future__ import annotations

from collections.abc import Mapping

from cloudless.manifest.foreign.compose_ports import Ports
from cloudless.manifest.foreign.reading import ANYTHING, Reader, Writer
from cloudless.manifest.loader import Mapping as MappingNode
from cloudless.manifest.loader import Scalar
from cloudless.manifest.loader import Sequence as SequenceNode

Networks = Mapping[str, bool]  # by name: whether it is internal, and leads nowhere outside
_DEFAULT = "default"


def networks_of(source: Reader) -> Networks:
    """Those that the file describes, each with all that it says taken."""
    found = {}
    for name in source.names():
        network = Reader(source.translation, source.take(name), source.below(name))
        found[name] = network.peek("internal") == "true"
        network.passes("internal", "true")
        network.passes("driver", "bridge", "overlay", _DEFAULT)
        for key in ("name", "attachable", "labels"):  # for Docker's own tools
            network.passes(key, ANYTHING)
        network.passes("enable_ipv4", "true")
        options = network.inner("driver_opts")
        options.passes("encrypted", ANYTHING)  # what passes between nodes always is
        options.close()
        network.hints({"external": "leave it out: workloads in one namespace can reach each other"})
        network.close()
    return found


def connected(source: Reader, target: Writer, networks: Networks, ports: Ports) -> None:
    """Takes what a service says of its network and of what it shares with the host."""
    on_host = source.peek("network_mode") == "host"
    for key, old in (("hostNetwork", "network_mode"), ("hostPID", "pid"), ("hostIPC", "ipc")):
        if source.peek(old) == "host":
            target.switch(f"spec.securityContext.{key}", on=True, at=source.place(old))
            source.take(old)
    source.passes("network_mode", "bridge", _DEFAULT)
    at, names = source.place("networks"), _names(source) or [_DEFAULT]
    if len({*networks, *names}) > 1:
        remedy = "use one network, or separate namespaces for isolation"
        source.refuse("networks", "isolating services with several networks is not supported", remedy)
    elif networks.get(names[0]) and not on_host:
        target.put("spec.egress", MappingNode(*at), at)
        if ports.opened:
            what = "the network is internal, but a published port exposes it"
            source.refuse("ports", what, "write it under expose, or remove `internal`")


def _names(source: Reader) -> list[str]:
    node = source.take("networks")
    if isinstance(node, SequenceNode):
        return [each.text for each in node.items if isinstance(each, Scalar)]
    inner = Reader(source.translation, node, source.below("networks"))
    names = inner.names()
    for name in names:
        inner.passes(name)
    inner.close()
    return names
