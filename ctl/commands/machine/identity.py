"""Implements `machine add --new-identity`, which decides whether the machine must forget its node identity."""

from dataclasses import replace

from cloudless.ctl.app import App
from cloudless.ctl.commands.machine.installation import Installation
from cloudless.ctl.resources.node.resource import exact_node
from cloudless.errors import AlreadyExists, NotFound


def renew(app: App, target: Installation, name: str) -> None:
    """Makes the following steps treat the machine as one without a node, and has the installer reset its identity.

    `name` may be empty. A repeated command finds the new node, and changes nothing. Raises AlreadyExists.
    """
    machine = target.machine
    if not machine.node:
        return
    if (name or machine.node) == machine.node and not machine.is_foreign_to(app.context):
        try:
            view = exact_node(app, machine.node)
        except NotFound:
            pass
        else:
            if name and not view.HasField("refused"):
                return
            raise AlreadyExists(
                f"{target.remote.name} has the identity of node {machine.node}, which is in the fabric",
                reason="NodeExists",
                remedy="give the new node another name with --name NAME",
            )
    target.machine = replace(machine, node="", node_roots="", node_key="", node_setting=name or machine.node)
    target.forget_node()
