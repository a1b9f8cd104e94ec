"""When certificates are ordered, renewed, retried and forgotten, on virtual time."""

import pytest

from cloudless.coordinator.network.ingress.issuance import decisions
from cloudless.coordinator.network.ingress.issuance.decisions import Action, Issuers, Wanted, next_step
from cloudless.coordinator.network.ingress.issuance.names import FabricNames
from cloudless.core.access.certificate import AcmeOrder, HostCertificate, StoredCertificate
from cloudless.core.replacing import replace
from cloudless.core.secret import Secret

MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
CA, HOST = "https://ca.example/dir", "photos.example.org"
ISSUERS = Issuers("root", FabricNames(), CA, True, ("a", "b"), ask_renewal_at_ms={HOST: 2**60})
WANTED = Wanted("default", "photos", "acme")
NEW = HostCertificate(HOST)
ISSUED = HostCertificate(HOST, "default", "photos", "acme", StoredCertificate("acme", CA, "01", 0, 90 * DAY, 60 * DAY))


def fail(record, now_ms, retry_after_ms=0):
    return decisions.failed(
        record, directory_url=CA, error="no", remedy="", keep_order=False, retry_after_ms=retry_after_ms,
        first_delay_ms=2 * MINUTE, now_ms=now_ms,
    )  # fmt: skip


def attempts(until_ms, disturb=None, retry_after_ms=0):
    """When a name that always fails is tried. `disturb(record, now_ms)` is a user who acts each minute."""
    record, now_ms, times = NEW, 1, []
    while now_ms < until_ms:
        record, wanted = disturb(record, now_ms) if disturb else (record, WANTED)
        step = next_step(record, wanted, ISSUERS, now_ms=now_ms)
        record = step.record
        if step.action is Action.ORDER:
            times.append(now_ms)
            record = fail(record, now_ms, retry_after_ms)
        else:
            now_ms = min(step.wake_at_ms, now_ms + MINUTE) if disturb else step.wake_at_ms
    return times


def edits(record, now_ms):
    return record, replace(WANTED, edited_at_ms=now_ms)


def recreates(record, now_ms):
    return next_step(record, None, ISSUERS, now_ms=now_ms).record, Wanted(f"n{now_ms}", "other", "acme", now_ms)


def switches_the_issuer(record, now_ms):
    return edits(next_step(record, replace(WANTED, issuer="fabric"), ISSUERS, now_ms=now_ms).record, now_ms)


def exceeds(times, capacity, refill_ms):
    """Whether a token bucket, as Let's Encrypt describes its limits, would refuse one."""
    tokens, last = capacity, 0
    for time in times:
        tokens, last = min(capacity, tokens + (time - last) / refill_ms) - 1, time
        if tokens < 0:
            return True
    return False


