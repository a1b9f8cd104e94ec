"""The account's orders stay within the CA's limit, on virtual time."""

from dataclasses import replace

import pytest

from cloudless.coordinator.network.ingress.issuance.decisions import Action, Step, renewal_time
from cloudless.coordinator.network.ingress.issuance.pacing import OrderPacer
from cloudless.core.access.certificate import AcmeBackoff, AcmeOrder, HostCertificate, StoredCertificate

HOUR, DAY = 3_600_000, 86_400_000
CA, NOW = "https://ca.example/dir", 100 * DAY


def issued(host, at_ms, ca=CA):
    begin_ms, end_ms = at_ms - HOUR, at_ms + 90 * DAY
    renew_at_ms = renewal_time(now_ms=at_ms, not_before_ms=begin_ms, expires_at_ms=end_ms)
    return HostCertificate(host, stored=StoredCertificate("acme", ca, "01", begin_ms, end_ms, renew_at_ms))


def orders(count, namespace="", ingress="", record=HostCertificate):
    """Without a namespace, each is of its own."""
    hosts = (f"h{n}.{ingress}.{namespace}.example.org" for n in range(count))
    owned = (replace(record(host), namespace=namespace or host, ingress=ingress or host) for host in hosts)
    return [Step(each, Action.ORDER, CA) for each in owned]


def renewals(count, namespace=""):
    return orders(count, namespace, "old", lambda host: issued(host, DAY))


def ordered(steps):
    return [step.record.host for step in steps if step.action is Action.ORDER]


def test_renewals_go_first_and_waiting_orders_report_why():
    pacer = OrderPacer([], CA)
    steps = pacer.admit([*orders(400), *renewals(100)], now_ms=NOW)
    assert (len(steps), len(ordered(steps))) == (500, 250)
    assert set(ordered(renewals(100))) < set(ordered(steps))
    assert "250 orders in 3 hours" in steps[-1].record.problem
    assert steps[-1].wake_at_ms == NOW + 3 * HOUR
    assert not ordered(pacer.admit(renewals(400), now_ms=NOW + 3 * HOUR - 1))
    assert len(ordered(pacer.admit(renewals(400), now_ms=NOW + 3 * HOUR))) == 250


@pytest.mark.parametrize("greedy", [orders(260, "a", "one"), orders(260, "a"), renewals(260, "a")])
def test_a_namespace_that_keeps_ordering_leaves_orders_for_the_others(greedy):
    pacer = OrderPacer([], CA)
    for minute in range(0, 180, 10):
        pacer.admit(greedy, now_ms=NOW + minute * 60_000)
    others = [*orders(20, "b", "web"), *renewals(20, "c")]
    assert len(ordered(pacer.admit(others, now_ms=NOW + 179 * 60_000))) == 40


def test_one_ingress_leaves_orders_for_its_own_namespace():
    pacer = OrderPacer([], CA)
    steps = pacer.admit(orders(260, "a", "one"), now_ms=NOW)
    assert len(ordered(steps)) > 100
    assert "its ingress has used its share" in steps[-1].record.problem
    assert len(ordered(pacer.admit([*orders(20, "a", "two"), *renewals(30, "a")], now_ms=NOW))) == 50


def test_new_names_of_many_namespaces_leave_orders_for_renewals():
    pacer = OrderPacer([], CA)
    pacer.admit(orders(400), now_ms=NOW)
    assert len(ordered(pacer.admit(renewals(60), now_ms=NOW))) == 50


def test_namespaces_that_wait_get_equal_parts():
    admitted = ordered(OrderPacer([], CA).admit([*orders(300, "a"), *orders(300, "b")], now_ms=NOW))
    first, second = (sum(f".{namespace}." in host for host in admitted) for namespace in "ab")
    assert first == second > 80


def test_a_new_leader_knows_which_namespace_has_used_its_share():
    failed = [replace(step.record, backoff=AcmeBackoff(CA, 1, NOW)) for step in orders(150, "a")]
    admitted = OrderPacer(failed, CA).admit([*orders(5, "a"), *orders(1, "b")], now_ms=NOW)
    assert ordered(admitted) == ordered(orders(1, "b"))


def test_a_new_leader_counts_the_recent_attempts_at_this_ca():
    records = [
        issued("recent", NOW - 2 * HOUR - HOUR // 2),
        issued("old", NOW - 4 * HOUR),
        issued("elsewhere", NOW, "https://other.example/dir"),
        HostCertificate("pending", order=AcmeOrder(CA, created_at_ms=NOW)),
        HostCertificate("failing", backoff=AcmeBackoff(CA, 3, NOW)),
    ]
    assert len(ordered(OrderPacer(records, CA).admit(renewals(400), now_ms=NOW))) == 250 - 5
