"""Defines the table columns and the description of network policies."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.describe import block, metadata_lines, pair, rows, selector
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import networkpolicy_pb2, service_pb2

_DIRECTIONS: Final = ("ingress", "egress")


def _selector(message: Any) -> str:
    return selector(message) or "all"


def _peer(peer: service_pb2.NetworkPolicyPeer) -> str:
    if peer.cidr:
        return f"{peer.cidr} except {' '.join(peer.except_cidrs)}" if peer.except_cidrs else str(peer.cidr)
    namespaces = f" in namespaces: {_selector(peer.namespaces)}" if peer.HasField("namespaces") else ""
    return f"replicas: {_selector(peer.replicas)}{namespaces}"


def _port(port: service_pb2.NetworkPolicyPort) -> str:
    last = f"-{port.end_port}" if port.end_port else ""
    return f"{port.port or 'all'}{last}/{field_word(port, 'protocol').upper() if port.protocol else 'TCP'}"


def _enforced(policy: networkpolicy_pb2.NetworkPolicy) -> str:
    """Formats on how many of the selected replicas the policy is enforced, as in `3/4`."""
    return f"{policy.selected - policy.unenforced_count}/{policy.selected}"


def _status(policy: networkpolicy_pb2.NetworkPolicy) -> dict[str, object]:
    """Returns how many replicas are selected and enforced on, and the gaps in enforcement."""
    gaps = [{"replica": gap.replica_id, "node": gap.node_id, "reason": gap.reason} for gap in policy.unenforced]
    return {"selected": policy.selected, "enforced": policy.selected - policy.unenforced_count, "notEnforced": gaps}


def _describe(app: App, policy: networkpolicy_pb2.NetworkPolicy) -> Iterator[str]:
    yield from metadata_lines(policy)
    yield pair("Selector", _selector(policy.spec.selector))
    yield pair("Enforced on", f"{_enforced(policy)} replicas")
    yield pair("Revision", f"{policy.revision}, changed {age(policy.updated_at_ms, app.clock.now_ms())} ago")
    for direction, end in zip(_DIRECTIONS, ("FROM", "TO"), strict=True):
        allowed = [
            ("; ".join(map(_peer, rule.peers)) or "anywhere", ",".join(map(_port, rule.ports)) or "all")
            for rule in getattr(policy.spec, direction).allow
        ]
        if allowed:
            yield from block(f"Allowed {direction}", rows((end, "PORTS"), allowed))
        else:
            yield pair(direction.title(), "nothing is allowed" if policy.spec.HasField(direction) else "not restricted")
    if gaps := [(gap.replica_id, gap.node_id, gap.reason) for gap in policy.unenforced]:
        yield from block("Not enforced", rows(("REPLICA", "NODE", "REASON"), gaps))


NETWORKPOLICY: Final = standard(
    Stub(registered("NetworkPolicy")),
    (
        NAME_COLUMN,
        Column("SELECTOR", lambda policy, _: _selector(policy.spec.selector)),
        Column("RESTRICTS", lambda policy, _: ",".join(filter(policy.spec.HasField, _DIRECTIONS))),
        Column("ENFORCED", lambda policy, _: _enforced(policy)),
        AGE_COLUMN,
    ),
    describe=_describe,
    status=_status,
)
