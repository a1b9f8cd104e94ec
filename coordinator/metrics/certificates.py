"""Computes the leader's metrics about the certificates of ingresses."""

import heapq
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.certificates.serving import status_of
from cloudless.core.access.certificate import EXPIRED, FAILED, PENDING, READY, HostCertificate

_HOST: Final = ("namespace", "ingress", "host", "issuer")
GAUGES: Final[Mapping[str, tuple[str, tuple[str, ...]]]] = {
    "cloudless_ingress_certificates": ("Hosts of ingresses by the state of their certificate.", ("state",)),
    "cloudless_ingress_certificate_remaining_seconds": ("Time until a host's certificate expires.", _HOST),
    "cloudless_ingress_certificate_lifetime_seconds": ("Whole lifetime of a host's certificate.", _HOST),
}


def samples(state: State, *, now_ms: int, named_max: int) -> Iterator[tuple[str, float, tuple[str, ...]]]:
    """Yields each metric's name, value and labels. Only the `named_max` hosts that expire first get their own
    series."""
    records = [record for record in state.table(HostCertificate).values() if record.namespace]
    states = Counter(status_of(state, record.namespace, record.host, now_ms=now_ms).state for record in records)
    yield from (("cloudless_ingress_certificates", states[word], (word,)) for word in (PENDING, FAILED, READY, EXPIRED))
    lives = (
        (stored.expires_at_ms, stored.not_before_ms, (record.namespace, record.ingress, record.host, stored.issuer))
        for record in records
        if (stored := record.stored) is not None
    )
    for end_ms, begin_ms, labels in heapq.nsmallest(named_max, lives):
        yield "cloudless_ingress_certificate_remaining_seconds", (end_ms - now_ms) / 1000, labels
        yield "cloudless_ingress_certificate_lifetime_seconds", (end_ms - begin_ms) / 1000, labels
