"""Turns an ingress node's report into a command. A node is not trusted, so every part is checked and bounded."""

from collections.abc import Iterable
from typing import Final

from cloudless.api.v1 import ingress_backends_pb2
from cloudless.api.v1 import ingress_table_pb2 as pb
from cloudless.coordinator.network.ingress.state import ReportIngress
from cloudless.core.syntax.host_names import is_host_name, parse_address
from cloudless.resources.ingress import backend_checks
from cloudless.resources.ingress.backend_checks import IngressBackendChecks, IngressBackendFailure
from cloudless.resources.ingress.closed_ports import BLOCKED, TAKEN, IngressClosedPort
from cloudless.resources.ingress.model import IngressNodeReport

ADDRESSES_MAX: Final = 8
REJECTIONS_MAX: Final = 256
BACKENDS_MAX: Final = 25_000  # one for each rule and default backend
_CLOSED_MAX: Final = 2
_ID_MAX: Final = 16
_TEXT_MAX: Final = 300
_REASONS: Final = ("", "ProxyMissing", "PortTaken", "ProxyFailed")


def report_of(node_id: str, report: pb.IngressReport, *, seen_at: str) -> ReportIngress:
    """Converts a node's report into a bounded command. `seen_at` is the node's address as others see it."""
    return ReportIngress(
        node_id,
        IngressNodeReport(
            table_revision=max(report.revision, 0),
            addresses=_addresses(report.addresses[:ADDRESSES_MAX], seen_at),
            https_addresses=_addresses(report.https_addresses[:ADDRESSES_MAX], seen_at),
            reason=report.reason if report.reason in _REASONS else "ProxyFailed",
            message=_text(report.message),
            rejected={_text(rejection.id): _text(rejection.message) for rejection in report.rejected[:REJECTIONS_MAX]},
            backends=_checks(report.backends) if report.HasField("backends") else None,
            closed=tuple(map(_closed, report.closed[:_CLOSED_MAX])),
        ),
    )


def _closed(port: ingress_backends_pb2.IngressClosedPort) -> IngressClosedPort:
    """Converts a node's report of a closed port, with every field bounded."""
    return IngressClosedPort(
        "https" if port.scheme == "https" else "http",
        port.port if 0 < port.port < 1 << 16 else 0,
        TAKEN if port.reason == TAKEN else BLOCKED,
        _text(port.cause),
        _text(port.remedy),
    )


def _checks(checks: ingress_backends_pb2.IngressBackendChecks) -> IngressBackendChecks:
    """Converts a node's backend checks, with every field bounded."""
    failures = (
        IngressBackendFailure(
            _text(failure.backend),
            failure.endpoint[:_ID_MAX],
            _text(failure.replica_id),
            failure.port if 0 < failure.port < 1 << 16 else 0,
            failure.cause if failure.cause in backend_checks.CAUSES else backend_checks.CLOSED,
            _text(failure.detail),
            max(failure.endpoint_failing_s, 0),
            max(failure.backend_failing_s, 0),
        )
        for failure in checks.failures[:REJECTIONS_MAX]
    )
    return IngressBackendChecks(
        tuple(endpoint[:_ID_MAX] for endpoint in checks.answered[:BACKENDS_MAX]), tuple(failures)
    )


def _text(text: str) -> str:
    """Truncates a node's text and replaces its unprintable characters with spaces."""
    return "".join(char if char.isprintable() else " " for char in text[:_TEXT_MAX])


def _addresses(reported: Iterable[str], seen_at: str) -> tuple[str, ...]:
    """Returns the valid host:port entries, with `seen_at` in place of an empty or unspecified host."""
    found = []
    for text in reported:
        host, _, port = text[:_TEXT_MAX].rpartition(":")
        host = host.strip("[]")
        address = parse_address(host)
        if not host or (address is not None and address.is_unspecified):
            host, address = seen_at, parse_address(seen_at)
        if port.isascii() and port.isdigit() and 0 < int(port) < 1 << 16 and (address or is_host_name(host)):
            found.append(f"[{host}]:{int(port)}" if ":" in host else f"{host}:{int(port)}")
    return tuple(dict.fromkeys(found))
