"""Decides when a host's certificate is ordered, renewed, retried and forgotten. Pure.

The retry schedule keeps within the limits of Let's Encrypt for one name and account: 5 failed validations an hour, and
1,152 in a row, of which one a day is forgiven.
"""

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.coordinator.network.ingress.issuance.dns01 import records
from cloudless.coordinator.network.ingress.issuance.names import FabricNames
from cloudless.core.access.certificate import ACME, FABRIC, NAMESPACE, SECRET, AcmeBackoff, HostCertificate
from cloudless.core.replacing import replace
from cloudless.core.secret import Secret, is_expired
from cloudless.resources.ingress.model import INGRESS_LABEL

_HOUR_MS: Final = 3_600_000
_DAY_MS: Final = 24 * _HOUR_MS
HOURLY_FAILURES: Final = 72  # later attempts are daily
EDIT_DELAY_MS: Final = 15 * 60_000  # after a failure, before an edit of the ingress brings another attempt
RETRY_AFTER_MS_MAX: Final = 8 * _DAY_MS  # the longest rate-limit window is a week
ORDER_AGE_MS_MAX: Final = _DAY_MS  # an older order is given up at its next failure, whatever the cause
NODES_REPORT_MS: Final = 30_000  # before the status names the nodes that do not answer a challenge
NODES_WAIT_MS: Final = 120_000  # before validation proceeds without them


class Action(enum.Enum):
    WAIT = enum.auto()
    COPY = enum.auto()  # the user's secret
    SIGN = enum.auto()  # with the fabric's CA
    ORDER = enum.auto()
    ADVANCE = enum.auto()  # the order
    PUBLISH = enum.auto()  # the TXT record
    CHECK = enum.auto()  # whether its name servers have it
    REMOVE = enum.auto()  # a stale TXT record
    ASK_RENEWAL = enum.auto()  # when the CA wants the certificate renewed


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
    dns_domains: Mapping[str, str] = field(default_factory=dict)  # the name of each one's secret
    dns_secrets: Mapping[str, Secret] = field(default_factory=dict)  # those that exist, by name
    ask_renewal_at_ms: Mapping[str, int] = field(default_factory=dict)  # by host; the others are due


@dataclass(frozen=True, slots=True)
class Step:
    """Describes the next action for a host. `record` is stored first if it differs. `source` identifies the origin of
    the certificate that `action` gets."""

    record: HostCertificate
    action: Action = Action.WAIT
    source: str = ""
    wake_at_ms: int | None = None


def renewal_time(*, now_ms: int, not_before_ms: int, expires_at_ms: int) -> int:
    """Returns the time after two thirds of the lifetime. It counts from now, since a CA may backdate a short-lived
    certificate by more than its remaining life."""
    begin_ms = max(now_ms, not_before_ms)
    return begin_ms + (expires_at_ms - begin_ms) * 2 // 3


def next_step(record: HostCertificate, wanted: Wanted | None, issuers: Issuers, *, now_ms: int) -> Step:
    """Returns the host's next certificate step, or the removal of a stale TXT record when that is due."""
    step = _certificate_step(record, wanted, issuers, now_ms)
    stale = records.next_stale(step.record) if record.dns_records else None
    return step if stale is None else _or_when_due(step, Action.REMOVE, at_ms=stale.remove_at_ms, now_ms=now_ms)


def _or_when_due(step: Step, action: Action, *, at_ms: int, now_ms: int) -> Step:
    """Returns a step with `action` if that is due, and otherwise `step` with a wake-up no later than `at_ms`."""
    if now_ms >= at_ms:
        return Step(step.record, action)
    return replace(step, wake_at_ms=min(at_ms, step.wake_at_ms or at_ms))


def _certificate_step(record: HostCertificate, wanted: Wanted | None, issuers: Issuers, now_ms: int) -> Step:
    """Returns the next step toward the wanted issuer's certificate, or retires an unwanted record."""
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
    """Returns the record after a failed attempt, with its backoff. `retry_after_ms` is the delay that the CA asked
    for."""
    before = record.backoff
    failures = 1 + (before.failures if before is not None and before.directory_url == directory_url else 0)
    hourly_ms = exponential_delay(failures - 1, first=first_delay_ms, limit=_HOUR_MS)
    delay_ms = _DAY_MS if failures > HOURLY_FAILURES else hourly_ms
    allowed_at_ms = now_ms + min(retry_after_ms, RETRY_AFTER_MS_MAX) if retry_after_ms > 0 else 0
    retry_at_ms = max(now_ms + delay_ms, allowed_at_ms)
    backoff = AcmeBackoff(directory_url, failures, now_ms, retry_at_ms, allowed_at_ms, error, remedy)
    is_recent = record.order is not None and now_ms < record.order.created_at_ms + ORDER_AGE_MS_MAX
    return replace(_problem(record), backoff=backoff, order=record.order if keep_order and is_recent else None)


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
    kept = HostCertificate(
        record.host, stored=stored, backoff=backoff, revision=record.revision, dns_records=record.dns_records
    )
    return Step(kept, wake_at_ms=min(ends, default=None))


