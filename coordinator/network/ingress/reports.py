"""Turns an ingress node's report into a command. A node is not trusted, so every part is checked and bounded."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from cloudless.api.v1 import ingress_table_pb2 as pb
from cloudless.coordinator.network.ingress.state import ReportIngress
from cloudless.core.syntax.host_names import is_host_name, parse_address
from cloudless.resources.ingress.model import IngressNodeReport

ADDRESSES_MAX: Final = 8
REJECTIONS_MAX: Final = 256
_TEXT_MAX: Final = 300
_REASONS: Final = ("", "ProxyMissing", "PortTaken", "ProxyFailed")


def report_of(node_id: str, report: pb.IngressReport, *, seen_at: str) -> ReportIngress:
    """`seen_at`: the IP address that the node's session comes from."""
    return ReportIngress(
        node_id,
        IngressNodeReport(
            table_revision=max(report.revision, 0),
            addresses=_addresses(report.addresses[:ADDRESSES_MAX], seen_at),
            https_addresses=_addresses(report.https_addresses[:ADDRESSES_MAX], seen_at),
            reason=report.reason if report.reason in _REASONS else "ProxyFailed",
            message=_text(report.message),
            rejected={_text(each.id): _text(each.message) for each in report.rejected[:REJECTIONS_MAX]},
        ),
    )


def _text(text: str) -> str:
    return "".join(each if each.isprintable() else " " for each in text[:_TEXT_MAX])


def _addresses(reported: Iterable[str], seen_at: str) -> tuple[str, ...]:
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
