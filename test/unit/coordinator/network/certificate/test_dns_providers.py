"""Changes through dns-lexicon, against a mock of PowerDNS's API."""

import re
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from cloudless.coordinator.network.ingress.issuance.dns01 import lexicon_providers, updater
from cloudless.coordinator.network.ingress.issuance.dns01.change import Change
from cloudless.coordinator.network.ingress.issuance.dns01.solver import run_updater

NAME, ZONES = "_acme-challenge.home.example.org", ["home.example.org", "example.org"]


@pytest.mark.slow
async def test_values_are_added_and_removed_in_the_zone_that_the_provider_has(monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    zone = {"kind": "Native", "rrsets": []}

    async def handle(request):
        if request.headers["X-API-Key"] != "right":
            return web.Response(status=401, reason=f"Bad key {request.headers['X-API-Key']}")
        if not request.path.endswith("/zones/example.org."):
            return web.Response(status=404)
        zone.update(await request.json())
        return web.json_response(zone)

    async with RawTestServer(handle, host="127.0.0.1") as server:
        options = {"provider": "powerdns", "pdns_server": f"http://127.0.0.1:{server.port}", "auth_token": "right"}
        for add, value in ((True, "apex"), (True, "wildcard"), (False, "wildcard")):
            assert await run_updater(Change(add, NAME, value, ZONES, options)) == ""
        (found,) = zone["rrsets"]
        assert (found["name"], [each["content"] for each in found["records"]]) == (f"{NAME}.", ['"apex"'])
        cause = await run_updater(Change(True, NAME, "v", ZONES, options | {"auth_token": "wrong"}))
        assert cause == "HTTPError: 401 Client Error: Bad key [hidden] for url: [URL]"


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({}, "must name a supported provider"),
        ({"provider": "cloudfare"}, "such as cloudflare"),
        ({"provider": "localzone"}, "must name a supported provider"),
        ({"provider": "powerdns", "API_KEY": "abc"}, "unknown key API_KEY; this provider takes auth_token"),
        ({"provider": "rfc2136"}, "lacks server, tsig_key, tsig_secret"),
    ],
)
def test_a_mistake_in_the_secret_is_named(options, cause):
    assert cause in updater.apply(Change(True, NAME, "v", ZONES, options))


def test_encoded_and_derived_credentials_are_hidden():
    text = f"with url: /update?session=1 for a%2Bb+c and {'f' * 40}"
    assert updater.redacted(text, {"auth_token": "a+b c"}) == "with url: [URL] for [hidden] and [hidden]"


@pytest.mark.slow
def test_the_documented_providers_take_the_documented_keys():
    page = (Path(__file__).parents[5] / "docs/certificates.md").read_text()
    rows = page.partition("| `provider` |")[2].partition("\n| `rfc2136`")[0].splitlines()[2:]
    assert rows
    for row in rows:
        names, keys = (re.findall(r"`(\w+)`", cell) for cell in row.split("|")[1:3])
        for name in names:
            assert {*keys} <= lexicon_providers.options_of(lexicon_providers.provider_class(name)).keys(), name
