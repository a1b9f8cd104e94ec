"""Decides when a host's certificate is ordered, renewed, retried and forgotten. Pure.

The retry schedule keeps within the limits of Let's Encrypt for one name and account: 5 failed validations an hour, and
1,152 in a row, of which one a day is forgiven.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.coordinator.network.ingress.issuance.names import FabricNames
from cloudless.core.access.certificate import ACME, FABRIC, SECRET, AcmeBackoff, HostCertificate
from cloudless.core.replacing import replace
from cloudless.core.secret import Secret, is_expired
from cloudless.resources.ingress.model import INGRESS_LABEL

_HOUR_MS: Final = 3_600_000
_DAY_MS: Final = 24 * _HOUR_MS
HOURLY_FAILURES: Final = 72  # later attempts are daily
EDIT_DELAY_MS: Final = 15 * 60_000  # after a failure, before an edit of the ingress brings another attempt
RETRY_AFTER_MS_MAX: Final = 8 * _DAY_MS  # the longest rate-limit window is a week
NODES_REPORT_MS: Final = 30_000  # before the status names the nodes that do not answer a challenge
NODES_WAIT_MS: Final = 120_000  # before validation proceeds without them


class Action(enum.Enum):
    WAIT = enum.auto()
    COPY = enum.auto()  # the user's secret
    SIGN = enum.auto()  # with the fabric's CA
    ORDER = enum.auto()
    ADVANCE = enum.auto()  # the order


@dataclass(frozen=True, slots=True)
class Wanted:
    namespace: str
    ingress: str
    issuer: str
    edited_at_ms: int = 0
    secret_name: str = ""
    secret: Secret | None = None


@dataclass(frozen=True, slots=True)
class Issuers:
    root_sha256: str = ""
    names: FabricNames = FabricNames()
    directory_url: str = ""
    terms_agreed: bool = False
    nodes: tuple[str, ...] = ()  # the ingress nodes that are connected


@dataclass(frozen=True, slots=True)
class Step:
    """`record` is stored first if it differs. `source` identifies the origin of the certificate that `action` gets."""

    record: HostCertificate
    action: Action = Action.WAIT
    source: str = ""
    wake_at_ms: int | None = None


def renewal_time(*, now_ms: int, not_before_ms: int, expires_at_ms: int) -> int:
    """After two thirds of the lifetime. It counts from now, since a CA may backdate a short-lived certificate by more
    than its remaining life."""
    begin_ms = max(now_ms, not_before_ms)
    return begin_ms + (expires_at_ms - begin_ms) * 2 // 3


def next_step(record: HostCertificate, wanted: Wanted | None, issuers: Issuers, *, now_ms: int) -> Step:
    if wanted is None:
        return _retire(record, now_ms)
    stored = record.stored
    if stored is not None and (
        (stored.issuer == SECRET and record.namespace != wanted.namespace)
        or (stored.issuer == FABRIC and issuers.names.refusal(record.host))
    ):
        stored = None
    if (record.namespace, record.issuer) != (wanted.namespace, wanted.issuer):
        record = _problem(record)
    order = record.order if wanted.issuer == ACME else None
    record = replace(
        record, namespace=wanted.namespace, ingress=wanted.ingress, issuer=wanted.issuer, stored=stored, order=order
    )
    if wanted.issuer == SECRET:
        return _from_secret(record, wanted, now_ms)
    if wanted.issuer == FABRIC:
        if refusal := issuers.names.refusal(record.host):
            return Step(_problem(record, *refusal))
        return _settled(record, issuers.root_sha256, now_ms) or Step(record, Action.SIGN, issuers.root_sha256)
    return _from_acme(record, wanted, issuers, now_ms)


def failed(
    record: HostCertificate,
    *,
    directory_url: str,
    error: str,
    remedy: str,
    keep_order: bool,
    retry_after_ms: int,
    first_delay_ms: int,
    now_ms: int,
) -> HostCertificate:
    """The record after a failed attempt. `retry_after_ms` is the delay that the CA asked for."""
    before = record.backoff
    failures = 1 + (before.failures if before is not None and before.directory_url == directory_url else 0)
    hourly_ms = exponential_delay(failures - 1, first=first_delay_ms, limit=_HOUR_MS)
    delay_ms = _DAY_MS if failures > HOURLY_FAILURES else hourly_ms
    allowed_at_ms = now_ms + min(retry_after_ms, RETRY_AFTER_MS_MAX) if retry_after_ms > 0 else 0
    retry_at_ms = max(now_ms + delay_ms, allowed_at_ms)
    backoff = AcmeBackoff(directory_url, failures, now_ms, retry_at_ms, allowed_at_ms, error, remedy)
    return replace(_problem(record), backoff=backoff, order=record.order if keep_order else None)


def _retire(record: HostCertificate, now_ms: int) -> Step:
    """Retires an unused host. Keeps its ACME certificate and backoff for a while, so that recreating the ingress does
    not count against the CA's rate limits."""
    stored, backoff, ends = record.stored, record.backoff, []
    if stored is not None and stored.issuer == ACME and now_ms < stored.renew_at_ms:
        ends.append(stored.renew_at_ms)
    else:
        stored = None
    if backoff is not None and now_ms < backoff.retry_at_ms + _DAY_MS:
        ends.append(backoff.retry_at_ms + _DAY_MS)
    else:
        backoff = None
    kept = HostCertificate(record.host, stored=stored, backoff=backoff, revision=record.revision)
    return Step(kept, wake_at_ms=min(ends, default=None))


