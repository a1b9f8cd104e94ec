"""NetworkPolicyService."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial
from typing import Any, Final

from cloudless.api.v1 import networkpolicy_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.policies import selected_by
from cloudless.coordinator.network.policies.state import TABLE, DeleteNetworkPolicy, PutNetworkPolicy
from cloudless.coordinator.rpc import listing, watching
from cloudless.coordinator.rpc.access import (
    in_metadata,
    in_namespace,
    in_options,
    namespace_or_default,
    operate,
    view,
    view_visible,
)
from cloudless.coordinator.rpc.backend import Backend, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.collection import Collection
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.request_reading import read_manifest
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation
from cloudless.errors import NotFound
from cloudless.resources.networkpolicy.model import NetworkPolicy, NetworkPolicySpec, validate_network_policy

POLICY_BYTES_MAX: Final = 64 * 2**10  # every node gets every policy
_UNENFORCED_LISTED: Final = 20
_NETWORKPOLICIES: Final = Collection.of(TABLE)


class NetworkPolicies:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def PutNetworkPolicy(self, request: Any, context: Any) -> Any:
        if (size_bytes := request.spec.ByteSize()) > POLICY_BYTES_MAX:
            remedy = f"use at most {POLICY_BYTES_MAX}, or split it"
            refuse_violations([Violation("spec", f"the policy has {size_bytes} bytes", remedy)])
        metadata, spec = await read_manifest(request, NetworkPolicySpec, validate_network_policy)
        put = PutNetworkPolicy(
            metadata, spec, request.expected_revision if request.HasField("expected_revision") else None
        )
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            result, state = await self._backend.write(put), self._backend.state
        # Another call may have deleted it already.
        networkpolicy = state.table(NetworkPolicy).get((metadata.namespace, metadata.name)) or NetworkPolicy(
            metadata, spec, result.revision
        )
        return networkpolicy_pb2.PutNetworkPolicyResponse(
            networkpolicy=_to_proto(state, networkpolicy), changed=result.changed
        )

    async def GetNetworkPolicy(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        networkpolicy = self._backend.state.table(NetworkPolicy).get(key)
        if networkpolicy is None:
            raise NotFound(
                f"network policy {name!r} was not found in namespace {namespace}", reason="NetworkPolicyNotFound"
            )
        return networkpolicy_pb2.GetNetworkPolicyResponse(networkpolicy=_to_proto(self._backend.state, networkpolicy))

    async def ListNetworkPolicies(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _NETWORKPOLICIES,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=partial(_to_proto, snapshot.state),
        )
        return networkpolicy_pb2.ListNetworkPoliciesResponse(
            networkpolicies=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchNetworkPolicies(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(
            self._backend.store, _NETWORKPOLICIES, query, from_revision=request.from_revision
        ):
            response = networkpolicy_pb2.WatchNetworkPoliciesResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.networkpolicy.CopyFrom(_to_proto(event.state, event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteNetworkPolicy(self, request: Any, context: Any) -> Any:
        # The apply function decides whether the policy exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteNetworkPolicy(*_key(request)))
        return networkpolicy_pb2.DeleteNetworkPolicyResponse()


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata))
    return metadata.namespace, metadata.name


def _to_proto(state: State, policy: NetworkPolicy) -> Any:
    message = to_proto(policy, networkpolicy_pb2.NetworkPolicy)
    for replica, reason in selected_by(state, policy):
        message.selected += 1
        message.unenforced_count += bool(reason)
        if reason and len(message.unenforced) < _UNENFORCED_LISTED:
            message.unenforced.add(replica_id=replica.id, node_id=replica.node_id, reason=reason)
    return message


SERVICERS: Final = (
    Servicer(
        networkpolicy_pb2.DESCRIPTOR.services_by_name["NetworkPolicyService"],
        NetworkPolicies,
        (
            Method("PutNetworkPolicy", operate(in_metadata), WRITE, "PUT /v1/networkpolicies/{name}"),
            Method("GetNetworkPolicy", view(in_namespace), READ, "GET /v1/networkpolicies/{name}"),
            Method("ListNetworkPolicies", view_visible(in_options), READ, "GET /v1/networkpolicies"),
            Method("WatchNetworkPolicies", view_visible(in_options), READ, "GET /v1/networkpolicies:watch"),
            Method("DeleteNetworkPolicy", operate(in_namespace), WRITE, "DELETE /v1/networkpolicies/{name}"),
        ),
    ),
)
