"""Invitations, passwords, site logins and removal, against a real coordinator without an identity provider."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import pytest

from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken
from cloudless.coordinator.access.login import passwords
from cloudless.coordinator.apps.core.audiences import SetHostAudience
from cloudless.coordinator.apps.git.rights import owner_bindings
from cloudless.coordinator.network.devices import table
from cloudless.coordinator.network.devices.state import AddAccessDevice
from cloudless.core.model import Role
from cloudless.errors import CloudlessError, Conflict
from cloudless.exposure.audience import Audience
from cloudless.exposure.hosts import HostAudienceSpec, HostGuard
from cloudless.identity import totp
from cloudless.resources.access import keys
from cloudless.resources.access.model import AccessDevice
from cloudless.resources.app.model import App
from cloudless.testing.coordinator import failure_of, running_coordinator
from cloudless.testing.people import ADMIN, DAY_MS, NETWORK, OPERATOR, OTHER, PASSWORD, WIKI, Ahead, World


@pytest.fixture
async def w(tmp_path: Path) -> AsyncIterator[World]:
    async with running_coordinator(tmp_path, clock=(clock := Ahead()), listen__http="127.0.0.1:0") as running:
        yield World(running, clock)


async def test_a_link_works_once_and_the_password_afterwards(w: World, tmp_path: Path) -> None:
    link, anns = (await w.ctl("user invite ann --role operator@shop")).out.strip(), tmp_path / "ann.yaml"
    secret = dict(parse_qsl(urlsplit(link).fragment))["invitation"]
    assert urlsplit(link).port == int(w.c.coordinator.rpc.http_address.rpartition(":")[2])
    assert await w.refusal("WhoAmI", secret) == "TokenUnknown"
    assert (await w.call("InspectLogin", "", invitation=secret)).name == "ann"
    assert await w.refusal("AcceptInvitation", "", invitation=secret, password="short") == "WeakPassword"
    assert "invited" in (await w.ctl("user list")).out

    assert "user/ann (operator@shop)" in (await w.ctl(f"login {link}", stdin=PASSWORD, file=anns)).out
    assert (await w.ctl("auth can-i exec", file=anns)).out == "yes\n"
    assert "already used" in (await w.ctl(f"login {link}", stdin=OTHER, file=tmp_path / "eve.yaml")).err
    assert (await w.ctl("logout", file=anns)).code == 0
    assert "wrong" in (await w.ctl("login", stdin=OTHER, file=anns)).err
    assert (await w.ctl("login", stdin=PASSWORD, file=anns)).code == 0
    assert (await w.ctl("auth token create --role viewer@shop", file=anns)).code == 0
    ann = json.loads((await w.ctl("user list -o json")).out)["items"][1]
    assert (ann["name"], ann["status"], len(ann["sessions"]), len(ann["tokens"])) == ("ann", "active", 1, 1)
    assert len((await w.call("GetProfile")).person.certificates) == 1
    assert await w.refusal("LogInWithPassword", "", name="misplaced-password", password="x") == "PasswordRefused"
    audit = ""
    async with asyncio.timeout(60):  # refusals are recorded in batches
        while audit.count("PasswordRefused") < 2:
            audit = (await w.ctl("audit list -o json")).out
    assert "AcceptInvitation" in audit
    assert not [each for each in (secret, PASSWORD, OTHER, "argon2", "misplaced") if each in audit + json.dumps(ann)]


async def test_a_link_expires_is_replaced_and_takes_over_nobody_unasked(w: World) -> None:
    first = await w.call("InvitePerson", name="ann", bindings=[ADMIN])
    second = await w.call("InvitePerson", name="ann", ttl_ms=60_000)
    assert not second.person.bindings
    assert await w.refusal("InspectLogin", "", invitation=first.invitation) == "InvitationRefused"
    w.clock.by_ms = 61_000
    assert await w.refusal("AcceptInvitation", "", invitation=second.invitation, password=OTHER) == "InvitationRefused"

    session = await w.member("ann", OPERATOR)
    for name in ("ann", "admin"):
        assert await w.refusal("InvitePerson", name=name) == "UserExists"
    reset = await w.call("InvitePerson", name="ann", reset=True)
    assert len(reset.person.bindings) == 1
    await w.call("AcceptInvitation", "", invitation=reset.invitation, password=OTHER)
    assert await w.refusal("WhoAmI", session) == "TokenUnknown"
    assert await w.refusal("LogInWithPassword", "", name="ann", password=PASSWORD) == "PasswordRefused"


async def test_guessing_is_limited_and_a_session_needs_the_password_to_change_it(
    w: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    session = await w.member("ann")
    assert await w.refusal("SetPassword", session, password=OTHER) == "PasswordRefused"
    await w.call("SetPassword", session, password=OTHER, current_password=PASSWORD)
    await w.call("WhoAmI", session)
    monkeypatch.setattr(passwords, "_verify", lambda *_: False)  # for speed
    tries = [await w.refusal("LogInWithPassword", "", name="ann", password="guess") for _ in range(11)]
    assert tries == ["PasswordRefused"] * passwords.FROM_SOURCE_BURST + ["TooManyLogins"]


async def test_a_site_gets_a_session_that_works_nowhere_else(w: World) -> None:
    node, ann, bob = await w.ingress_node(), await w.member("ann"), await w.member("bob", ADMIN)
    await w.site("wiki", "ann", "user/admin")
    await w.site("shop", "ann")
    script = await w.c.api_token((Role.ADMIN, "*"))
    assert (await failure_of(w.site_redirect(node, bob))).reason == "NotAdmitted"
    assert (await failure_of(w.site_redirect(node, script))).reason == "CertificateRequired"

    redirect, owners = await w.site_redirect(node, ann), await w.site_redirect(node, None)
    assert await w.refusal("FinishSiteLogin", node, **{**redirect, "login": owners["login"]}) == "CodeRefused"
    session = (await w.call("FinishSiteLogin", node, **redirect)).session
    assert await w.refusal("FinishSiteLogin", node, **redirect) == "CodeRefused"
    assert (await w.call("FinishSiteLogin", node, **owners)).session
    checked = await w.call("CheckSiteSession", node, origin=WIKI, ingress="default/wiki", session=session)
    assert (checked.user, checked.admitted, checked.email) == ("ann", True, "")
    elsewhere = {"origin": "https://shop.test", "ingress": "default/shop", "session": session}
    assert not (await w.call("CheckSiteSession", node, **elsewhere)).user
    assert await w.refusal("WhoAmI", f"clt_{session}") == "TokenUnknown"
    assert (await failure_of(w.site("mail", "ada@example.org"))).reason == "LoginNotConfigured"


async def test_a_default_fabric_says_what_a_login_still_needs(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as running:
        w = World(running, Ahead())

        async def problems() -> set[str]:
            status = (await w.site("wiki", "ann", "admin")).status
            return {each.reason for each in status.problems} & {"NoLoginPage", "UserUnknown", "NoPassword"}

        assert await problems() == {"NoLoginPage", "UserUnknown", "NoPassword"}
        invited = await w.ctl("user invite ann")
        assert "publish-console" in invited.err
        assert (await w.ctl("login -", stdin=invited.out + PASSWORD, file=tmp_path / "ann.yaml")).code == 0
        assert (await w.ctl("user password", stdin=PASSWORD)).code == 0
        for host, code in (("console.test", 0), ("console.test", 0), ("other.test", Conflict.exit_code)):
            assert (await w.ctl(f"user publish-console {host}")).code == code
        assert await problems() == set()
        assert (await w.ctl("user invite bob")).out.startswith("https://console.test/invitation#")


async def test_one_entry_ends_everything_of_a_person(w: World) -> None:
    node, session = await w.ingress_node(), await w.member("ann", ADMIN)
    certificate = await w.c.user("ann", (Role.ADMIN, "*"))
    await w.site("wiki", "ann")
    site = (await w.call("FinishSiteLogin", node, **await w.site_redirect(node, session))).session
    token = (await w.call("CreateApiToken", session, bindings=[OPERATOR])).bearer_token
    invitation = (await w.call("InvitePerson", session, name="eve", bindings=[ADMIN])).invitation
    join = (await w.call("CreateToken", certificate)).token.id
    for owner, added_by in (("user/ann", ""), ("user/eve", "user/ann")):
        device = AccessDevice("phone", owner, keys.generate(), namespaces=("shop",), added_by=added_by)
        await w.c.store.propose(AddAccessDevice(device, NETWORK), actor="user/ann")
    assert "would end: the password, 2 sessions" in (await w.ctl("user remove ann --dry-run")).err
    assert len(table.build(w.c.state, NETWORK).peers) == 2

    async with w.c.channel(w.c.bearer(session)) as channel:
        watch = control_pb2_grpc.WorkloadServiceStub(channel).WatchWorkloads(control_pb2.WatchWorkloadsRequest())
        assert (await watch.read()).synced
        removed = await w.ctl("user remove ann")
        assert (await failure_of(watch.read())).reason == "UserRevoked"
    assert "1 API token, 1 certificate, 1 device, 1 invitation, 1 join token, device phone" in removed.err
    assert "invited stay: eve" in removed.err
    assert "a download that has begun continues" in removed.err
    assert [await w.refusal("WhoAmI", each) for each in (session, token)] == ["UserRevoked"] * 2
    assert await w.refusal("WhoAmI", certificate) == "UserRevoked"
    assert await w.refusal("LogInWithPassword", "", name="ann", password=PASSWORD) == "PasswordRefused"
    assert await w.refusal("InspectLogin", "", invitation=invitation) == "InvitationRefused"
    assert not (await w.call("CheckSiteSession", node, origin=WIKI, ingress="default/wiki", session=site)).user
    assert not table.build(w.c.state, NETWORK).peers
    assert w.c.state.tokens[join].revision == w.c.state.users["ann"].revision
    assert w.c.state.tokens[join].revoked
    assert await w.refusal("InvitePerson", name="ann", reset=True) == "UserUnknown"


async def test_a_removed_person_is_invited_again_and_inherits_nothing(w: World) -> None:
    node, session = await w.ingress_node(), await w.member("ann", ADMIN)
    certificate = await w.c.user("ann", (Role.ADMIN, "*"))
    await w.site("wiki", "ann")
    key = totp.new_key()
    await w.call("EnableSecondFactor", session, password=PASSWORD, new_key=key, new_key_code=w.code(key))
    site = (await w.call("FinishSiteLogin", node, **await w.site_redirect(node, session))).session
    token = (await w.call("CreateApiToken", session, bindings=[OPERATOR])).bearer_token
    invitation = (await w.call("InvitePerson", session, name="eve", bindings=[ADMIN])).invitation
    await w.call("IssueBucketKey", certificate, namespace="shop", all_buckets=True)
    git = {"url": "https://example.org/shop.git"}
    await w.call("PutApp", certificate, metadata={"namespace": "shop", "name": "shop"}, spec={"git": git})
    await w.ctl("user remove ann")

    invited = await w.ctl("user invite ann")
    assert "user/ann has no role (a guest)" in invited.err
    assert "a removed user had this name" in invited.err
    assert "these domains already name ann, and admit whoever uses the link: wiki.test" in invited.err
    remembered = HostAudienceSpec((HostGuard("old.test", "/", Audience(login_users=("ann",))),))
    await w.c.store.propose(SetHostAudience("default", "old.test", remembered), actor="user/admin")
    assert "admit whoever uses the link: old.test, wiki.test" in (await w.ctl("user invite ann")).err
    await w.member("ann", ADMIN)  # with no code, and with the same role as before
    assert [await w.refusal("WhoAmI", old) for old in (session, token)] == ["TokenUnknown"] * 2
    assert await w.refusal("WhoAmI", certificate) == "CredentialRevoked"
    assert await w.refusal("InspectLogin", "", invitation=invitation) == "InvitationRefused"
    assert not (await w.call("CheckSiteSession", node, origin=WIKI, ingress="default/wiki", session=site)).user
    held = (await w.call("ListCredentials", name="ann")).credentials
    assert sorted(credential.kind for credential in held) == ["password", "session"]
    with pytest.raises(CloudlessError, match="who set this up, was revoked"):
        owner_bindings(w.c.state, w.c.state.table(App)["shop", "shop"])
    assert (await w.call("WhoAmI", await w.c.user("ann", (Role.ADMIN, "*")))).actor == "user/ann"


async def test_a_person_of_the_provider_stays_out_until_readmitted(w: World) -> None:
    async def log_in(actor: str, token_id: str) -> None:
        await w.c.store.propose(CreateApiToken(ApiToken(token_id, actor), DAY_MS), actor="anonymous")

    await log_in("oidc/bob@example.org", "one")
    phone = AccessDevice("phone", "oidc/bob@example.org", keys.generate(), namespaces=("shop",))
    await w.c.store.propose(AddAccessDevice(phone, NETWORK), actor=phone.owner)
    assert "did you mean oidc/bob@example.org" in (await w.ctl("user remove bob@example.com")).err
    revoked = await w.ctl("user revoke oidc/bob@example.org")
    assert (revoked.out, revoked.err) == ("oidc/bob@example.org revoked\n", "# ended: 1 session, 1 device\n")
    assert not table.build(w.c.state, NETWORK).peers
    with pytest.raises(CloudlessError, match="was removed"):
        await log_in("oidc/Bob@Example.org", "two")
    assert (await w.ctl("user readmit oidc/bob@example.org")).code == 0
    await log_in("oidc/bob@example.org", "three")
    assert not table.build(w.c.state, NETWORK).peers


async def test_the_last_administrator_with_a_certificate_stays(w: World) -> None:
    assert await w.refusal("RemovePerson", name="admin") == "LastAdmin"
    session = await w.member("ann", ADMIN)
    assert await w.refusal("RemovePerson", session, name="admin") == "LastAdmin"
    assert await w.refusal("PutUser", session, name="admin") == "LastAdmin"
    assert await w.refusal("PutUser", session, name="ann", csr_der=b"request") == "CertificateRequired"
    await w.c.user("ann", (Role.ADMIN, "*"))
    assert (await w.call("RemovePerson", session, name="admin")).actor == "user/admin"
