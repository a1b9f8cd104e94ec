"""Answers of a CA that Debian's Pebble never gives: ended orders, and renewal information."""

import asyncio
import base64
import json
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from cloudless.aio.clock import SystemClock
from cloudless.config.acme import AcmeConfig
from cloudless.coordinator.network.ingress.issuance import renewal_info
from cloudless.coordinator.network.ingress.issuance.acme_client import AcmeClient, AcmeFailure
from cloudless.coordinator.network.ingress.issuance.renewal_info import RenewalInfo
from cloudless.core.access.certificate import StoredCertificate
from cloudless.core.replacing import replace
from cloudless.identity.keys import key_pem, new_private_key

HOST, KEY, DAY = "a.example.org", key_pem(new_private_key()), 86_400_000
WINDOW = {"start": "1970-01-02T00:00:00Z", "end": "1970-01-03T01:00:00.000000001+01:00"}
STORED = StoredCertificate("acme", "ca", "01", 0, 91 * DAY, 61 * DAY)


@pytest.fixture
async def ca():
    async def handle(request):
        headers = {"Replay-Nonce": "AAAA", "Location": f"{url}/order", "Retry-After": "7200"}
        if request.path == "/newOrder":
            orders.append(json.loads(base64.urlsafe_b64decode((await request.json())["payload"] + "==")))
            if "replaces" in orders[-1]:
                problem = {"type": "urn:ietf:params:acme:error:alreadyReplaced"}
                return web.json_response(problem, status=409, headers={"Replay-Nonce": "AAAA"})
        if request.path not in answers:
            return web.Response(status=404, text="<h1>Not found</h1>")
        return web.json_response(answers[request.path], headers=headers)

    async with RawTestServer(handle, host="127.0.0.1") as server:
        url, orders = f"http://127.0.0.1:{server.port}", []
        directory = {name: f"{url}/{name}" for name in ("newNonce", "newAccount", "newOrder", "renewalInfo")}
        answers = {"/": directory, "/newNonce": {}, "/newAccount": {}, "/newOrder": {"authorizations": []}}
        client = AcmeClient(AcmeConfig(f"{url}/", True), KEY, SystemClock())
        yield SimpleNamespace(url=url, answers=answers, orders=orders, client=client)


@pytest.mark.parametrize(
    ("order", "authorization"),
    [("invalid", "expired"), ("invalid", None), ("expired", None), (None, None)]
    + [("pending", each) for each in ("expired", "deactivated", "revoked", "invalid", None)],
)
async def test_an_order_that_cannot_succeed_is_given_up(ca, order, authorization):
    if order:
        ca.answers["/order"] = {"status": order, "authorizations": [f"{ca.url}/authorization"]}
    if authorization:
        ca.answers["/authorization"] = {"status": authorization, "challenges": []}
    with pytest.raises(AcmeFailure) as raised:
        await asyncio.to_thread(ca.client.advance, f"{ca.url}/order", HOST, KEY)
    assert raised.value.order_lost


async def test_renewal_information_is_used_only_where_the_ca_offers_it(ca):
    ca.answers["/renewalInfo/id"] = {"suggestedWindow": WINDOW}
    assert await asyncio.to_thread(ca.client.renewal, "id") == RenewalInfo((DAY, 2 * DAY), 7_200_000)
    await asyncio.to_thread(ca.client.order, HOST, KEY, replaces="id")
    del ca.answers["/"]["renewalInfo"]
    assert await asyncio.to_thread(ca.client.renewal, "id") == RenewalInfo()
    await asyncio.to_thread(ca.client.order, HOST, KEY, replaces="id")
    assert [each.get("replaces") for each in ca.orders] == ["id", None, None]


@pytest.mark.parametrize(
    "window", [None, [], {}, *(WINDOW | {"end": end} for end in (7, "", "1971-01-01", WINDOW["start"]))]
)
def test_a_malformed_window_suggests_nothing(window):
    assert renewal_info.parse({"suggestedWindow": window}, retry_after_ms=1) == RenewalInfo()


@pytest.mark.parametrize(
    ("window", "is_new", "days"),
    [((10, 12), True, {10, 11}), ((-2, -1), False, {1}), ((-2, -1), True, {61}), ((95, 99), False, {82})],
)
def test_renewals_spread_over_the_window_but_neither_loop_nor_come_too_late(window, is_new, days):
    def moved(stored):
        return renewal_info.rescheduled(
            stored, RenewalInfo((window[0] * DAY, window[1] * DAY)), is_new=is_new, now_ms=DAY
        )

    after = [moved(replace(STORED, serial=f"{serial:x}")) for serial in range(50)]
    assert {each.renew_at_ms // DAY for each in after} == days
    assert all(moved(each) == each and renewal_info.issue_time(each) == DAY for each in after)
