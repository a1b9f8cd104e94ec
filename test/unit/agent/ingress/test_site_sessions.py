"""How long a node believes a coordinator's answer about a session."""

import asyncio

import pytest

from cloudless.agent.ingress.auth.sessions import ANONYMOUS_CALLS_MAX, FRESH_MS, GRACE_MS, Sessions, Visit
from cloudless.api.v1.site_pb2 import CheckSiteSessionResponse
from cloudless.errors import ResourceExhausted, Unavailable

VISIT = Visit("https://wiki.test", "shop/wiki", "id_secret")


class Coordinator:
    def __init__(self):
        self.now_ms, self.calls, self.user, self.reachable = 0, 0, "ada", True
        self.sessions = Sessions(self.call, lambda: self.now_ms)

    async def call(self, _method, _request):
        self.calls += 1
        await asyncio.sleep(0)
        if not self.reachable:
            raise Unavailable("no coordinator is connected")
        return CheckSiteSessionResponse(user=self.user, admitted=bool(self.user))


@pytest.fixture
async def fabric(monkeypatch):
    """Has confirmed the session once, at time 0."""
    monkeypatch.setattr("cloudless.agent.ingress.auth.sessions._PATIENCE_S", 600)
    coordinator = Coordinator()
    await asyncio.gather(*(coordinator.sessions.check(VISIT) for _ in range(100)))
    assert coordinator.calls == 1
    return coordinator


async def test_a_revoked_session_ends_and_an_outage_does_not_bring_it_back(fabric):
    fabric.user, fabric.now_ms = "", FRESH_MS
    assert not (await fabric.sessions.check(VISIT)).admitted
    fabric.reachable = False
    with pytest.raises(Unavailable):
        await fabric.sessions.check(VISIT)


async def test_a_session_outlasts_only_a_short_outage_and_only_where_it_was_checked(fabric):
    fabric.reachable, fabric.now_ms = False, GRACE_MS - 1
    assert (await fabric.sessions.check(VISIT)).admitted
    with pytest.raises(Unavailable):
        await fabric.sessions.check(VISIT._replace(ingress="shop/admin"))
    fabric.now_ms = GRACE_MS
    with pytest.raises(Unavailable):
        await fabric.sessions.check(VISIT)


async def test_many_unknown_sessions_do_not_keep_a_known_one_out(fabric):
    fabric.now_ms = GRACE_MS
    unknown = (VISIT._replace(session=str(number)) for number in range(ANONYMOUS_CALLS_MAX + 1))
    *_, surplus, known = await asyncio.gather(*map(fabric.sessions.check, (*unknown, VISIT)), return_exceptions=True)
    assert isinstance(surplus, ResourceExhausted)
    assert known.admitted
