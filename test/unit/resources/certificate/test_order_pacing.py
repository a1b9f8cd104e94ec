"""The account's orders stay within the CA's limit, on virtual time."""

from cloudless.coordinator.resources.ingress.issuance.decisions import Action, Step, renewal_time
from cloudless.coordinator.resources.ingress.issuance.pacing import OrderPacer
from cloudless.core.certificate import AcmeBackoff, AcmeOrder, HostCertificate, StoredCertificate

HOUR, DAY = 3_600_000, 86_400_000
CA, NOW = "https://ca.example/dir", 100 * DAY


def issued(host, at_ms, ca=CA):
    begin_ms, end_ms = at_ms - HOUR, at_ms + 90 * DAY
    renew_at_ms = renewal_time(now_ms=at_ms, not_before_ms=begin_ms, expires_at_ms=end_ms)
    return HostCertificate(host, stored=StoredCertificate("acme", ca, "01", begin_ms, end_ms, renew_at_ms))


def orders(count):
    return [Step(HostCertificate(f"h{n}.example.org"), Action.ORDER, CA) for n in range(count)]


def ordered(steps):
    return [step.record.host for step in steps if step.action is Action.ORDER]


def test_renewals_go_first_and_the_rest_say_why_they_wait():
    pacer = OrderPacer([], CA)
    steps = pacer.admit([*orders(400), Step(issued("z.example.org", DAY), Action.ORDER, CA)], now_ms=NOW)
    assert (len(steps), len(ordered(steps))) == (401, 250)
    assert "z.example.org" in ordered(steps)
    assert "250 orders in 3 hours" in steps[-1].record.problem
    assert steps[-1].wake_at_ms == NOW + 3 * HOUR
    assert not ordered(pacer.admit(orders(400), now_ms=NOW + 3 * HOUR - 1))
    assert len(ordered(pacer.admit(orders(400), now_ms=NOW + 3 * HOUR))) == 250


def test_a_new_leader_counts_the_recent_attempts_at_this_ca():
    records = [
        issued("recent", NOW - 2 * HOUR - HOUR // 2),
        issued("old", NOW - 4 * HOUR),
        issued("elsewhere", NOW, "https://other.example/dir"),
        HostCertificate("pending", order=AcmeOrder(CA, created_at_ms=NOW)),
        HostCertificate("failing", backoff=AcmeBackoff(CA, 3, NOW)),
    ]
    assert len(ordered(OrderPacer(records, CA).admit(orders(400), now_ms=NOW))) == 250 - 5
