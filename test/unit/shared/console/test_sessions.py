import pytest

from cloudless.console import sessions

SECRET = bytes(range(32))
SEALED = "f81vhccHMRhpwbsh2BOvJdU2KCet-hECWjR8RfO9wYtMmOHhsJ4"


def test_a_cookie_of_this_format_opens_only_with_its_secret_purpose_and_csrf_token():
    assert sessions.unseal(SECRET, "session", "csrf", SEALED) == "credential"
    assert sessions.unseal(bytes(32), "session", "csrf", SEALED) is None
    assert sessions.unseal(SECRET, "download", "csrf", SEALED) is None
    assert sessions.unseal(SECRET, "session", "", SEALED) is None


@pytest.mark.parametrize("text", ["", "A", "é", "\udcff", "=" * 9, SEALED[:-2], SEALED[::-1]])
def test_malformed_cookie_is_rejected(text):
    assert sessions.unseal(SECRET, "session", text, text) is None
