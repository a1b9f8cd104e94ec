"""Reads key pairs, challenges and certificate status for ingress nodes and users."""

from collections.abc import Collection, Iterator

import structlog

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.certificates.state import ServeChallenges, find, stored_secret
from cloudless.coordinator.store.store import Store
from cloudless.core.access.certificate import ACME, EXPIRED, FAILED, PENDING, READY, CertificateStatus, HostCertificate
from cloudless.errors import Corrupt

log = structlog.get_logger(__name__)


def certificates(state: State, envelope: Envelope) -> Iterator[tuple[tuple[str, ...], bytes, bytes]]:
    """Yields the hosts, chain and key (PEM) of each certificate. It may be presented for these hosts only: a user's
    certificate can also name the host of another namespace. Raises Unavailable (MasterKeyUnavailable)."""
    hosts: dict[tuple[bytes, bytes], list[str]] = {}
    for _, record in sorted(state.table(HostCertificate).items()):
        secret = stored_secret(state, record) if record.namespace else None
        if secret is None:
            continue
        try:
            data = envelope.open(secret)
        except Corrupt as error:
            log.error("secret.unreadable", cause=error.message)
        else:
            hosts.setdefault((data["tls.crt"], data["tls.key"]), []).append(record.host)
    return ((tuple(names), chain, key) for (chain, key), names in hosts.items())


def challenges(state: State) -> Iterator[tuple[str, str, str]]:
    """Yields the host, token and key authorization of each pending HTTP-01 challenge."""
    orders = ((record.host, record.order) for record in state.table(HostCertificate).values())
    return iter(sorted((host, order.token, order.key_authorization) for host, order in orders if order and order.token))


async def acknowledge(store: Store[State], node_id: str, tokens: Collection[str]) -> None:
    """Records that an ingress node answers these challenges; writes nothing if that is known. Raises as
    `Store.propose`."""
    if not tokens:
        return
    served = set(tokens)
    new = sorted(
        (record.host, record.order.token)
        for record in store.snapshot.state.table(HostCertificate).values()
        if record.order and record.order.token in served and node_id not in record.order.served_by
    )
    if new:
        hosts, known = zip(*new, strict=True)
        await store.propose(ServeChallenges(node_id, hosts, known), actor=f"node/{node_id}")


def status_of(state: State, namespace: str, host: str, *, now_ms: int) -> CertificateStatus:
    record = find(state, host)
    if record is None or record.namespace != namespace:
        return CertificateStatus(host, state=PENDING)
    backoff = record.backoff if record.issuer == ACME else None
    error, remedy, next_attempt_at_ms = record.problem, record.remedy, 0
    if backoff is not None and not error:
        error, remedy, next_attempt_at_ms = backoff.error, backoff.remedy, backoff.retry_at_ms
    stored = record.stored
    if stored is None:
        unseen = [txt for txt in record.dns_records if txt.validate_at_ms and not txt.visible]
        if unseen and not error:
            waiting = f"waiting for the TXT record {unseen[0].name} to appear on its name servers"
            remedy = "wait; set acme.dns_resolvers if this network has its own view of the domain"
            return CertificateStatus(host, record.issuer, PENDING, 0, 0, waiting, remedy, unseen[0].validate_at_ms)
        return CertificateStatus(
            host, record.issuer, FAILED if error else PENDING, 0, 0, error, remedy, next_attempt_at_ms
        )
    return CertificateStatus(
        host,
        record.issuer,
        READY if now_ms < stored.expires_at_ms else EXPIRED,
        stored.expires_at_ms,
        stored.renew_at_ms,
        error,
        remedy,
        next_attempt_at_ms,
        stored.not_before_ms,
    )
