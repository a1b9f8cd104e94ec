"""The checks of a login that a well-behaved provider cannot trigger."""

import asyncio

import jwt
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from cryptography.hazmat.primitives.asymmetric import ec

from cloudless.aio.clock import SystemClock
from cloudless.config import CoordinatorConfig, from_environment
from cloudless.config.oidc import OidcConfig, is_protected_url
from cloudless.coordinator.access.login import id_tokens, identity, limits, provider
from cloudless.coordinator.access.login.tickets import Tickets
from cloudless.errors import CloudlessError, InvalidArgument, ResourceExhausted, Unauthenticated

KEY, OTHER_KEY = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
JWK = jwt.algorithms.ECAlgorithm.to_jwk(KEY.public_key(), as_dict=True) | {"kid": "k"}
ISSUER = "https://id.invalid"
CLAIMS = {"iss": ISSUER, "aud": "fabric", "sub": "1", "iat": 1000, "exp": 2000, "nonce": "n"}


def signed(key=KEY, algorithm="ES256", **changes):
    claims = {name: value for name, value in (CLAIMS | changes).items() if value is not None}
    return jwt.encode(claims, key, algorithm, {"kid": "k"})


def validate(token, keys=({"kid": "k", "kty": "RSA"}, {"kid": "k", "kty": "EC", "x": 7}, JWK)):
    return id_tokens.validate(token, keys, issuer=ISSUER, client_id="fabric", nonce="n", now_ms=1_500_000)


@pytest.mark.parametrize("changes", [{}, {"aud": ["fabric", "b"], "azp": "fabric"}, {"exp": 1441, "iat": 1560}])
def test_a_good_token_passes(changes):
    assert validate(signed(**changes))["sub"] == "1"


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"key": None, "algorithm": "none"}, "algorithm"),
        ({"key": "s" * 32, "algorithm": "HS256"}, "algorithm"),
        ({"key": OTHER_KEY}, "no key"),
        ({"iss": ISSUER + "/"}, "issuer"),
        ({"aud": "fabrics"}, "audience"),
        ({"aud": ["fabric", "b"]}, "issued to None"),
        ({"azp": "b"}, "issued to 'b'"),
        ({"sub": None}, "subject"),
        ({"exp": 1440}, "expired"),
        ({"exp": None}, "exp is not a time"),
        ({"exp": float("inf")}, "exp is not a time"),
        ({"iat": 1561}, "not valid yet"),
        ({"nbf": 1561}, "not valid yet"),
        ({"nonce": None}, "nonce"),
        ({"nonce": "ñ"}, "nonce"),
    ],
)
def test_a_bad_token_is_refused(changes, cause):
    with pytest.raises(Unauthenticated, match=cause):
        validate(signed(**changes))


def test_damaged_tokens_and_keys_for_other_uses_are_refused():
    good = signed()
    for token in (None, 7, "", "\ud800", *(good[:at] + good[at + 1 :] for at in range(0, len(good), 7))):
        with pytest.raises(Unauthenticated):
            validate(token)
    with pytest.raises(Unauthenticated, match="no key"):
        validate(good, [JWK | {"use": "enc"}, JWK | {"alg": "ES384"}, JWK | {"kid": "other"}])


def test_settings_map_groups_to_roles():
    variables = {"CLOUDLESS_OIDC_ROLES": "a=operator@shop viewer,b=admin", "CLOUDLESS_OIDC_GROUPS_CLAIM": "realm.roles"}
    config = from_environment(CoordinatorConfig, variables).oidc
    bindings = identity.bindings_of({"realm": {"roles": ["a", {}, "B"]}}, config, actor="oidc/x")
    assert [(each.role, each.namespace) for each in bindings] == [("operator", "shop"), ("viewer", "*")]
    for name, value in (("ROLES", "a=root"), ("ROLES", "a=admin@"), ("ROLES", "a="), ("ISSUER", "http://id.invalid")):
        with pytest.raises(InvalidArgument):
            from_environment(CoordinatorConfig, {f"CLOUDLESS_OIDC_{name}": value})


def test_plain_http_is_only_for_a_provider_on_loopback():
    assert is_protected_url("http://[::1]:80/keys", issuer="http://localhost")
    assert not is_protected_url("http://127.0.0.1/keys", issuer=ISSUER)
    assert not any(map(is_protected_url, ("http://127.0.0.1@id.invalid", "file:///keys", "https://", "https://a:b", 1)))


def test_a_ticket_is_for_one_fabric_flow_and_time():
    tickets = Tickets(b"a" * 32)
    ticket = tickets.seal("device", {"a": "b"}, expires_at_ms=10)
    assert tickets.open("device", ticket, now_ms=9) == {"a": "b"}
    for opener, flow, text, now_ms in (
        (Tickets(b"b" * 32), "device", ticket, 9),
        (tickets, "browser", ticket, 9),
        (tickets, "device", ticket, 10),
        (tickets, "device", "é", 9),
    ):
        with pytest.raises(Unauthenticated):
            opener.open(flow, text, now_ms=now_ms)


class HandClock(SystemClock):
    ms = 0

    def monotonic_ms(self):
        return self.ms


def test_failures_use_up_the_limit_of_their_address():
    clock = HandClock()
    limit = limits.LoginLimit(clock)
    for _ in range(limits.BURST // limits.FAILURE_COST):
        with pytest.raises(Unauthenticated), limit.call("a"):
            raise Unauthenticated("no")
    with pytest.raises(ResourceExhausted, match="from a"), limit.call("a"):
        pass
    with limit.call("b"):
        clock.ms += limits.INTERVAL_MS
    with limit.call("a"):
        pass


@pytest.mark.parametrize(
    ("answer", "cause"),
    [
        ({"body": b" " * (provider.ANSWER_BYTES_MAX + 1)}, "more than"),
        ({"body": b"[" * 100_000}, "no JSON object"),
        ({"status": 302, "headers": {"Location": "/elsewhere"}}, "status 302"),
        ({"status": 503}, "cannot reach"),
        (None, "did not answer"),
    ],
)
async def test_answers_of_the_provider_are_bounded(answer, cause, monkeypatch):
    over = asyncio.Event()

    async def discovery(request):
        if answer is None:
            await over.wait()
        return web.Response(**answer or {})

    monkeypatch.setattr(provider, "TIMEOUT_S", 60 if answer else 0.05)
    app = web.Application()
    app.router.add_get("/.well-known/openid-configuration", discovery)
    async with TestServer(app) as server:
        config = OidcConfig(issuer=str(server.make_url("")), client_id="fabric")
        with pytest.raises(CloudlessError, match=cause):
            await provider.Provider(config, SystemClock()).keys()
        over.set()
