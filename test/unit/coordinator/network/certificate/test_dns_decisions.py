"""DNS-01 on virtual time."""

import random

import pytest

from cloudless.coordinator.network.ingress.issuance import decisions
from cloudless.coordinator.network.ingress.issuance.decisions import Action, Issuers, Wanted, next_step
from cloudless.coordinator.network.ingress.issuance.dns01 import records
from cloudless.core.access.certificate import AcmeOrder, ChallengeRecord, HostCertificate, StoredCertificate
from cloudless.core.replacing import replace
from cloudless.core.secret import Secret
from cloudless.testing.soak import repetitions

MINUTE, DAY, CA, HOST = 60_000, 86_400_000, "https://ca.example/dir", "*.example.org"
WANTED = Wanted("default", "web", "acme")
ISSUERS = Issuers(
    directory_url=CA,
    terms_agreed=True,
    dns_domains={"example.org": "dns"},
    dns_secrets={"dns": Secret()},
    ask_renewal_at_ms={HOST: 2**60},
)


def fail(record, now_ms, *, keep_order):
    return decisions.failed(
        record, directory_url=CA, error="no", remedy="", keep_order=keep_order, retry_after_ms=0,
        first_delay_ms=MINUTE, now_ms=now_ms,
    )  # fmt: skip


def carry_out(step, zone, rng, now_ms):
    """A third of the steps fail, and a failed change may have taken effect."""
    record, fails = step.record, rng.random() < 0.33
    takes_effect = not fails or rng.random() < 0.5
    if step.action is Action.ORDER:  # a CA may reuse a pending authorization
        return replace(record, order=AcmeOrder(CA, "url", created_at_ms=now_ms, dns_value=rng.choice("abc")))
    if step.action is Action.REMOVE:
        stale = records.next_stale(record)
        zone -= {stale.value} if takes_effect else set()
        return records.not_removed(record, stale, now_ms=now_ms) if fails else records.without(record, stale)
    if step.action is Action.PUBLISH:
        zone |= {record.order.dns_value} if takes_effect else set()
        record = records.put(
            record, ChallengeRecord("n", record.order.dns_value, "dns", 0 if fails else now_ms + MINUTE)
        )
        return fail(record, now_ms, keep_order=True) if fails else record
    if step.action is Action.CHECK:
        return records.put(record, replace(records.current(record), visible=not fails))
    assert record.order.dns_value in zone
    stored = StoredCertificate("acme", CA, "01", now_ms, now_ms + 6 * DAY, now_ms + 4 * DAY)
    return fail(record, now_ms, keep_order=False) if fails else replace(record, stored=stored, order=None, backoff=None)


@pytest.mark.parametrize("seed", range(repetitions(50)))
def test_a_year_of_failures_leaves_no_record_behind_and_no_certificate_expired(seed):
    rng, zone, record, now_ms = random.Random(seed), set(), HostCertificate(HOST), 1
    while now_ms < 365 * DAY or record.dns_records:
        step = next_step(record, WANTED if now_ms < 365 * DAY else None, ISSUERS, now_ms=now_ms)
        assert now_ms < DAY or now_ms >= 365 * DAY or now_ms < record.stored.expires_at_ms
        if step.action is Action.WAIT:
            record, now_ms = step.record, step.wake_at_ms
        else:
            record, now_ms = carry_out(step, zone, rng, now_ms), now_ms + 20_000
        assert zone <= {each.value for each in record.dns_records}
    assert not zone


@pytest.mark.parametrize(
    ("host", "domain"),
    [("*.home.example.org", "home.example.org"), (HOST, "example.org"), ("myexample.org", ""), ("example.org.net", "")],
)
def test_the_longest_domain_applies(host, domain):
    assert records.domain_of(host, ("example.org", "home.example.org")) == domain


def test_an_order_for_the_other_challenge_is_replaced():
    record = HostCertificate("example.org", order=AcmeOrder(CA, "url", "token"))
    assert next_step(record, WANTED, ISSUERS, now_ms=1).action is Action.ORDER


def test_no_failure_keeps_an_order_beyond_a_day():
    record = HostCertificate(HOST, order=AcmeOrder(CA, "url"))
    assert [fail(record, now_ms, keep_order=True).order for now_ms in (DAY - 1, DAY)] == [record.order, None]
