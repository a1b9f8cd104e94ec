"""Tracks the lifecycle of a challenge's TXT record. Pure.

A record is stored before it is created at the provider, and forgotten only after it is removed there, so any leader can
clean up. It is stale once no order has its value.
"""

from collections.abc import Collection
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.core.access.certificate import ChallengeRecord, HostCertificate
from cloudless.core.replacing import replace

RECORDS_MAX: Final = 8  # of one host; the oldest stale ones are abandoned
REMOVALS_MAX: Final = 18  # attempts, over about a week


def suffixes(name: str) -> list[str]:
    """Returns the name and its parents, longest first, without the top-level domain."""
    labels = name.split(".")
    return [".".join(labels[start:]) for start in range(len(labels) - 1)]


def domain_of(host: str, domains: Collection[str]) -> str:
    """Returns the longest of `domains` that contains the host, or "" if none does."""
    return next((suffix for suffix in suffixes(host) if suffix in domains), "") if domains else ""


def current(certificate: HostCertificate) -> ChallengeRecord | None:
    """Returns the TXT record of the pending order, or None."""
    order = certificate.order
    return next((record for record in certificate.dns_records if order and record.value == order.dns_value), None)


def next_stale(certificate: HostCertificate) -> ChallengeRecord | None:
    """Returns the outdated TXT record that is due for removal first, or `None`."""
    stale = (record for record in certificate.dns_records if record != current(certificate))
    return min(stale, key=lambda record: record.remove_at_ms, default=None)


def put(certificate: HostCertificate, record: ChallengeRecord) -> HostCertificate:
    """Returns the certificate with this TXT record added or replaced, keeping the newest `RECORDS_MAX`."""
    return replace(certificate, dns_records=(*without(certificate, record).dns_records, record)[-RECORDS_MAX:])


def without(certificate: HostCertificate, record: ChallengeRecord) -> HostCertificate:
    """Returns a copy of the certificate without the TXT records that have this record's value."""
    others = tuple(other for other in certificate.dns_records if other.value != record.value)
    return replace(certificate, dns_records=others)


def not_removed(certificate: HostCertificate, record: ChallengeRecord, *, now_ms: int) -> HostCertificate:
    """Returns the certificate after a failed removal: the record is scheduled for a retry, or finally abandoned."""
    if record.removals + 1 >= REMOVALS_MAX:
        return without(certificate, record)
    at_ms = now_ms + exponential_delay(record.removals, first=60_000, limit=86_400_000)
    # It may be gone nevertheless, and a later order may have the same value.
    unsure = replace(record, validate_at_ms=0, visible=False)
    return put(certificate, replace(unsure, removals=record.removals + 1, remove_at_ms=at_ms))
