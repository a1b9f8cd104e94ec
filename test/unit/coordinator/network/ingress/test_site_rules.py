"""Who a login admits, what its session is good for, and which ingresses are refused."""

import pytest

from cloudless.coordinator.access.api_tokens import issuing
from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken
from cloudless.coordinator.access.login.site_sessions import secret_sha256, session_of
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.coordinator.network.ingress.table import routes_message
from cloudless.core.spec import Metadata
from cloudless.errors import Unauthenticated
from cloudless.resources.ingress.authentication import IngressForwardAuth, IngressLogin, admits
from cloudless.resources.ingress.model import IngressBackend, IngressRule, IngressSpec
from cloudless.resources.ingress.validation import validate_ingress

ORIGIN = "https://wiki"
RULES = (IngressRule("wiki.test", service="wiki"),)
LOGIN = IngressLogin(users=("Kim@example.org", "*@staff.example.org"), groups=("family",))
CHECK = IngressForwardAuth("http://auth/")


def test_a_session_is_valid_at_its_origin_until_it_expires_and_never_for_the_api():
    command = CreateApiToken(ApiToken("id", "oidc/ada", secret_sha256=secret_sha256("s", origin=ORIGIN)), 500)
    entry = log_entry.encode(log_entry.Entry(schemas.SCHEMA, "", 1000, "node/edge", command))
    state = machine.apply(State.empty("fabric.example"), entry, index=1, term=1).state
    assert session_of(state, "id_s", origin=ORIGIN, now_ms=1499).owner == "oidc/ada"
    for text, origin, now_ms in (("id_s", ORIGIN, 1500), ("id_t", ORIGIN, 1000), ("id_s", "http://wiki", 1000)):
        assert session_of(state, text, origin=origin, now_ms=now_ms) is None
    for bearer in ("clt_id_s", f"clt_id_site.{ORIGIN} s"):
        with pytest.raises(Unauthenticated):
            issuing.verify(state, bearer, 1000)


@pytest.mark.parametrize(
    ("user", "groups", "by_email", "expected"),
    [
        ("kim@example.org", (), True, True),
        ("\N{KELVIN SIGN}im@example.org", (), True, False),
        ("bob@staff.example.org", (), True, True),
        ("bob@staff.example.org", (), False, False),
        ("*@staff.example.org", (), False, False),
        ("bob@notstaff.example.org", (), True, False),
        ("bob@staff.example.org@example.net", (), True, False),
        ("bob", ("family",), False, True),
        ("family", ("Family",), False, False),
    ],
)
def test_who_is_admitted(user, groups, by_email, expected):
    assert admits(LOGIN, user, groups, by_email=by_email) is expected


@pytest.mark.parametrize(
    ("fields", "path"),
    [
        ({"login": IngressLogin()}, "login"),
        ({"login": IngressLogin(users=("*",))}, "login.users[0]"),
        ({"login": LOGIN, "rules": (IngressRule(service="wiki"),)}, "login"),
        ({"login": LOGIN, "forward_auth": CHECK}, "login"),
        (
            {"forward_auth": CHECK, "rules": (IngressRule("a.test", service="a", protocol="passthrough"),)},
            "forwardAuth",
        ),
        *(
            ({"forward_auth": IngressForwardAuth(url)}, "forwardAuth.url")
            for url in ("", "http://192.0.2.1/", "http://localhost/", "http://[::1]/", "http://a:b@c/", "http://a/$x")
        ),
        ({"forward_auth": IngressForwardAuth("http://a", sign_in_url="/a\nb")}, "forwardAuth.signInUrl"),
        ({"console": True}, "rules[0]"),
        ({"console": True, "rules": (IngressRule("a.test"),), "forward_auth": CHECK}, "forwardAuth"),
    ],
)
def test_what_is_refused(fields, path):
    violations = validate_ingress(Metadata("wiki", "shop"), IngressSpec(**{"rules": RULES, **fields}))
    assert f"spec.{path}" in {each.path for each in violations}


@pytest.mark.parametrize("fields", [{"login": LOGIN}, {"forward_auth": CHECK}])
def test_neither_an_older_agent_nor_an_unknown_host_avoids_the_check(fields):
    beside = IngressSpec((IngressRule("open.test", service="wiki"),), IngressBackend("wiki"))
    routes = routes_message({("shop", "wiki"): IngressSpec(RULES, **fields), ("shop", "open"): beside})
    assert {route.host: route.protocol for route in routes} == {"open.test": "http", "wiki.test": "strict+http"}
