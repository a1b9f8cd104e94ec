"""Middlewares and conditions, from a manifest to the real HAProxy."""

from __future__ import annotations

import contextlib

import aiohttp

from cloudless.testing.network.ingress_node import LocalIngress, ask, routes_from, site
from cloudless.testing.waiting import eventually

ELSEWHERE = ["192.0.2.0/24"]
TEXT = "default-src 'self';  \"a\" \\ #${HOME} %[src] 100% é"


def stamp(value: str) -> dict[str, object]:
    return {"responseHeaders": {"set": {"X-Step": value, f"X-{value}": "1"}}}


async def test_headers_are_literal_and_responses_pass_the_steps_in_reverse(ingress: LocalIngress) -> None:
    request = {"set": {"X-Text": TEXT, "Host": "inner", "X-Empty": ""}, "add": {"X-List": "b"}, "remove": ["Cookie"]}
    hsts = {"set": {"Strict-Transport-Security": "max-age=1"}, "httpsOnly": True}
    steps = [stamp("outer"), {"check": "addresses"}, stamp("inner"), {"requestHeaders": request}]
    steps += [{"responseHeaders": {"remove": ["Server"], "set": {"X-Text": TEXT * 100}}}, {"responseHeaders": hsts}]
    await ingress.apply(
        *routes_from(site("x.test", *steps, trustedProxies=["127.0.0.1"]), site("y.test", *steps, allowFrom=ELSEWHERE))
    )
    answer = await ask(ingress.port, "x.test", "/", "X-Text: old", "X-List: a", "Cookie: a=b")
    seen = [answer.echo["headers"].get(name) for name in ("x-text", "host", "x-empty", "x-list", "cookie")]
    assert seen == [TEXT, "inner", "", "a, b", None]
    assert [answer.headers[name] for name in ("x-step", "x-inner", "x-text")] == ["outer", "1", TEXT * 100]
    assert not {"server", "strict-transport-security"} & answer.headers.keys()
    assert "strict-transport-security" in (await ask(ingress.port, "x.test", "/", "X-Forwarded-Proto: https")).headers
    refused = await ask(ingress.port, "y.test")
    assert (refused.status, "x-outer" in refused.headers, "x-inner" in refused.headers) == (403, True, False)


async def test_redirects(ingress: LocalIngress) -> None:
    bare = {"regex": r"^http://www\.(?P<name>[^/]+)/(.*)", "to": "https://${name}/$2$7#'$$", "permanent": True}
    dav = {"regex": r"/\.well-known/(card|cal)dav", "to": "/dav"}
    await ingress.apply(
        *routes_from(
            site("www.x.test", {"redirect": bare}),
            site("x.test", {"redirect": dav}, {"redirect": {"regex": "(.*)/same", "to": "$1/same"}}),
            site("scheme.test", {"redirect": {"scheme": "https"}}),
            site("fixed.test", {"redirect": {"to": "https://y.test/%20$1", "status": 303}}),
            {"rules": [{"host": "only.test"}], "middlewares": [{"redirect": dav}]},
        )
    )
    for method, host, target, *expected in (
        ("GET", "www.x.test", "/a%0d%0a?b=c", 301, "https://x.test/a%0d%0a?b=c#'$"),
        ("GET", "www.x.test", "/" + "a" * 8000, 301, f"https://x.test/{'a' * 8000}#'$"),
        ("POST", "www.x.test", "/", 308, "https://x.test/#'$"),
        ("GET", "x.test:81", "/.well-known/caldav?q", 302, "http://x.test:81/dav?q"),
        ("GET", "x.test", "/same", 200, None),
        ("GET", "x.test", "/" + "a" * 8000, 200, None),
        ("PUT", "scheme.test", "/a?b", 307, f"https://scheme.test:{ingress.https_port}/a?b"),
        ("GET", "fixed.test", "/a", 303, "https://y.test/%20$1"),
        ("GET", "only.test", "/", 404, None),
    ):
        answer = await ask(ingress.port, host, target, method=method)
        assert [answer.status, answer.headers.get("location")] == expected, (host, target[:50])


