"""The golden log of ingresses."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command, CreateToken, EnrollNode
from cloudless.coordinator.network.ingress.state import DeleteIngress, PutIngress, ReportIngress
from cloudless.core.model import JoinToken
from cloudless.core.spec import Metadata
from cloudless.resources.ingress.model import (
    IngressBackend,
    IngressBasicAuth,
    IngressNodeReport,
    IngressRule,
    IngressSpec,
    IngressTls,
)


def _for(host: str, path: str = "") -> IngressSpec:
    return IngressSpec((IngressRule(host, path, service="web"),))


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, photos, other = "user/alice", Metadata("photos", "team"), Metadata("other", "rival")
    spec = IngressSpec(
        (IngressRule("photos.example.org", "/api", "Exact", "api", "grpc", "h2c", "/api"),),
        IngressBackend("web", "80", "http"),
        (IngressTls(("photos.example.org",), secret="tls"), IngressTls(issuer="fabric")),  # noqa: S106
        False,
        2**20,
        5000,
        IngressBasicAuth("users", "Photos"),
        ("192.0.2.0/24",),
    )
    yield alice, PutIngress(photos, spec, 0)
    yield alice, PutIngress(photos, spec, 0)  # rejected: it exists
    yield alice, PutIngress(other, _for("photos.example.org"))  # rejected, as are the next two
    yield alice, PutIngress(other, _for("*.example.org"))
    yield alice, PutIngress(Metadata("twin", "team"), spec)
    yield alice, PutIngress(other, _for(""))
    yield alice, PutIngress(Metadata("rest", "team"), _for("", "/rest"))  # rejected
    yield alice, DeleteIngress("team", "photos")
    yield alice, PutIngress(other, _for("*.example.org"))
    report = IngressNodeReport(9, ("192.0.2.1:80",), ("192.0.2.1:443",), "PortTaken", "taken", {"rival/other/0": "no"})
    yield "node/vps", ReportIngress("vps", report)  # rejected: there is no such node
    yield alice, CreateToken(JoinToken(id="join", node_pattern="*", max_uses=1, expires_at_ms=2**60))
    yield "node/vps", EnrollNode("join", "vps", "key")
    yield "node/vps", ReportIngress("vps", report)
