"""The lifecycle of a challenge's TXT record. Pure.

A record is stored before it is created at the provider, and forgotten only after it is removed there, so any leader can
clean up. It is stale once no order has its value.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.core.access.certificate import ChallengeRecord, HostCertificate
from cloudless.core.replacing import replace

RECORDS_MAX: Final = 8  # of one host; the oldest stale ones are abandoned
REMOVALS_MAX: Final = 18  # attempts, over about a week


def suffixes(name: str) -> list[str]:
    """The name and its parents, longest first, without the top-level domain."""
    labels = name.split(".")
    return [".".join(labels[start:]) for start in range(len(labels) - 1)]


def domain_of(host: str, domains: Collection[str]) -> str:
    """The longest of `domains` that contains the host; empty if none does."""
    return next((each for each in suffixes(host) if each in domains), "") if domains else ""


def current(certificate: HostCertificate) -> ChallengeRecord | None:
    order = certificate.order
    return next((each for each in certificate.dns_records if order and each.value == order.dns_value), None)


def next_stale(certificate: HostCertificate) -> ChallengeRecord | None:
    stale = (each for each in certificate.dns_records if each != current(certificate))
    return min(stale, key=lambda each: each.remove_at_ms, default=None)


def put(certificate: HostCertificate, record: ChallengeRecord) -> HostCertificate:
    return replace(certificate, dns_records=(*without(certificate, record).dns_records, record)[-RECORDS_MAX:])


def without(certificate: HostCertificate, record: ChallengeRecord) -> HostCertificate:
    others = tuple(each for each in certificate.dns_records if each.value != record.value)
    return replace(certificate, dns_records=others)


def not_removed(certificate: HostCertificate, record: ChallengeRecord, *, now_ms: int) -> HostCertificate:
    if record.removals + 1 >= REMOVALS_MAX:
        return without(certificate, record)
    at_ms = now_ms + exponential_delay(record.removals, first=60_000, limit=86_400_000)
    # It may be gone nevertheless, and a later order may have the same value.
    unsure = replace(record, validate_at_ms=0, visible=False)
    return put(certificate, replace(unsure, removals=record.removals + 1, remove_at_ms=at_ms))
