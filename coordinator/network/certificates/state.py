"""Stores the record of each host's certificate, in one entry with the secrets that hold its keys. Pure."""

import hashlib
from typing import Final

from cloudless.coordinator.access.secrets.state import DeleteSecret, PutSecret, delete_secret, put_secret
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.access.certificate import NAMESPACE, HostCertificate
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import is_dns_name
from cloudless.errors import InvalidArgument

TABLE: Final[Table[HostCertificate]] = Table(
    kind="certificate",
    record=HostCertificate,
    field="host_certificates",
    since=10,
    metadata=lambda record: Metadata(record.host, ""),
)
TABLES: Final = (TABLE,)


@quick_frozen
class PutHostCertificate(Command):
    """Replaces a host's record; one that has only its host is deleted. Only the leader proposes it.

    `secret` is the new `stored` certificate, or the key of the new `order`. Each is deleted with its part."""

    certificate: HostCertificate = HostCertificate()
    secret: PutSecret | None = None


@quick_frozen
class ServeChallenges(Command):
    node_id: str = ""
    hosts: tuple[str, ...] = ()
    tokens: tuple[str, ...] = ()


def certificate_secret(host: str) -> str:
    """Returns the name of the secret that holds a host's certificate."""
    return _secret_name("tls-wildcard", host[2:]) if host.startswith("*.") else _secret_name("tls", host)


def order_secret(host: str) -> str:
    """Returns the name of the secret that holds the key of a host's pending order."""
    return _secret_name("order", host)


def _secret_name(prefix: str, host: str) -> str:
    """Returns `prefix.host`, or the prefix with a hash of the host if that is not a valid DNS name."""
    name = f"{prefix}.{host}"
    return name if is_dns_name(name) else f"{prefix}-{hashlib.sha256(host.encode()).hexdigest()[:32]}"


def find(state: State, host: str) -> HostCertificate | None:
    return state.table(HostCertificate).get(("", host))


def stored_secret(state: State, record: HostCertificate) -> SecretRecord | None:
    """Returns the secret of a host's stored certificate, or None if there is none. A secret that was replaced also
    gives None, since its contents are unvalidated."""
    stored, found = record.stored, state.table(SecretRecord).get((NAMESPACE, certificate_secret(record.host)))
    if stored is None or found is None:
        return None
    same = (found.secret.created_at_ms, found.secret.version) == (stored.secret_created_at_ms, stored.secret_version)
    return found if same else None


def put_host_certificate(t: Transition, command: PutHostCertificate) -> ApplyResult:
    """Stores or removes a host's certificate record, updates its secrets, and emits events."""
    record, host = command.certificate, command.certificate.host
    if host and not is_dns_name(host.removeprefix("*.")):  # the empty host is the catch-all
        raise InvalidArgument(f"{host[:80]!r} is no host name", reason="BadName")
    before = find(t.state, host) or HostCertificate(host)
    if command.secret is not None:
        record = _with_secret(t, record, command.secret)
    if record.order is not None:
        # Nodes may have reported since the leader read the record.
        same = before.order is not None and before.order.token == record.order.token
        served_by = before.order.served_by if same and before.order is not None else ()
        record = replace(record, order=replace(record.order, served_by=served_by))
    for part, name in ((record.stored, certificate_secret(host)), (record.order, order_secret(host))):
        if part is None and (NAMESPACE, name) in t.state.table(SecretRecord):
            delete_secret(t, DeleteSecret(NAMESPACE, name))
    t.events.clear()  # the secrets' events would duplicate the certificate's
    _emit_events(t, before, record)
    if replace(record, revision=0) != HostCertificate(host):
        t.put(TABLE, record)
    elif before.revision:
        t.remove(TABLE, ("", host))
    return t.accepted("updated")


def _with_secret(t: Transition, record: HostCertificate, command: PutSecret) -> HostCertificate:
    """Stores the host's secret, and returns the record with its version if it is the certificate."""
    metadata = command.secret.metadata
    key = (metadata.namespace, metadata.name)
    if key not in ((NAMESPACE, certificate_secret(record.host)), (NAMESPACE, order_secret(record.host))):
        raise InvalidArgument(f"the secret does not belong to {record.host}", reason="BadName")
    put_secret(t, command)
    if record.stored is None or metadata.name != certificate_secret(record.host):
        return record
    secret = t.state.table(SecretRecord)[key].secret
    stored = replace(record.stored, secret_created_at_ms=secret.created_at_ms, secret_version=secret.version)
    return replace(record, stored=stored)


def _emit_events(t: Transition, before: HostCertificate, record: HostCertificate) -> None:
    """Emits an ingress event for each new order, certificate or failure in the record."""

    def emit(word: str, description: str, severity: Severity = Severity.INFO) -> None:
        resource = f"ingress/{record.namespace}/{record.ingress}"
        t.emit(f"certificate.{word}", resource, description, namespace=record.namespace, severity=severity)

    if not record.namespace:
        return
    host, stored, order, backoff = record.host, record.stored, record.order, record.backoff
    if order is not None and (before.order is None or before.order.url != order.url):
        emit("ordered", f"ordered a certificate for {host}")
    if stored is not None and (before.stored is None or before.stored.serial != stored.serial):
        word = "issued" if before.stored is None else "renewed"
        emit(word, f"{host} has certificate {stored.serial} (issuer: {stored.issuer})")
    if backoff is not None and (before.backoff is None or before.backoff.failed_at_ms != backoff.failed_at_ms):
        emit("failed", f"{host}: {backoff.error}", Severity.WARNING)
    if record.problem and record.problem != before.problem:
        emit("failed", f"{host}: {record.problem}", Severity.WARNING)


def serve_challenges(t: Transition, command: ServeChallenges) -> ApplyResult:
    """Records that a node answers the challenges of these hosts."""
    changed = "unchanged"
    for host, token in zip(command.hosts, command.tokens, strict=False):
        record = find(t.state, host)
        order = None if record is None else record.order
        if record is not None and order is not None and order.token == token and command.node_id not in order.served_by:
            served_by = tuple(sorted((*order.served_by, command.node_id)))
            t.put(TABLE, replace(record, order=replace(order, served_by=served_by)))
            changed = "updated"
    return t.accepted(changed)


COMMANDS: Final = (
    CommandType(PutHostCertificate, put_host_certificate, since=16),
    CommandType(ServeChallenges, serve_challenges, since=16, remembered=False),
)
