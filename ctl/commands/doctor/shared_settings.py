"""Checks the settings that every coordinator must have alike. A new or recovered one starts with the defaults."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Network
from typing import TYPE_CHECKING, Any

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.errors import CloudlessError
from cloudless.findings import WARNING, Diagnosis

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

_REMEDY = "in /etc/cloudless/coordinator.yaml, then run `sudo systemctl restart cloudless-coordinator`"


def findings(app: App, statuses: Sequence[control_pb2.GetStatusResponse]) -> list[Diagnosis]:
    """Lists the nodes if it can, and returns the diagnoses of comparing the coordinators' settings."""
    nodes: list[Any] = []
    with suppress(CloudlessError):
        nodes = [view.node for view in rpc.ListNodes.pages(app.client, control_pb2.ListNodesRequest())[0]]
    return list(compare(statuses, nodes))


def compare(statuses: Sequence[control_pb2.GetStatusResponse], nodes: Sequence[types_pb2.Node]) -> Iterator[Diagnosis]:
    """Yields a warning for each setting that differs between coordinators, and for a node subnet outside their
    ranges."""
    told = {status.coordinator_id: status.shared_settings for status in statuses if status.shared_settings}
    for key in sorted({key for settings in told.values() for key in settings}):
        if len({settings.get(key, "") for settings in told.values()}) > 1:
            values = ", ".join(f"{name} has {settings.get(key) or 'none'}" for name, settings in sorted(told.items()))
            yield Diagnosis(WARNING, "settings", f"{key} differs: {values}", f"make it the same {_REMEDY}")
    texts = (settings.get(key, "") for settings in told.values() for key in ("network.replicas", "network.own_subnets"))
    allowed = [IPv4Network(network) for text in texts for network in text.split(",") if network]
    for node in nodes if allowed else ():
        if node.network.subnets and not any(map(IPv4Network(node.network.subnets[0]).subnet_of, allowed)):
            text = f"the subnet of {node.id}, {node.network.subnets[0]}, is outside network.replicas ({allowed[0]})"
            yield Diagnosis(
                WARNING, "settings", text, f"if the fabric had its own `network` settings, write them {_REMEDY}"
            )
            return