async def test_rewrites(ingress: LocalIngress) -> None:
    rewrites = {
        "strip": [{"stripPrefixes": ["/app", "/b/"]}],
        "chain": [{"stripPrefixes": ["/app"]}, {"addPrefix": "/pub%20lic"}],
        "match": [{"stripRegex": "/v[0-9]+"}],
        "regex": [{"regex": "^/api(/|$)(.*)", "to": "/$2"}],
        "fixed": [{"to": "/index"}],
    }
    await ingress.apply(*routes_from(*(site(host, *({"rewrite": x} for x in own)) for host, own in rewrites.items())))
    for host, target, *expected in (
        ("strip", "/app", "/", "/app"),
        ("strip", "/app/b/x//y?q=1", "/b/x//y?q=1", "/app"),
        ("strip", "/b/x", "/x", "/b/"),
        ("strip", "/other", "/other", None),
        ("chain", "/app/x?q", "/pub%20lic/x?q", "/app"),
        ("chain", "/../secret", "/pub%20lic/secret", None),
        ("match", "/v12/x", "/x", "/v12"),
        ("match", "/v12", "/", "/v12"),
        ("match", "/x/v12", "/x/v12", None),
        ("regex", "/api/a%2Fb?q", "/a%2Fb?q", None),
        ("regex", "/apis", "/apis", None),
        ("fixed", "/x?q", "/index?q", None),
    ):
        echo = (await ask(ingress.port, host, target)).echo
        assert [echo["target"], echo["headers"].get("x-forwarded-prefix")] == expected, (host, target)
    for target in ("/app../secret", "/app%2e%2e/secret", "/..%2Fsecret", "/app..;/secret"):
        assert (await ask(ingress.port, "chain", target)).status == 400, target


async def test_a_costly_search_is_refused_and_never_counts_as_a_mismatch(ingress: LocalIngress) -> None:
    """Without a bound, this search would take years."""
    costly = "^/(a+)+$|secret"
    guarded = site("y.test", rule={"when": [{"type": "path", "regex": costly}]}, allowFrom=ELSEWHERE)
    await ingress.apply(
        *routes_from(site("x.test", {"rewrite": {"regex": costly, "to": "/"}}), guarded, site("y.test"))
    )
    for host, short in (("x.test", 200), ("y.test", 403)):
        assert [(await ask(ingress.port, host, f"/{'a' * n}/secret")).status for n in (3, 90)] == [short, 400]


async def test_cors(ingress: LocalIngress) -> None:
    cors = {"allowOrigins": ["https://a.test"], "allowOriginRegexes": [r"^https://\w+\.b\.test$"], "maxAge": "1m"}
    cors |= {"allowMethods": ["GET", "PUT"], "allowHeaders": ["X-A"], "exposeHeaders": ["X-B"]}
    await ingress.apply(
        *routes_from(
            site("x.test", {"cors": {**cors, "allowCredentials": True}}),
            site("y.test", {"cors": {"allowOrigins": ["*"]}}),
        )
    )

    async def granted(host: str, origin: str, method: str) -> dict[str, str]:
        headers = f"Origin: {origin}", "Access-Control-Request-Method: PUT"
        answer = await ask(ingress.port, host, "/", *headers, method=method)
        assert (answer.status, bool(answer.echo)) == (200, method == "GET")
        names = (name for name in answer.headers if name.startswith(("access-", "vary")))
        return {name.removeprefix("access-control-"): answer.headers[name] for name in names}

    for origin, allowed in (("https://a.test", True), ("https://c.b.test", True), ("https://a.test.other", False)):
        both = {"allow-credentials": "true"} | ({"allow-origin": origin} if allowed else {})
        assert await granted("x.test", origin, "GET") == {**both, "expose-headers": "X-B", "vary": "Origin"}
        preflight = {"allow-methods": "GET,PUT", "allow-headers": "X-A", "max-age": "60"}
        assert await granted("x.test", origin, "OPTIONS") == both | preflight
    assert await granted("y.test", "https://any.test", "GET") == {"allow-origin": "*"}


async def test_compression(ingress: LocalIngress, client: aiohttp.ClientSession) -> None:
    css = {"compress": {"types": ["text/css"]}}
    await ingress.apply(*routes_from(site("x.test", {"compress": {}}, maxBodySize="1Mi"), site("y.test", css)))
    for host, accepted, used in (("x.test", "gzip", "gzip"), ("x.test", "identity", None), ("y.test", "gzip", None)):
        async with client.get(ingress.url, headers={"Host": host, "Accept-Encoding": accepted}) as answer:
            assert (answer.headers.get("Content-Encoding"), (await answer.json())["name"]) == (used, "a")


