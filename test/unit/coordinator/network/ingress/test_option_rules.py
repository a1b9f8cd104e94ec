"""Options that the proxy could not honour are refused when they are written."""

from __future__ import annotations

import pytest

from cloudless.coordinator.network.ingress.shares import check_shares
from cloudless.errors import ResourceExhausted
from cloudless.resources.ingress.hosts import tls_of
from cloudless.testing.network.ingress_node import parsed, routes_from, site

THROUGH = {"protocol": "passthrough"}
BAD_REGEXES = (
    "(?=a)",
    r"(a)\1",
    "(*ACCEPT)",
    "a)(b",
    "a++",
    "[z-a]",
    "[a",
    "a{999}",
    "é",
    "a" * 513,
    "(" * 99 + ")" * 99,
)


@pytest.mark.parametrize(
    ("spec", "said"),
    [
        *((site("x", {"rewrite": {"regex": regex}}), "regular expression cannot be used") for regex in BAD_REGEXES),
        (site("x", {"rewrite": {"regex": "(a)" * 10, "to": "${10}"}}), "first 9 groups"),
        (site("x", {"rewrite": {"to": "/a HTTP/1.1"}}), "not a path"),
        (site("x", {"compress": {}, "cors": {}}), "exactly one thing"),
        (site("x", {"requestHeaders": {"set": {"A": "b\r\nC: d"}}}), "one line"),
        (site("x", {"requestHeaders": {"remove": ["Content-Length"]}}), "delimits the body"),
        (site("x", {"responseHeaders": {"add": {"A b": "c"}}}), "not a name"),
        (site("x", *[{"responseHeaders": {"add": {"A": "b" * 5000}}}] * 2), "bytes of headers"),
        (site("x", {"redirect": {"to": "/", "status": 200}}), "not a redirect"),
        (site("x", {"redirect": {}}), "not a URL"),
        (site("x", {"rateLimit": {"burst": 1}}), "out of range"),
        (site("x", *[{"check": "credentials"}] * 2), "2 checks"),
        (site("x", *[{"inFlightLimit": {"requests": 1}}] * 2), "2 in-flight limits"),
        (site("x", {"cors": {"allowOriginRegexes": [""]}}), "not one word"),
        (site("x", trustedProxies=["cloudflare"]), "not an address"),
        (site("x", backendTls={"ca": "ca.pem"}), "not a list of certificates"),
        (site("x", rule={"when": [{"type": "method"}]}), "tested by name"),
        (site("x", rule={**THROUGH, "path": "/a"}), "host alone"),
        (site("x", rule=THROUGH, basicAuth={"secret": "users"}), "cannot honour the option for basic auth"),
    ],
)
def test_invalid_options(spec, said):
    (problem,) = parsed(spec).problems
    assert said in problem.message


def test_no_certificate_is_ordered_for_passthrough():
    assert tls_of(parsed(site("x.example.org", rule=THROUGH)).documents[0].spec)["x.example.org"].issuer == "none"


def test_an_agent_without_priorities_serves_no_route_of_their_host():
    routes = routes_from(site("x", rule={"priority": 1}), site("x", rule={"path": "/a"}), site("y"))
    assert [each.protocol for each in routes] == ["strict+http", "strict+http", "http"]


def test_the_options_of_a_namespace_are_limited_over_all_its_rules():
    rules = [{"host": "x", "path": f"/{number}", "service": "a"} for number in range(300)]
    spec = parsed({"rules": rules, "middlewares": [{"responseHeaders": {"set": {"A": "b" * 8000}}}]}).documents[0].spec
    for key in (("shop", "one"), ("blog", "two")):
        check_shares({("shop", "one"): spec}, key, spec)
    with pytest.raises(ResourceExhausted, match="middlewares and conditions"):
        check_shares({("shop", "one"): spec}, ("shop", "two"), spec)
