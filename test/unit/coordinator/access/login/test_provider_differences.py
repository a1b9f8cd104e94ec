"""Logins at providers that read the standards differently."""

from urllib.parse import parse_qs, urlsplit

import grpc
import pytest

from cloudless.api.v1 import login_pb2 as pb
from cloudless.api.v1.login_pb2_grpc import LoginServiceStub
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.fakes.oidc_issuer import USER, running_issuer

UNVERIFIED = {"email": USER["email"], "groups": ["dev"]}


@pytest.fixture
async def login(tmp_path):
    (tmp_path / "secret").write_text("secret")
    client = {"oidc__client_id": "fabric", "oidc__client_secret_file": tmp_path / "secret"}
    async with (
        running_issuer() as issuer,
        running_coordinator(tmp_path, oidc__issuer=issuer.url, oidc__roles={"dev": "viewer"}, **client) as c,
        c.channel() as channel,
    ):
        yield issuer, LoginServiceStub(channel)


async def by_device_code(stub):
    started = await stub.StartDeviceLogin(pb.StartDeviceLoginRequest())
    return (await stub.PollDeviceLogin(pb.PollDeviceLoginRequest(login=started.login))).result.token.owner


@pytest.mark.parametrize(
    "behaviour",
    [
        pytest.param({"client_id_in_body": False, "id_claims": UNVERIFIED, "user_info": USER}, id="okta"),
        pytest.param({"client_id_in_body": True, "id_claims": UNVERIFIED | {"xms_edov": True}}, id="entra"),
        pytest.param({"requires_pkce": True}, id="keycloak"),
        pytest.param({"id_claims": {}, "user_info": USER}, id="authelia"),
    ],
)
async def test_both_flows_log_in(login, behaviour):
    issuer, stub = login
    vars(issuer).update(behaviour)
    assert await by_device_code(stub) == "oidc/ada@example.com"
    started = await stub.StartBrowserLogin(pb.StartBrowserLoginRequest(redirect_uri="http://127.0.0.1:1/callback"))
    query = parse_qs(urlsplit(started.authorization_url).query)
    issuer.id_claims, issuer.challenge = issuer.id_claims | {"nonce": query["nonce"][0]}, query["code_challenge"][0]
    finish = pb.FinishBrowserLoginRequest(login=started.login, code="c", state=started.state)
    assert (await stub.FinishBrowserLogin(finish)).result.token.owner == "oidc/ada@example.com"


async def test_an_address_counts_only_with_its_own_verification(login):
    issuer, stub = login
    for id_claims, user_info, refusal in (
        (UNVERIFIED, {}, "does not state"),
        (UNVERIFIED | {"xms_edov": False}, USER, "has not verified"),
        (UNVERIFIED, USER | {"email": "eve@example.com"}, "does not state"),
        ({"email_verified": True}, UNVERIFIED, "does not state"),
        ({}, USER | {"sub": "2"}, "another user"),
    ):
        issuer.id_claims, issuer.user_info = id_claims, user_info
        with pytest.raises(grpc.RpcError, match=refusal):
            await by_device_code(stub)