def test_a_name_that_fails_for_years_stays_within_the_limits_of_lets_encrypt():
    times = attempts(5 * 365 * DAY)
    assert [(time - 1) // MINUTE for time in times[:8]] == [0, 2, 6, 14, 30, 62, 122, 182]
    assert not exceeds(times, 5, 12 * MINUTE)
    assert not exceeds(times, 1152, DAY)
    assert times[-1] - times[-2] == DAY


@pytest.mark.parametrize("disturb", [edits, recreates, switches_the_issuer])
def test_a_user_gets_earlier_attempts_but_never_past_a_limit(disturb):
    times = attempts(DAY, disturb)
    assert times[-1] - times[-2] == 15 * MINUTE
    assert not exceeds(times, 5, 12 * MINUTE)
    assert attempts(DAY, disturb, retry_after_ms=10 * HOUR) == [1, 10 * HOUR + 1, 20 * HOUR + 1]


def test_another_directory_starts_afresh():
    other = replace(ISSUERS, directory_url="https://other.example/dir")
    step = next_step(fail(ISSUED, 1, DAY), WANTED, other, now_ms=2)
    assert (step.action, step.record.backoff, step.record.stored) == (Action.ORDER, None, ISSUED.stored)


@pytest.mark.parametrize(("begin", "end", "renewal"), [(0, 90 * DAY, 60 * DAY), (-HOUR, 6 * MINUTE, 4 * MINUTE)])
def test_renewal_is_after_two_thirds_of_the_life_that_was_left(begin, end, renewal):
    assert decisions.renewal_time(now_ms=0, not_before_ms=begin, expires_at_ms=end) == renewal


def test_the_old_certificate_stays_while_its_renewal_fails():
    assert next_step(ISSUED, WANTED, ISSUERS, now_ms=DAY) == decisions.Step(ISSUED, wake_at_ms=60 * DAY)
    step = next_step(ISSUED, WANTED, ISSUERS, now_ms=60 * DAY)
    assert step.action is Action.ORDER
    assert fail(step.record, 60 * DAY).stored == ISSUED.stored


def test_a_recreated_ingress_gets_its_certificate_back_and_an_unused_one_is_forgotten():
    unused = next_step(ISSUED, None, ISSUERS, now_ms=DAY)
    assert next_step(unused.record, WANTED, ISSUERS, now_ms=2 * DAY) == decisions.Step(ISSUED, wake_at_ms=60 * DAY)
    assert next_step(unused.record, None, ISSUERS, now_ms=unused.wake_at_ms).record == NEW


@pytest.mark.parametrize(("served_by", "action"), [(("a",), Action.ADVANCE), ((), Action.WAIT), (("x",), Action.WAIT)])
def test_a_node_that_never_answers_only_delays_validation_if_another_does(served_by, action):
    record = replace(NEW, order=AcmeOrder(CA, "url", "token", "answer", served_by))
    assert next_step(record, WANTED, ISSUERS, now_ms=2 * MINUTE).action is action
    assert next_step(record, WANTED, ISSUERS, now_ms=MINUTE).wake_at_ms == 2 * MINUTE


def test_validation_waits_for_every_node_and_names_those_that_are_late():
    record = replace(NEW, order=AcmeOrder(CA, "url", "token", "answer", ("a",)))
    early, late = (next_step(record, WANTED, ISSUERS, now_ms=now_ms) for now_ms in (1, MINUTE))
    assert (early.action, early.record.problem, late.action) == (Action.WAIT, "", Action.WAIT)
    assert late.record.problem.endswith("not answered yet by b")
    step = next_step(late.record, WANTED, replace(ISSUERS, nodes=("a",)), now_ms=MINUTE)
    assert (step.action, step.record.problem) == (Action.ADVANCE, "")


@pytest.mark.parametrize(
    ("host", "changes", "problem"),
    [
        ("*.example.org", {}, "wildcard"),
        (HOST, {"directory_url": ""}, "not configured"),
        (HOST, {"terms_agreed": False}, "terms of service"),
        (HOST, {"nodes": ()}, "no ingress node"),
    ],
)
def test_no_order_is_placed_for_a_name_that_cannot_be_issued(host, changes, problem):
    step = next_step(HostCertificate(host), WANTED, replace(ISSUERS, **changes), now_ms=1)
    assert step.action is Action.WAIT
    assert problem in step.record.problem


@pytest.mark.parametrize(
    ("namespace", "secret"),
    [
        ("default", None),
        ("default", Secret(revision=8, expires_at_ms=5)),
        ("default", Secret(revision=8, audiences=("other",))),
        ("stranger", None),
    ],
)
def test_a_withdrawn_secret_or_that_of_a_former_owner_is_not_served(namespace, secret):
    record = HostCertificate(HOST, "default", "photos", "secret", StoredCertificate("secret", "default/tls@7"))
    step = next_step(record, Wanted(namespace, "photos", "secret", 0, "tls", secret), ISSUERS, now_ms=9)
    assert (step.action, step.record.stored) == (Action.WAIT, None)
    assert step.record.problem.startswith("secret tls ")


NAMES = FabricNames(
    frozenset({"coordinator.cloudless.local", "c1.lan", "*.api.lan"}),
    frozenset({"s3.home.lan"}),
    ("office.example.org",),
)


@pytest.mark.parametrize(
    "host",
    [
        *("coordinator.cloudless.local", "*.cloudless.local", "c1.lan", "x.api.lan", "*.api.lan", "10.0.0.1"),
        *(
            "s3.home.lan",
            "*.home.lan",
            "bucket.s3.home.lan",
            "*.s3.home.lan",
            "bank.example.com",
            "xoffice.example.org",
        ),
    ],
)
def test_the_fabrics_ca_refuses_and_withdraws_names_that_its_clients_trust_for_others(host):
    record = HostCertificate(host, stored=StoredCertificate("fabric", "root", renew_at_ms=DAY))
    step = next_step(record, replace(WANTED, issuer="fabric"), replace(ISSUERS, names=NAMES), now_ms=1)
    assert (step.action, step.record.stored) == (Action.WAIT, None)
    assert step.record.problem.startswith("the fabric's CA")


@pytest.mark.parametrize("host", ["web.cloudless.local", "web.home.lan", "*.apps.lan", "nas", "a.office.example.org"])
def test_the_fabrics_ca_signs_private_names(host):
    step = next_step(HostCertificate(host), replace(WANTED, issuer="fabric"), replace(ISSUERS, names=NAMES), now_ms=1)
    assert step.action is Action.SIGN