def _from_secret(record: HostCertificate, wanted: Wanted, now_ms: int) -> Step:
    secret, name = wanted.secret, wanted.secret_name
    if secret is None:
        why = f"secret {name} does not exist", f"create it with `cloudlessctl secret create tls {name}`"
    elif is_expired(secret, now_ms=now_ms):
        why = f"secret {name} has expired", "write it again"
    elif secret.audiences and wanted.ingress not in secret.audiences:
        why = f"secret {name} is limited to other audiences", f"write it again with the audience {wanted.ingress}"
    else:
        source = f"{wanted.namespace}/{name}@{secret.revision}"
        if record.stored is not None and record.stored.source == source:
            return Step(_problem(record), wake_at_ms=secret.expires_at_ms or None)
        return Step(record, Action.COPY, source)
    # Its owner has withdrawn the key, so the copy goes too.
    withdrawn = record.stored is not None and record.stored.source.startswith(f"{wanted.namespace}/{name}@")
    return Step(_problem(replace(record, stored=None) if withdrawn else record, *why))


def _from_acme(record: HostCertificate, wanted: Wanted, issuers: Issuers, now_ms: int) -> Step:
    directory = issuers.directory_url
    if refusal := _acme_refusal(record.host, issuers):
        return Step(_problem(replace(record, order=None), *refusal))
    if record.order is not None and record.order.directory_url != directory:
        record = replace(record, order=None)
    if record.backoff is not None and record.backoff.directory_url != directory:
        record = replace(record, backoff=None)
    if settled := _settled(record, directory, now_ms):
        return settled
    if (backoff := record.backoff) is not None:
        if wanted.edited_at_ms > backoff.failed_at_ms:
            sooner_ms = max(backoff.failed_at_ms + EDIT_DELAY_MS, backoff.retry_after_ms)
            backoff = replace(backoff, retry_at_ms=min(backoff.retry_at_ms, sooner_ms))
            record = replace(record, backoff=backoff)
        if now_ms < backoff.retry_at_ms:
            return Step(_problem(record), wake_at_ms=backoff.retry_at_ms)
    if not issuers.nodes:
        remedy = f"label a node that has a public address with {INGRESS_LABEL}=true"
        return Step(_problem(record, "no ingress node is connected to answer the CA's challenge", remedy))
    order = record.order
    if order is None:
        return Step(_problem(record), Action.ORDER, directory)
    silent = [node for node in issuers.nodes if node not in order.served_by] if order.token else []
    deadline_ms = order.created_at_ms + NODES_WAIT_MS
    if not silent or (now_ms >= deadline_ms and len(silent) < len(issuers.nodes)):
        return Step(_problem(record), Action.ADVANCE, directory)
    if now_ms < order.created_at_ms + NODES_REPORT_MS:
        return Step(_problem(record), wake_at_ms=order.created_at_ms + NODES_REPORT_MS)
    what = f"the CA's challenge is not answered yet by {', '.join(silent[:5])}"
    remedy = f"repair the proxy there, or remove the label {INGRESS_LABEL}"
    return Step(_problem(record, what, remedy), wake_at_ms=deadline_ms if now_ms < deadline_ms else None)


def _acme_refusal(host: str, issuers: Issuers) -> tuple[str, str] | None:
    if host.startswith("*."):
        return "an HTTP-01 challenge cannot prove a wildcard name", "list the names, or use a secret"
    if not issuers.directory_url:
        return (
            "ACME is not configured",
            "set acme.directory_url (Let's Encrypt: https://acme-v02.api.letsencrypt.org/directory) and "
            "acme.agree_to_terms on every coordinator",
        )
    if not issuers.terms_agreed:
        return (
            "the CA's terms of service have not been accepted",
            "read them, then set acme.agree_to_terms on every coordinator",
        )
    return None


def _settled(record: HostCertificate, source: str, now_ms: int) -> Step | None:
    stored = record.stored
    if stored is None or stored.source != source or now_ms >= stored.renew_at_ms:
        return None
    return Step(_problem(record), wake_at_ms=stored.renew_at_ms)


def _problem(record: HostCertificate, problem: str = "", remedy: str = "") -> HostCertificate:
    same = (record.problem, record.remedy) == (problem, remedy)
    return record if same else replace(record, problem=problem, remedy=remedy)
