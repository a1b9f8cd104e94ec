"""Implements `app grant` and `app revoke`: an app's access to a node's devices, paths and privileges."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, hostgrant_pb2, types_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.resources.hostgrant.resource import HOSTGRANT, STUB
from cloudless.errors import NotFound

if TYPE_CHECKING:
    from cloudless.core.model import NodeGrant

Name = Annotated[str, typer.Argument(metavar="NAME", help="An app, a Compose project, or a workload of neither.")]
_NODE: Final[dict[str, Any]] = {"metavar": "NODE", "autocompletion": options.names_of("node")}


def _repeatable_option(flag: str, metavar: str, text: str) -> object:
    return typer.Option(flag, metavar=metavar, help=f"{text}; repeatable.")


@command("grant")
def grant(
    app: App,
    *,
    name: Name,
    nodes: Annotated[tuple[str, ...], typer.Option("--node", help="Node to grant the access on; repeatable.", **_NODE)],
    paths: Annotated[
        tuple[str, ...], _repeatable_option("--host-path", "PATH[:ro]", "Path to mount, with all below it")
    ] = (),
    devices: Annotated[tuple[str, ...], _repeatable_option("--device", "DEVICE", "Device file or CDI name")] = (),
    capabilities: Annotated[
        tuple[str, ...], _repeatable_option("--cap-add", "NAME", "Capability, such as NET_ADMIN")
    ] = (),
    sysctls: Annotated[
        tuple[str, ...], _repeatable_option("--sysctl", "NAME", "Sysctl of the container's namespaces")
    ] = (),
    network: Annotated[bool, typer.Option("--host-network", help="The host's network.")] = False,
    pid: Annotated[bool, typer.Option("--host-pid", help="The host's PID namespace.")] = False,
    ipc: Annotated[bool, typer.Option("--host-ipc", help="The host's IPC namespace.")] = False,
    privileged: Annotated[bool, typer.Option("--privileged", help="Privileged mode: root on the node.")] = False,
    replace: Annotated[
        bool, typer.Option("--replace", help="Replace the app's whole grant, instead of adding to it.")
    ] = False,
    format: options.DataOutput = "table",
) -> None:
    """Allow an app host access on a node. Requires the role admin in all namespaces.

    A refused deployment prints this command with all that the app needs. The app need not exist yet. Its workloads that
    use the access then run only on the granted nodes, and every operator of the namespace can use it. On a lent device
    the owner must agree too. `cloudlessctl get hostgrants` lists the grants.

    \b
    cloudlessctl app grant jellyfin --node nas --device /dev/dri --host-path /srv/media:ro
    cloudlessctl app grant pihole --node pi --cap-add NET_ADMIN --host-network
    """
    from cloudless.core.rules.host_access import device_entries, host_path_entries
    from cloudless.core.rules.security import DEDICATED_FEATURE
    from cloudless.resources.hostgrant.rights import Right, grant_of, rights_of

    try:
        rights = [
            Right("host-path", entry) for entry in host_path_entries(tuple(path.removesuffix(":rw") for path in paths))
        ]
        rights += (Right("device", entry) for entry in device_entries(devices))
    except ValueError as error:
        what, _, remedy = str(error).partition(": ")[2].rpartition("; ")
        raise usage(what, remedy) from None
    rights += (Right("cap-add", capability.upper().removeprefix("CAP_")) for capability in capabilities)
    rights += (Right("sysctl", sysctl) for sysctl in sysctls)
    switches = {"host-network": network, "host-pid": pid, "host-ipc": ipc, "privileged": privileged}
    rights += (Right(flag) for flag, is_set in switches.items() if is_set)
    if not rights:
        raise usage("nothing to grant", "name the access, such as --device /dev/dri; see --help")
    stored, before = _stored(app, name)
    after = {} if replace else dict(before)
    devices_of = {node: _device(app, node) for node in nodes}
    for node in nodes:
        after[node] = grant_of(node, (*rights, *(rights_of(after[node]) if node in after else ())))
    response = _put_grant(app, stored, after.values())
    if format != "table":
        formats.print_data(app, format, HOSTGRANT.data(response.hostgrant))
        return
    app.print(f"hostgrant/{name} {response.changed}")
    for entry in after.values():
        app.print(f"  on {entry.node}: {', '.join(map(str, rights_of(entry)))}")
    for node, device in devices_of.items():
        if not any(feature.name == DEDICATED_FEATURE and feature.available for feature in device.features):
            app.note(f"note: {node} is a lent device; if its owner has yet to agree, the replica's status says how")


@command("revoke")
def revoke(
    app: App,
    *,
    name: Name,
    nodes: Annotated[tuple[str, ...], typer.Option("--node", help="Only on this node; repeatable.", **_NODE)] = (),
) -> None:
    """Take back an app's host access, and stop the replicas that use it.

    Persistent volumes and the files on the node stay. To take back only a part, use `app grant --replace`.

    \b
    cloudlessctl app revoke jellyfin
    cloudlessctl app revoke jellyfin --node nas
    """
    stored, before = _stored(app, name)
    if missing := [node for node in nodes if before and node not in before]:
        what = f"{name} has no grant on {missing[0][:63]}"
        raise NotFound(what, reason="HostGrantNotFound", remedy=f"it has one on {', '.join(before)}")
    if rest := [entry for entry in before.values() if nodes and entry.node not in nodes]:
        _put_grant(app, stored, rest)
    else:
        STUB.delete(app, app.namespace, name)
    app.print(f"hostgrant/{name} revoked on {', '.join(nodes or before)}")


def _stored(app: App, name: str) -> tuple[hostgrant_pb2.HostGrant, dict[str, NodeGrant]]:
    """Returns the app's host grant, which is empty if there is none, and its entries by node."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.model import NodeGrant

    try:
        stored = STUB.get(app, app.namespace, name)
    except NotFound:
        stored = hostgrant_pb2.HostGrant(metadata={"namespace": app.namespace, "name": name})
    return stored, {entry.node: from_proto(entry, NodeGrant) for entry in stored.spec.nodes}


def _put_grant(
    app: App, stored: hostgrant_pb2.HostGrant, entries: Iterable[NodeGrant]
) -> hostgrant_pb2.PutHostGrantResponse:
    """Replaces the stored grant's node entries with these, if its revision is unchanged."""
    from cloudless.api.v1.convert import to_proto

    spec = hostgrant_pb2.HostGrantSpec(nodes=[to_proto(entry, types_pb2.NodeGrant) for entry in entries])
    request = hostgrant_pb2.PutHostGrantRequest(metadata=stored.metadata, spec=spec, expected_revision=stored.revision)
    return rpc.PutHostGrant(app.client, request)


def _device(app: App, name: str) -> types_pb2.DeviceInfo:
    """Returns the device of the node with exactly this name, or raises NotFound.

    Other commands accept a prefix of the name, which here could select the wrong machine.
    """
    node = rpc.GetNode(app.client, control_pb2.GetNodeRequest(id=name)).node.node
    if node.id != name:
        raise NotFound(f"node {name!r} was not found", reason="NodeNotFound", remedy=f"did you mean {node.id}?")
    return node.device
