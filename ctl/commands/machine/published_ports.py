"""Names the published ports that a new node will open too, or keeps them closed there."""

import sys
from collections.abc import Sequence
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.core.nodes.node_ports import NODE_PORTS_LABEL, opens_node_ports
from cloudless.ctl.app import App
from cloudless.ctl.arguments import pairs
from cloudless.ctl.commands.machine.layout import SYSTEM
from cloudless.ctl.commands.machine.ssh import Remote
from cloudless.ctl.output import table
from cloudless.ctl.terminal import questions
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.release.join_limits import WITHOUT_PORTS, ports_warning
from cloudless.resources.ingress.model import INGRESS_LABEL

_CLOSED_MARK: Final = f"{SYSTEM.settings}/.node-ports-were-closed"
_REMEDY: Final = f"to keep them closed there, add --label {WITHOUT_PORTS}"


def warn(app: App, device: str, labels: Sequence[str]) -> bool:
    """Warns if a node with these labels (KEY=VALUE) would open published ports, and returns whether it did."""
    if not opens_node_ports(pairs(labels, "--label")):
        return False
    try:
        exposures = rpc.ListExposures(app.client, pb.ListExposuresRequest(all_namespaces=True)).exposures
    except CloudlessError as error:
        if error.retryable:
            raise
        return False  # such as a user who may not list them
    if warning := ports_warning(exposures, device):
        app.note(f"warning: {table.safe(warning)}\nhint: {_REMEDY}")
    return bool(warning)


def were_closed(app: App, remote: Remote, node: str) -> bool:
    """Returns whether a recovery's machine replaces a node of that name, or an ingress, without published ports.

    The machine remembers a yes, because the user may have to remove that node before the command can finish.
    """
    nodes = (view.node for view in rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0])
    replaced = (old for old in nodes if old.id == node or old.labels.get(INGRESS_LABEL) == "true")
    if not all(opens_node_ports(member.labels) for member in replaced):
        remote.run('touch "$1"', _CLOSED_MARK)
    return remote.attempt('test -e "$1"', _CLOSED_MARK)[0] == 0


def labels_for(app: App, node: str, labels: Sequence[str], *, is_public: bool, keeps_closed: bool) -> tuple[str, ...]:
    """Returns the labels of a new node. Unless the user's labels decide, or the node `keeps_closed` the ports, a user
    at a terminal is asked before they open on a public machine. Raises FailedPrecondition."""
    is_undecided = NODE_PORTS_LABEL not in pairs(labels, "--label")
    if is_undecided and keeps_closed:
        app.note(
            f"# the published ports of apps stay closed on {node}. To open them there, run: "
            f"cloudlessctl label node {node} {NODE_PORTS_LABEL}-"
        )
        return (*labels, WITHOUT_PORTS)
    asks = warn(app, node, labels) and is_undecided and is_public and sys.stdin.isatty()
    if asks and not questions.agrees(app, "Type yes to go on."):
        raise FailedPrecondition(f"{node} was not added", reason="NotConfirmed", remedy=_REMEDY)
    return tuple(labels)
