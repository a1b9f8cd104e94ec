"""Implements NetworkPolicyService."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from google.protobuf.message import Message

from cloudless.api.v1 import networkpolicy_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.policies import selected_by
from cloudless.coordinator.network.policies.state import TABLE, DeleteNetworkPolicy, PutNetworkPolicy
from cloudless.coordinator.rpc.backend import refuse_violations
from cloudless.coordinator.rpc.kind import KindHandlers, PutRequest
from cloudless.core.violations import Violation
from cloudless.resources.networkpolicy.model import NetworkPolicy, NetworkPolicySpec, validate_network_policy

POLICY_BYTES_MAX: Final = 64 * 2**10  # every node gets every policy
_UNENFORCED_LISTED: Final = 20


class NetworkPolicies(KindHandlers[NetworkPolicy, NetworkPolicySpec]):
    service = networkpolicy_pb2.DESCRIPTOR.services_by_name["NetworkPolicyService"]
    table = TABLE
    noun = "network policy"
    spec_type = NetworkPolicySpec
    validate = staticmethod(validate_network_policy)
    put_command = PutNetworkPolicy
    delete_command = DeleteNetworkPolicy

    async def put(self, request: PutRequest, context: Any) -> Message:
        """Refuses a policy whose spec is too large, and otherwise stores it."""
        if (size_bytes := request.spec.ByteSize()) > POLICY_BYTES_MAX:
            remedy = f"use at most {POLICY_BYTES_MAX}, or split it"
            refuse_violations([Violation("spec", f"the policy has {size_bytes} bytes", remedy)])
        return await super().put(request, context)

    def renderer(self, state: State) -> Callable[[NetworkPolicy], Message]:
        return partial(_render, state)


def _render(state: State, policy: NetworkPolicy) -> networkpolicy_pb2.NetworkPolicy:
    """Converts the policy to its message, with the replicas that it selects and cannot enforce."""
    message = to_proto(policy, networkpolicy_pb2.NetworkPolicy)
    for replica, reason in selected_by(state, policy):
        message.selected += 1
        message.unenforced_count += bool(reason)
        if reason and len(message.unenforced) < _UNENFORCED_LISTED:
            message.unenforced.add(replica_id=replica.id, node_id=replica.node_id, reason=reason)
    return message


SERVICERS: Final = (NetworkPolicies.servicer(),)
