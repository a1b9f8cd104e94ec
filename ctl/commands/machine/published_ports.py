"""Names the published ports that a new node will open too, or keeps them closed there."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.core.node_ports import NODE_PORTS_LABEL, opens_node_ports
from cloudless.ctl.app import App
from cloudless.ctl.arguments import pairs
from cloudless.ctl.output import table
from cloudless.ctl.terminal import questions
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.release.join_limits import WITHOUT_PORTS, ports_warning

_REMEDY: Final = f"to keep them closed there, add --label {WITHOUT_PORTS}"


def warn(app: App, device: str, labels: Sequence[str]) -> bool:
    """Returns whether a node with these labels (KEY=VALUE) opens such ports."""
    if not opens_node_ports(pairs(labels, "--label")):
        return False
    try:
        exposures = rpc.ListExposures(app.client, pb.ListExposuresRequest(all_namespaces=True)).exposures
    except CloudlessError as error:
        if error.retryable:
            raise
        return False  # a coordinator of an earlier release
    if warning := ports_warning(exposures, device):
        app.note(f"warning: {table.safe(warning)}\nhint: {_REMEDY}")
    return bool(warning)


def labels_for(app: App, node: str, labels: Sequence[str], *, is_public: bool, is_successor: bool) -> tuple[str, ...]:
    """Returns the labels of a new node. If the coordinator has moved to it from a home, the home's ports stay off the
    internet. For another public machine, a user at a terminal is asked. Raises FailedPrecondition."""
    needs_consent = is_public and NODE_PORTS_LABEL not in pairs(labels, "--label")
    if needs_consent and is_successor:
        app.note(
            f"# {node} is outside your LAN, so the published ports of apps stay closed there. To open them, run: "
            f"cloudlessctl label node {node} {NODE_PORTS_LABEL}-"
        )
        return (*labels, WITHOUT_PORTS)
    asks = warn(app, node, labels) and needs_consent and sys.stdin.isatty()
    if asks and not questions.agrees(app, "Type yes to go on."):
        raise FailedPrecondition(f"{node} was not added", reason="NotConfirmed", remedy=_REMEDY)
    return tuple(labels)
