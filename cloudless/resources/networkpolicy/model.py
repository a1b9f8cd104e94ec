"""NetworkPolicies and their validation. Each class has the fields of its message in networkpolicy.proto."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import LabelSelector, Metadata, Protocol
from cloudless.core.validation import validate_metadata
from cloudless.core.violations import Violation


@quick_frozen
class NetworkPolicyPeer:
    """The other end of a connection: replicas, or a network."""

    replicas: LabelSelector | None = None
    namespaces: LabelSelector | None = None
    cidr: str = ""
    except_cidrs: tuple[str, ...] = ()


@quick_frozen
class NetworkPolicyPort:
    """Destination ports."""

    protocol: Protocol | None = None
    port: str = quantity("port", key="port", default="")
    end_port: int = 0


@quick_frozen
class NetworkPolicyRule:
    """Allows connections that match one of the peers and one of the ports."""

    peers: tuple[NetworkPolicyPeer, ...] = ()
    ports: tuple[NetworkPolicyPort, ...] = ()


@quick_frozen
class NetworkPolicyRules:
    """Restricts one direction. The rules of all policies that select a replica add up."""

    allow: tuple[NetworkPolicyRule, ...] = ()


@quick_frozen
class NetworkPolicySpec:
    """Restricts the connections of replicas in the policy's namespace."""

    selector: LabelSelector = LabelSelector()
    ingress: NetworkPolicyRules | None = None
    egress: NetworkPolicyRules | None = None


@quick_frozen
class NetworkPolicy:
    metadata: Metadata = Metadata()
    spec: NetworkPolicySpec = NetworkPolicySpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


def validate_network_policy(metadata: Metadata, spec: NetworkPolicySpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
