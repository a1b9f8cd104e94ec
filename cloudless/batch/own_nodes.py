"""Lists a batch's nodes, and asks whose those are for which no admin has answered."""

from __future__ import annotations

import json
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.batch.model import Observer
from cloudless.batch.remote import Remote
from cloudless.core.nodes import own_machines

_STATES: Final = ("~/.local/state/cloudless-agent", "/var/lib/cloudless")  # where the installer puts an agent's state


def selected(remote: Remote, selector: Mapping[str, str]) -> list[types_pb2.Node]:
    """Returns the nodes that have the selector's labels, or all nodes if none has."""
    request, nodes = control_pb2.ListNodesRequest(), []
    request.options.page_size = 1000
    while True:
        response = remote.call(rpc.ListNodes, request)
        nodes += [view.node for view in response.nodes]
        if not response.next_page_token:
            break
        request.options.page_token = response.next_page_token
    return [node for node in nodes if selector.items() <= dict(node.labels).items()] or nodes


def settle(remote: Remote, observer: Observer, selector: Mapping[str, str] = {}) -> list[str]:
    """Asks about each selected node without an answer, stores the answers, and returns the selected nodes that are the
    user's own. Only an admin can answer. A node stays without an answer if nobody can be asked."""
    nodes = selected(remote, selector)
    own = [node.id for node in nodes if own_machines.is_own(node)]
    unanswered = [node for node in nodes if not own_machines.is_answered(node)]
    for node in unanswered if unanswered and _is_admin(remote) else ():
        answer = is_this_computer(node) or observer.confirm(own_machines.question(f"node/{node.id}"))
        if answer is not None:
            labels = own_machines.label_for(own=answer)
            remote.call(rpc.UpdateNode, control_pb2.UpdateNodeRequest(id=node.id, set_labels=labels))
        if answer:
            own.append(node.id)
    return own


def _is_admin(remote: Remote) -> bool:
    bindings = remote.call(rpc.WhoAmI, control_pb2.WhoAmIRequest()).bindings
    return any(binding.role == types_pb2.ROLE_ADMIN and binding.namespace == "*" for binding in bindings)


def is_this_computer(node: types_pb2.Node) -> bool:
    """Returns whether an agent on this computer has the node's certificate. The CA chooses its random serial number,
    whereas the host name and the boot id are the node's own claims."""
    for state in _STATES:
        try:
            credentials = json.loads(Path(state, "agent/identity/credentials.json").expanduser().read_bytes())
            leaf, end, _ = credentials["certificate_chain"].partition(ssl.PEM_FOOTER)
            if node.certificate_serial and node.certificate_serial in ssl.PEM_cert_to_DER_cert(leaf + end).hex():
                return True
        except (OSError, ValueError, KeyError, RuntimeError):
            continue
    return False
