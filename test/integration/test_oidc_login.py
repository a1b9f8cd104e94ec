"""Login against a real OpenID provider."""

import asyncio
import contextlib
import hashlib
import json
import re
import ssl
from urllib.parse import parse_qsl, urlsplit

import aiohttp
import httpx
import pytest

from cloudless import contexts
from cloudless.ctl.app import App
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.fixtures.oidc import CLIENT_SECRET, CONSOLE, running_oidc_provider
from cloudless.testing.waiting import eventually

pytestmark = pytest.mark.xdist_group("oidc")


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with running_oidc_provider(tmp_path_factory.mktemp("oidc")) as provider:
        yield provider


@pytest.fixture
def provider(running):
    running.configure()
    return running


@contextlib.asynccontextmanager
async def fabric(tmp_path, provider, **changes):
    (tmp_path / "secret").write_text(CLIENT_SECRET + "\n")
    settings = {
        "issuer": provider.issuer,
        "client_id": "fabric",
        "client_secret_file": tmp_path / "secret",
        "roles": {"dev": "operator@shop"},
        "redirect_uris": (CONSOLE,),
    }
    named = {f"oidc__{name}": value for name, value in (settings | changes).items() if value is not None}
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0", **named) as coordinator:
        yield coordinator


@pytest.fixture
def user(provider, monkeypatch):
    """Opens each link that cloudlessctl prints, and logs in as `user.account`."""

    class User:
        account = "ada"

    async def browse(link):
        if redirect := await asyncio.to_thread(provider.log_in, link, User.account):
            async with httpx.AsyncClient(trust_env=False, timeout=60) as browser:
                assert (await browser.get(redirect)).status_code == 200

    async def run(config, *arguments):
        links, note = [], App.note

        def watched(app, text):
            note(app, text)
            links.extend(re.findall(r"Open (\S+)", text))

        monkeypatch.setattr(App, "note", watched)
        command = asyncio.create_task(in_thread(config, "login", *arguments))
        await eventually(lambda: links or command.done() or None, what="a link")
        monkeypatch.undo()
        for link in links:
            await browse(link)
        return await command

    User.logs_in = staticmethod(run)
    return User


async def console(coordinator, provider, account="ada", **altered):
    """Logs in over HTTP without a client certificate, as a web application does. Returns the last answer."""
    tls = ssl.create_default_context(cadata=coordinator.admin.bundle_pem.decode())
    async with coordinator.http(tls=tls) as http:
        started = await (await http.post("/v1/login/browser", json={"redirectUri": CONSOLE})).json()
        if "authorizationUrl" not in started:
            return json.dumps(started)
        redirect = await asyncio.to_thread(provider.log_in, started["authorizationUrl"], account)
    given = dict(parse_qsl(urlsplit(redirect).query)) | {"login": started["login"]} | altered
    async with coordinator.http(tls=tls) as http:
        answer: aiohttp.ClientResponse = await http.post("/v1/login/browser:finish", json=given)
        return await answer.text()


async def test_device_login_from_first_contact_to_logout(tmp_path, provider, user):
    async with fabric(tmp_path, provider) as coordinator:
        config, root = tmp_path / "new" / "config.yaml", coordinator.admin.bundle_pem.decode()
        wrong = await user.logs_in(config, coordinator.api_address, "--ca-hash", "0" * 64)
        assert "does not have the root certificate" in wrong.err
        pin = hashlib.sha256(ssl.PEM_cert_to_DER_cert(root)).hexdigest()
        done = await user.logs_in(config, coordinator.api_address, "--ca-hash", f"sha256:{pin}")
        assert "Logged in as oidc/ada@example.com" in done.out, done.err
        assert (await in_thread(config, "get", "workloads")).code == 0
        assert (await in_thread(config, "auth", "can-i", "apply", "workloads")).out == "yes\n"
        assert (await in_thread(config, "auth", "can-i", "get", "workloads", "-n", "default")).out == "no\n"

        (tmp_path / "token").write_text(contexts.load(config).get().token)
        assert (await in_thread(config, "logout")).code == 0
        assert "cloudlessctl login" in (await in_thread(config, "get", "workloads")).err
        assert "revoked" in (await in_thread(config, "get", "workloads", "--token-file", str(tmp_path / "token"))).err

        assert (await user.logs_in(config, "--browser")).code == 0
        assert (await in_thread(config, "get", "workloads")).code == 0
        assert len(contexts.load(config).contexts) == 1

        user.account = "bob"
        refused = await user.logs_in(config)
        assert "oidc/bob@example.com has no role in this fabric: the ID token has the groups ['choir']" in refused.err
        result = await eventually(
            lambda: in_thread(coordinator.admin_context, "audit", "list"),
            lambda result: "oidc/bob@" in result.out,
            poll_s=0.1,
        )
        audit = result.out
        assert re.search(r"oidc/ada@example\.com.*PollDeviceLogin", audit), audit
        assert re.search(r"oidc/bob@example\.com.*PollDeviceLogin.*(denied|NoMappedGroup)", audit), audit


async def test_an_oidc_name_is_not_the_certificate_user_of_that_name(tmp_path, provider, user):
    async with fabric(tmp_path, provider, user_claim="sub", client_id="public", client_secret_file=None) as coordinator:
        config, before = coordinator.admin_context, contexts.load(coordinator.admin_context).get()
        assert "is not from a login" in (await in_thread(config, "logout")).err
        (tmp_path / "ca.pem").write_text(before.bundle)
        user.account = "admin"
        done = await user.logs_in(config, coordinator.api_address, "--ca-file", str(tmp_path / "ca.pem"), "--browser")
        assert "Logged in as oidc/admin" in done.out, done.err
        assert contexts.load(config).get(before.name).key == before.key
        assert "oidc/admin" in (await in_thread(config, "auth", "whoami")).out
        assert (await in_thread(config, "auth", "can-i", "get", "users")).out == "no\n"
        assert (await in_thread(config, "auth", "token", "create", "--role", "viewer@shop")).code != 0


async def test_keys_are_cached_until_they_roll_over(tmp_path, provider):
    async with fabric(tmp_path, provider) as coordinator:
        requests = provider.configure()["keyRequests"]
        for _ in range(2):
            assert "bearerToken" in await console(coordinator, provider)
        assert provider.configure(rollover=True)["keyRequests"] == requests + 1
        assert "bearerToken" in await console(coordinator, provider)
        assert provider.configure()["keyRequests"] == requests + 2


async def test_refusals(tmp_path, provider):
    async with fabric(tmp_path, provider) as coordinator:
        other = f"{provider.issuer}/other"
        provider.configure(issuer=other)
        assert f"cannot use the identity provider: its issuer is '{other}'" in await console(coordinator, provider)
        provider.configure()
        assert "EmailNotVerified" in await console(coordinator, provider, "eve")
        assert "RedirectMismatch" in await console(coordinator, provider, state="another")
        assert "CodeRefused" in await console(coordinator, provider, code="another")
        provider.configure(audience="public")
        assert "its audience is 'public', not 'fabric'" in await console(coordinator, provider)
        provider.configure(issuer=other)  # the discovery document is cached by now
        assert "RedirectMismatch" in await console(coordinator, provider)
        assert f"ID token was refused: its issuer is '{other}'" in await console(coordinator, provider, iss="")
        assert "No API tokens" in (await in_thread(coordinator.admin_context, "auth", "token", "list")).err
        async with coordinator.http() as http:
            answer = await http.post("/v1/login/browser", json={"redirectUri": "https://other.invalid/callback"})
            assert "RedirectNotAllowed" in await answer.text()
