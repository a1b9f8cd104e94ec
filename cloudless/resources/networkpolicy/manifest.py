"""Defines the manifest of the NetworkPolicy kind."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.core.fields import Declared
from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.networkpolicy.model import (
    NetworkPolicyPeer,
    NetworkPolicyPort,
    NetworkPolicyRule,
    NetworkPolicyRules,
    NetworkPolicySpec,
    validate_network_policy,
)


@dataclass(frozen=True, slots=True)
class NetworkPolicyManifest(Document):
    spec: NetworkPolicySpec

    kind = registered("NetworkPolicy")
    validate = validate_network_policy
    field_docs = {
        "metadata": "Name, namespace and labels of the network policy.",
        "spec": "The selected replicas and their allowed connections.",
    }
    spec_docs = {
        NetworkPolicyPeer: {
            "replicas": "Replicas by label; all replicas of the selected namespaces when left out.",
            "namespaces": "Namespaces by their only label, kubernetes.io/metadata.name; the policy's when left out.",
            "cidr": "A network, instead of replicas.",
            "except_cidrs": "Parts of that network to leave out.",
        },
        NetworkPolicyPort: {
            "protocol": "TCP or UDP; TCP when left out.",
            "port": Declared(
                "Number, or name of a container's port; all ports when left out.", if_empty="all ports are allowed"
            ),
            "end_port": "Last port of a range that starts at port.",
        },
        NetworkPolicyRule: {
            "peers": Declared("The other ends; any when left out.", if_empty="all peers are allowed"),
            "ports": Declared(
                "Destination ports; all ports and protocols when left out.", if_empty="all ports are allowed"
            ),
        },
        NetworkPolicyRules: {
            "allow": "Allowed connections; an empty list allows none.",
        },
        NetworkPolicySpec: {
            "selector": "The replicas that the policy applies to; all in its namespace when left out.",
            "ingress": "Restricts incoming connections; unrestricted when left out.",
            "egress": "Restricts outgoing connections; unrestricted when left out.",
        },
    }
