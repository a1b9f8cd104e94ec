"""Defines the results of probing the backends of ingresses. The classes mirror ingress_backends.proto."""

from __future__ import annotations

import hashlib
from typing import Final

from cloudless.core.quick import quick_frozen
from cloudless.core.service import ServiceEndpoint, ServicePort

FAILING: Final = "BackendFailing"  # one reason for all causes, so that a change of the cause is no second alert
PENDING: Final = "BackendPending"  # the reason of a warning that only a wait heeds: there is no verdict yet
GRACE_S: Final = 20  # a backend that fails for less time is starting or restarting
START_S: Final = 60  # the grace of a replica that listens on no port yet

REFUSED: Final = "Refused"
UNREACHABLE: Final = "Unreachable"
TIMEOUT: Final = "Timeout"
CLOSED: Final = "Closed"
PROTOCOL: Final = "Protocol"
CERTIFICATE: Final = "Certificate"
ERRORS: Final = "Errors"  # it answers, but with 502, 503 or 504
CAUSES: Final = (REFUSED, UNREACHABLE, TIMEOUT, CLOSED, PROTOCOL, CERTIFICATE, ERRORS)


@quick_frozen
class ReplicaListeners:
    ports: tuple[int, ...] = ()
    loopback_ports: tuple[int, ...] = ()


@quick_frozen
class IngressBackendFailure:
    backend: str = ""
    endpoint: str = ""
    replica_id: str = ""
    port: int = 0
    cause: str = ""
    detail: str = ""
    endpoint_failing_s: int = 0
    backend_failing_s: int = 0
    listeners: ReplicaListeners | None = None


@quick_frozen
class IngressBackendChecks:
    answered: tuple[str, ...] = ()
    failures: tuple[IngressBackendFailure, ...] = ()


def backend_id(*, namespace: str, ingress: str, service: str, port: str, protocol: str) -> str:
    """Returns a backend's id, which is the same for all rules of an ingress that forward in the same way."""
    return f"{namespace}/{ingress}/{_digest(service, port, protocol)}"


def endpoint_id(backend: str, port: ServicePort, endpoint: ServiceEndpoint) -> str:
    """Returns an id for an endpoint of a backend. It is short, as every node report lists one per backend."""
    return _digest(backend, port.target_port, endpoint.replica_id or endpoint.address)


def _digest(*parts: str) -> str:
    return hashlib.sha256(" ".join(parts).encode()).hexdigest()[:10]
