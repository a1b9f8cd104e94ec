"""Brings a node's or user's credentials up to date after a CA rotation, or after the certificate has expired.

Coordinators present a chain that also leads to the two previous roots. A member with an old trust bundle can therefore
authenticate them, and takes the new bundle from that connection.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from typing import Any, Final

import grpc
from cryptography import x509

from cloudless.api.v1 import authority_pb2, authority_pb2_grpc, control_pb2, control_pb2_grpc
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity.certificates import is_issued_by
from cloudless.identity.channel import error_from_rpc, explain_distrust, open_sync_channel
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr, read_certificate
from cloudless.identity.keys import load_key_pem
from cloudless.identity.spiffe import USER

CALL_TIMEOUT_S: Final = 5.0
REFUSALS: Final = ("NotReissuable", "NodeUnknown", "IdentityInUse")  # every coordinator would give the same


def follow(credentials: Credentials, addresses: Sequence[str], *, timeout_s: float = CALL_TIMEOUT_S) -> Credentials:
    """Returns the credentials with the current trust bundle, and with a new certificate for the same key if the fabric
    signs under another root, or the certificate has expired by the coordinator's clock. Returns the same object if
    nothing changed. The caller saves the result.

    Blocks, and tries each coordinator (host:port) once. Raises Unavailable if none answers, Unauthenticated with
    reason `NotReissuable` or `NodeUnknown`, and FailedPrecondition (IdentityInUse).
    """
    failure: CloudlessError = Unavailable("no coordinator is known", reason="NoCoordinators")
    for address in addresses:
        try:
            return _follow(credentials, address, timeout_s)
        except grpc.RpcError as error:
            failure = explain_distrust(error, credentials.trust_domain) or error_from_rpc(error)
            if failure.reason in REFUSALS:
                break
        except Unavailable as error:
            failure = error
    raise failure


def _follow(credentials: Credentials, address: str, timeout_s: float) -> Credentials:
    """Updates the credentials as `follow` does, from one coordinator."""
    authority: Callable[[grpc.Channel], Any] = authority_pb2_grpc.AuthorityServiceStub
    anonymous = dataclasses.replace(credentials, key_pem=b"", chain_pem=b"", token=None)
    with open_sync_channel(address, anonymous) as channel:
        stub = authority(channel)
        trust = stub.GetTrustBundle(authority_pb2.GetTrustBundleRequest(), timeout=timeout_s)
        fresh, issuing_pem = credentials.trusting(trust.trust_bundle_pem.encode()), trust.issuing_pem.encode()
        if not fresh.key_pem or not needs_certificate(fresh.chain_pem, trust):
            return fresh
        csr_der = make_csr(load_key_pem(fresh.key_pem), fresh.spiffe_id)
        try:
            request = authority_pb2.ReissueCertificateRequest(csr_der=csr_der, held_chain_pem=fresh.chain_pem.decode())
            answer = stub.ReissueCertificate(request, timeout=timeout_s)
        except grpc.RpcError as error:
            if fresh.spiffe_id.kind != USER or error_from_rpc(error).reason != "NotReissuable":
                raise
            answer = _renew_user(fresh, address, csr_der, timeout_s, refusal=error)
    chain_pem = answer.certificate_chain_pem.encode()
    if not _is_current(chain_pem, issuing_pem):
        raise Unavailable(f"the coordinator at {address} does not have the new CA yet", reason="AuthorityBehind")
    return fresh.renewed(chain_pem)


def _renew_user(
    credentials: Credentials, address: str, csr_der: bytes, timeout_s: float, *, refusal: grpc.RpcError
) -> object:
    """Renews a user's certificate whose key the fabric has not recorded, or raises `refusal`. This works only while the
    old certificate is accepted."""
    users: Callable[[grpc.Channel], Any] = control_pb2_grpc.UserServiceStub
    request = control_pb2.RenewUserCertificateRequest(csr_der=csr_der)
    with open_sync_channel(address, credentials) as channel:
        try:
            return users(channel).RenewUserCertificate(request, timeout=timeout_s)
        except grpc.RpcError:
            raise refusal from None


def needs_certificate(chain_pem: bytes, trust: authority_pb2.GetTrustBundleResponse) -> bool:
    """Returns whether the coordinator that gave this response would refuse the certificate, now or after its
    rotation."""
    expired = read_certificate(chain_pem).expires_at_ms <= trust.wall_clock_ms
    return expired or not _is_current(chain_pem, trust.issuing_pem.encode())


def _is_current(chain_pem: bytes, issuing_pem: bytes) -> bool:
    """Returns whether this issuing certificate signed the chain's leaf."""
    return is_issued_by(x509.load_pem_x509_certificate(chain_pem), x509.load_pem_x509_certificate(issuing_pem))
