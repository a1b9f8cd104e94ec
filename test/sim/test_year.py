"""A year of default settings needs no admin, and the simulation notices each default or rule that would."""

from unittest import mock

import pytest

from cloudless.agent.core import leases
from cloudless.discovery import calls
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.credentials import Credentials
from cloudless.testing.sim_year.scenario import run_seed

EARLY = 522  # a seed whose outage, long absences and theft come early, so that the failing runs are short


def test_a_year_of_default_settings_needs_no_admin():
    outcome = run_seed(EARLY)
    assert outcome.violation == ""
    counts = dict(outcome.counts)
    assert counts["events security.readmitted"] > 40
    assert (counts["address changes"], counts["removed devices refused"]) == (6, 1)


@pytest.mark.parametrize(
    ("earlier", "found"),
    [
        ({"node_readmission_window_ms": 0}, "needs an admin: NotReissuable"),
        ({"user_readmission_window_ms": 0}, "the user needs an admin"),
        ({"lease_duration_ms": 24 * 3_600_000}, "the sole copy of"),
    ],
)
def test_each_default_of_the_last_release_fails(earlier, found):
    assert found in run_seed(EARLY, **earlier).violation


@pytest.mark.soak
@pytest.mark.parametrize(
    ("owner", "name", "broken", "found"),
    [
        (Credentials, "predates", lambda *_: False, "refuses"),
        (calls, "to_call", lambda *_, **__: [], "vps needs an admin: CoordinatorUnreachable"),
        (CertificateAuthority, "issuing_is_due", lambda _: False, "expired"),
        (leases, "of_removed_node", lambda lease: lease, "a removed device keeps running"),
    ],
)
def test_a_known_bug_is_caught(owner, name, broken, found):
    with mock.patch.object(owner, name, broken):
        assert found in run_seed(EARLY).violation