async def test_a_rate_limit_is_a_token_bucket_for_each_key(ingress: LocalIngress) -> None:
    hourly = {"requests": 1, "period": "1h", "burst": 2}
    await ingress.apply(
        *routes_from(
            site("x.test", {"rateLimit": hourly}, trustedProxies=["127.0.0.1"]),
            site("y.test", {"rateLimit": {**hourly, "by": "header:X-Key"}}),
            site("z.test", {"rateLimit": {"requests": 10, "burst": 1}}),
        )
    )
    for host, header in (
        *(("x.test", f"X-Forwarded-For: {address}") for address in ("192.0.2.1", "192.0.2.2", "2001:db8::1")),
        *(("y.test", header) for header in ("X-Key: a", "X-Key: b", "X-Other: c")),
    ):
        answers = [await ask(ingress.port, host, "/", header) for _ in range(4)]
        assert [each.status for each in answers] == [200, 200, 429, 429], header
        assert 3000 < int(answers[-1].headers["retry-after"]) <= 3600
    for _ in range(3):  # refused requests take no tokens, so asking without a pause succeeds
        await eventually(lambda: ask(ingress.port, "z.test"), lambda answer: answer.status == 200, poll_s=0)


async def test_requests_in_flight_are_limited(ingress: LocalIngress, client: aiohttp.ClientSession) -> None:
    await ingress.apply(*routes_from(*(site(host, {"inFlightLimit": {"requests": 2}}) for host in "xy")))
    async with contextlib.AsyncExitStack() as stack:
        for _ in range(2):
            await stack.enter_async_context(client.ws_connect(ingress.url, headers={"Host": "x"}))
        assert [(await ask(ingress.port, host)).status for host in "xy"] == [429, 200]
    await eventually(lambda: ask(ingress.port, "x"), lambda answer: answer.status == 200)


async def test_conditions_and_priorities_select_the_route(ingress: LocalIngress) -> None:
    def rule(path: str, *when: dict[str, object], **more: object) -> dict[str, object]:
        return {"host": "*.x.test", "path": path, "service": "b", "when": when, **more}

    rules = [
        rule("/", service="a"),
        rule("/method", {"type": "method", "values": ["put", "POST"]}, {"type": "header", "name": "X-A"}),
        rule("/header", {"type": "header", "name": "X-A", "values": [TEXT, "-i"]}),
        rule("/not", {"type": "header", "name": "X-A", "regex": "(?i)^bot", "negate": True}),
        rule("/query", {"type": "query", "name": "v", "values": ["a b"]}, {"type": "query", "name": "flag"}),
        rule("/near", {"type": "client", "values": ["127.0.0.0/8"]}, {"type": "scheme", "values": ["http"]}),
        rule("/far", {"type": "client", "values": [*ELSEWHERE, "::/0"]}),
        rule("/host", {"type": "host", "regex": r"^w+\."}),
        rule("/", {"type": "path", "regex": r"\.php$"}, service="c", priority=1),
    ]
    await ingress.apply(*routes_from({"rules": rules}))
    for service, method, target, *headers in (
        ("b", "PUT", "/method", "X-A: 1"),
        ("a", "GET", "/method", "X-A: 1"),
        ("a", "PUT", "/method"),
        ("b", "GET", "/header", f"X-A: {TEXT}"),
        ("a", "GET", "/header", "X-A: other"),
        ("b", "GET", "/not"),
        ("a", "GET", "/not", "X-A: Bot"),
        ("b", "GET", "/query?flag&v=a+b"),
        ("a", "GET", "/query?flags&v=a+b"),
        ("b", "GET", "/near"),
        ("a", "GET", "/nearby"),
        ("a", "GET", "/far"),
        ("b", "GET", "/host"),
        ("c", "GET", "/near/x.ph%70"),
    ):
        answer = await ask(ingress.port, "www.x.test", target, *headers, method=method)
        assert answer.echo.get("name") == service, (method, target, headers)


async def test_a_route_with_an_unknown_field_is_closed(ingress: LocalIngress) -> None:
    newer, plain = routes_from(site("x.test", {"compress": {}}), site("y.test"))
    assert (newer.protocol, plain.protocol) == ("strict+http", "http")  # older agents refuse an unknown protocol
    newer.middlewares[0].compress.MergeFromString(b"\xf8\x7f\x01")  # field 2047
    await ingress.apply(newer, plain)
    assert [(await ask(ingress.port, host)).status for host in ("x.test", "y.test")] == [503, 200]
    assert "upgrade the agent" in ingress.report.rejected[0].message
