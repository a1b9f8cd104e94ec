"""Derives the status of gateways, and decides which of their reports are worth a log entry. Pure."""

from typing import Final

from cloudless.api.v1 import access_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.devices.state import AccessHandshake, ReportAccessGateway
from cloudless.core.model import Node, NodeState
from cloudless.core.replacing import replace
from cloudless.core.syntax.host_names import parse_address
from cloudless.errors import FailedPrecondition
from cloudless.resources.access.model import (
    GATEWAY_LABEL,
    NODE_NOT_READY,
    AccessDevice,
    AccessGateway,
    is_endpoint,
    is_key,
)

HANDSHAKE_LAG_MS: Final = 300_000  # each connected device has a handshake every two minutes
_TEXT_MAX: Final = 300


def is_gateway(node: Node) -> bool:
    """Returns whether the node has the gateway label, which only an administrator or a join token can set."""
    return node.labels.get(GATEWAY_LABEL) == "true"


def statuses(state: State) -> list[AccessGateway]:
    found = (_status(state, node) for node in state.nodes.values() if is_gateway(node))
    return sorted(found, key=lambda gateway: gateway.node_id)


def _status(state: State, node: Node) -> AccessGateway:
    """Returns the gateway's last report, with a problem if it has none or the node is not ready."""
    known = state.table(AccessGateway).get(("", node.id))
    if known is None or known.enrolled_at_ms != node.enrolled_at_ms:
        known = AccessGateway(node.id, problem="its agent has not reported yet; if this lasts, upgrade the agent")
    return known if node.state is NodeState.READY else replace(known, problem=NODE_NOT_READY)


def choose(state: State, node_id: str) -> AccessGateway:
    """Returns the named gateway, or else any that serves, preferably at a public address. Raises FailedPrecondition."""
    found = [gateway for gateway in statuses(state) if node_id in ("", gateway.node_id)]
    if not found:
        raise FailedPrecondition(
            f"node {node_id[:63]!r} is not a gateway" if node_id else "the fabric has no gateway",
            reason="NoGateway",
            remedy=f"choose a node that devices can reach: `cloudlessctl label node NODE {GATEWAY_LABEL}=true`",
        )
    best = min(found, key=lambda gateway: (bool(gateway.problem), _scope(gateway.endpoint.rpartition(":")[0])))
    if best.problem:
        raise FailedPrecondition(
            f"gateway {best.node_id} does not serve: {best.problem}",
            reason="GatewayNotReady",
            remedy="see `cloudlessctl access gateways`",
        )
    return best


def _scope(host: str) -> tuple[bool, bool, bool]:
    """Returns a sort key that puts first the hosts that the most devices can reach."""
    address = parse_address(host.strip("[]"))
    if address is None:
        return False, False, False
    return address.is_loopback, address.version == 6, not address.is_global


def command_for(state: State, node: Node, report: pb.AccessReport, *, seen_at: str) -> ReportAccessGateway | None:
    """Returns the command that records a gateway's report, or None if the state is recent enough. `seen_at` is the IP
    address that the node's session comes from."""
    gateway = _checked(node, report, seen_at)
    recorded = {device.public_key: device.last_handshake_ms for device in state.table(AccessDevice).values()}
    newer = {key: at_ms for key in recorded if (at_ms := report.handshakes_ms.get(key, 0)) > recorded[key]}
    known = state.table(AccessGateway).get(("", node.id))
    lagging = any(at_ms - recorded[key] >= HANDSHAKE_LAG_MS for key, at_ms in newer.items())
    if known is None or replace(known, revision=0) != gateway or lagging:
        return ReportAccessGateway(gateway, tuple(AccessHandshake(*handshake) for handshake in sorted(newer.items())))
    return None


def _checked(node: Node, report: pb.AccessReport, seen_at: str) -> AccessGateway:
    """Builds a gateway's record from its validated report. A node is not trusted, and its key and endpoint become part
    of users' configuration files."""
    key, endpoint, problem = report.public_key, report.endpoint, _text(report.problem)
    if endpoint.startswith(":"):
        own = [address.rpartition(":")[0] for address in node.network.endpoints] if node.network is not None else []
        hosts = filter(None, (f"[{seen_at}]" if ":" in seen_at else seen_at, *own))
        endpoint = min(hosts, key=_scope, default="") + endpoint
    if not is_key(key) or not is_endpoint(endpoint):
        key, endpoint, problem = "", "", problem or "it reported an invalid key or endpoint; check access.advertise"
    return AccessGateway(node.id, key, endpoint, _text(report.implementation), problem, node.enrolled_at_ms)


def _text(text: str) -> str:
    """Truncates a node's text and replaces its unprintable characters with spaces."""
    return "".join(char if char.isprintable() else " " for char in text[:_TEXT_MAX])