def _from_secret(record: HostCertificate, wanted: Wanted, now_ms: int) -> Step:
    """Returns the next step for a certificate that is copied from a user's secret."""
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
    """Returns the next step for a certificate from the ACME CA."""
    directory = issuers.directory_url
    name = issuers.dns_domains.get(records.domain_of(record.host, issuers.dns_domains))
    refusal = _acme_refusal(issuers) or (_dns_refusal(name, issuers) if name else _http_refusal(record.host))
    if refusal:
        return Step(_problem(replace(record, order=None), *refusal))
    order, secret = record.order, issuers.dns_secrets[name] if name else None
    if order is not None and (order.directory_url != directory or (order.token if secret else order.dns_value)):
        record = replace(record, order=None)
    if record.backoff is not None and record.backoff.directory_url != directory:
        record = replace(record, backoff=None)
    if settled := _settled(record, directory, now_ms):
        at_ms = issuers.ask_renewal_at_ms.get(record.host, 0)
        return _or_when_due(settled, Action.ASK_RENEWAL, at_ms=at_ms, now_ms=now_ms)
    record = _after_edits(record, wanted, secret)
    if record.backoff is not None and now_ms < record.backoff.retry_at_ms:
        return Step(_problem(record), wake_at_ms=record.backoff.retry_at_ms)
    return _dns01_step(_problem(record), directory, now_ms) if secret else _http01_step(record, issuers, now_ms)


def _after_edits(record: HostCertificate, wanted: Wanted, dns_secret: Secret | None) -> HostCertificate:
    """Brings the next attempt forward if the ingress or the DNS provider's credentials have changed."""
    backoff, written_at_ms = record.backoff, dns_secret.updated_at_ms if dns_secret else 0
    if backoff is None or max(wanted.edited_at_ms, written_at_ms) <= backoff.failed_at_ms:
        return record
    is_free = record.order is not None and written_at_ms > backoff.failed_at_ms  # no validation has failed
    sooner_ms = max(backoff.failed_at_ms + (0 if is_free else EDIT_DELAY_MS), backoff.retry_after_ms)
    return replace(record, backoff=replace(backoff, retry_at_ms=min(backoff.retry_at_ms, sooner_ms)))


def _dns01_step(record: HostCertificate, directory: str, now_ms: int) -> Step:
    if record.order is None:
        return Step(record, Action.ORDER, directory)
    text = records.current(record)
    if record.order.dns_value and (text is None or not text.validate_at_ms):
        return Step(record, Action.PUBLISH, directory)
    if text is None or now_ms >= text.validate_at_ms:
        return Step(record, Action.ADVANCE, directory)
    if text.visible:
        return Step(record, wake_at_ms=text.validate_at_ms)
    return Step(record, Action.CHECK, directory)


def _http01_step(record: HostCertificate, issuers: Issuers, now_ms: int) -> Step:
    directory = issuers.directory_url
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


def _http_refusal(host: str) -> tuple[str, str] | None:
    """Returns why HTTP-01 cannot validate the host and a remedy, or `None` if it can."""
    if host.startswith("*."):
        return "a wildcard name needs a DNS-01 challenge", "list its domain in acme.dns_domains, or use a secret"
    return None


def _dns_refusal(secret: str, issuers: Issuers) -> tuple[str, str] | None:
    """Returns why DNS-01 cannot be used and a remedy, or `None` if it can."""
    if secret not in issuers.dns_secrets:  # not named: the setting may hold a token by mistake
        return (
            "the secret that acme.dns_domains names for this domain does not exist",
            f"create it in the namespace {NAMESPACE}, with the key provider and the DNS provider's credentials",
        )
    return None


def _acme_refusal(issuers: Issuers) -> tuple[str, str] | None:
    """Returns why ACME cannot be used and a remedy, or `None` if it can."""
    if not issuers.directory_url:
        return (
            "ACME is not configured",
            "to use Let's Encrypt, an admin runs: cloudlessctl domain https --agree-to-terms",
        )
    if not issuers.terms_agreed:
        return (
            "the CA's terms of service have not been accepted",
            "read them, then set acme.agree_to_terms on every coordinator",
        )
    return None


def _settled(record: HostCertificate, source: str, now_ms: int) -> Step | None:
    """Returns a step that waits for the renewal if the stored certificate is from `source` and not due, or else
    None."""
    stored = record.stored
    if stored is None or stored.source != source or now_ms >= stored.renew_at_ms:
        return None
    return Step(_problem(record), wake_at_ms=stored.renew_at_ms)


def _problem(record: HostCertificate, problem: str = "", remedy: str = "") -> HostCertificate:
    """Returns the record with this problem and remedy; the defaults clear them."""
    same = (record.problem, record.remedy) == (problem, remedy)
    return record if same else replace(record, problem=problem, remedy=remedy)
