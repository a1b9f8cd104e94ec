from itertools import combinations, product

import pytest

from cloudless.coordinator.access.api_tokens import state as tokens
from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken
from cloudless.coordinator.access.core import rbac
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.core.model import Role, RoleBinding, User
from cloudless.observe import log

VIEWER = (RoleBinding(Role.VIEWER, "shop"),)
ROLES = (Role.VIEWER, Role.OPERATOR, Role.ADMIN)


class Log:
    def __init__(self):
        self.state, self.index = State.empty("fabric.example").with_user(User("ann", VIEWER)), 0

    def create(self, token_id, owner="user/ann", *, at_ms=1000):
        self.index += 1
        command = CreateApiToken(ApiToken(token_id, owner, "", VIEWER, "00"), 500)
        entry = log_entry.encode(log_entry.Entry(schemas.SCHEMA, "", at_ms, owner, command))
        applied = machine.apply(self.state, entry, index=self.index, term=1)
        self.state = applied.state
        return applied.result.reason

    @property
    def ids(self):
        return sorted(token.id for token in self.state.table(ApiToken).values())


@pytest.fixture
def small(monkeypatch):
    monkeypatch.setattr(tokens, "TOKENS_PER_OWNER_MAX", 2)
    monkeypatch.setattr(tokens, "TOKENS_MAX", 3)
    return Log()


def test_tokens_are_bounded_and_expired_ones_make_room(small):
    assert [small.create(each) for each in "abc"] == ["", "", "TooManyApiTokens"]
    assert [small.create(each, f"oidc/{each}") for each in "de"] == ["", "TooManyApiTokens"]
    assert small.create("f", at_ms=1500) == ""
    assert small.ids == ["f"]


def test_a_login_at_the_limit_replaces_the_oldest(small):
    assert [small.create(each, "oidc/bob") for each in "cba"] == ["", "", ""]
    assert small.ids == ["a", "b"]


def test_limited_bindings_grant_exactly_what_both_sides_grant():
    single = [RoleBinding(role, namespace) for role, namespace in product(ROLES, ("a", "b", "*"))]
    sets = [each for size in range(3) for each in combinations(single, size)]
    for one, other in product(sets, sets):
        common = rbac.limited(one, other)
        for asked in product(ROLES, ("a", "c", "*")):
            assert rbac.grants(common, *asked) == (rbac.grants(one, *asked) and rbac.grants(other, *asked))


@pytest.mark.parametrize("token", ["clt_0123456789ab_" + "5e" * 32, "cls_web-x7k2p_1767225600000_" + "5e" * 32])
def test_the_log_redacts_tokens(token):
    assert log.redact(None, "", {"cause": f"sent {token} twice"}) == {"cause": "sent [redacted] twice"}
