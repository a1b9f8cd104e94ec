"""Serves StorageService, the sessions of the nodes' storage processes."""

import weakref
from typing import Any, Final
from urllib.parse import unquote

import structlog

from cloudless.api.v1 import storage_pb2 as pb
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import LOCAL, Method, Servicer
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.storage.buckets.grants import is_gateway
from cloudless.coordinator.storage.holders.certificates import allowed_names
from cloudless.coordinator.storage.holders.sessions import StorageSessions
from cloudless.identity.spiffe import NODE, SpiffeId, server_name

log = structlog.get_logger(__name__)

GATEWAY_CERTIFICATE_TTL_MS: Final = 30 * 24 * 3_600_000

_SESSIONS: Final[weakref.WeakKeyDictionary[SessionHub, StorageSessions]] = weakref.WeakKeyDictionary()


def sessions_of(backend: Backend) -> StorageSessions:
    """Returns this coordinator's StorageSessions, created on first use. Its `run` must be running."""
    if backend.hub not in _SESSIONS:
        _SESSIONS[backend.hub] = StorageSessions(backend.store, backend.config.id)
    return _SESSIONS[backend.hub]


class Storage(BaseHandlers):
    async def ConnectStorage(
        self, stream: GrpcMessageStream[pb.ConnectStorageResponse, pb.ConnectStorageRequest], context: Any
    ) -> None:
        """Serves the calling node's storage session until it ends, and signs its certificates."""
        node_id, peer = current().caller.name, _host(unquote(context.peer()).partition(":")[2])
        await sessions_of(self._backend).serve(node_id, stream, lambda request: self._certify(node_id, peer, request))

    def _certify(self, node_id: str, peer: str, request: pb.ConnectStorageRequest) -> str:
        """Signs a gateway's server certificate and returns the chain as PEM; empty if the node is no gateway."""
        backend = self._backend
        node = backend.state.nodes.get(node_id)
        if node is None or not is_gateway(node):
            return ""
        names = allowed_names(
            request.s3_names,
            reserved=server_name(backend.trust_domain),
            coordinators=[*map(_host, backend.api_addresses), *backend.config.listen.names],
            peer=peer,
        )
        requester = SpiffeId(backend.trust_domain, NODE, node_id)
        issued = backend.authority.sign_server(request.csr_der, requester, GATEWAY_CERTIFICATE_TTL_MS, names)
        log.info("security.gateway_cert_issued", node=node_id, serial=issued.serial, names=names)
        return issued.chain_pem.decode()


def _host(address: str) -> str:
    return address.rpartition(":")[0].strip("[]")


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["StorageService"], Storage, (Method("ConnectStorage", AGENT, LOCAL, None),)
    ),
)
